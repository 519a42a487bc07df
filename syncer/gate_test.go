package syncer

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestReadinessCheck(t *testing.T) {
	status, requests := http.StatusOK, 0
	web := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests++
		switch {
		case r.URL.Path != "/readyz" || r.Header.Get("Authorization") != "Bearer secret":
			w.WriteHeader(http.StatusUnauthorized)
		case status == http.StatusFound:
			http.Redirect(w, r, "https://192.0.2.1/", status)
		default:
			w.WriteHeader(status)
		}
	}))
	defer web.Close()
	address := netip.MustParseAddrPort(web.Listener.Addr().String())
	dir := t.TempDir()
	g := &directClient{
		port: int(address.Port()), serverName: "example.com",
		caFile: filepath.Join(dir, "ca.crt"), tokenFile: filepath.Join(dir, "token"),
	}
	write := func(path string, data []byte) {
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(g.tokenFile, []byte("secret\n"))
	write(g.caFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw}))
	check := func(want string) {
		t.Helper()
		err := g.ready(t.Context(), address.Addr())
		if (err != nil) != (want != "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%v; want %q", err, want)
		}
	}
	check("")
	status = http.StatusInternalServerError
	check("it responded with 500")
	status = http.StatusFound
	check("unexpected redirect")
	status = http.StatusOK
	before := requests
	g.serverName = "kubernetes"
	check("certificate is valid for")
	if requests != before {
		t.Error("the token was sent to a server with another name")
	}
	g.serverName = "example.com"
	write(g.caFile, []byte("nonsense"))
	check("contains no certificate")
	g.caFile += ".missing"
	check("no such file")
	g.caFile = filepath.Join(dir, "ca.crt")
	write(g.caFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw}))
	web.Close()
	if err := g.ready(t.Context(), address.Addr()); err == nil || !strings.HasPrefix(err.Error(), "dial tcp "+address.String()+": ") {
		t.Errorf("an unreachable server: %v", err)
	}
}

// Messages in the status must stay the same for as long as the problem does.
func TestStableText(t *testing.T) {
	const badClock = "its certificate isn't valid according to this host's clock: compare the clock with the controllers'"
	from, to := &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 40000}, &net.TCPAddr{IP: net.IPv4(10, 0, 0, 2), Port: 22}
	expired := &tls.CertificateVerificationError{Err: x509.CertificateInvalidError{Reason: x509.Expired, Detail: "current time 12:00"}}
	otherProblem := &tls.CertificateVerificationError{Err: x509.CertificateInvalidError{Reason: x509.CANotAuthorizedForThisName}}
	for want, err := range map[string]error{
		badClock: expired,
		"issuing: Post \"https://cp1\": " + badClock:              fmt.Errorf("issuing: %w", &url.Error{Op: "Post", URL: "https://cp1", Err: expired}),
		otherProblem.Error():                                      otherProblem,
		"reading: read tcp 10.0.0.2:22: connection reset by peer": fmt.Errorf("reading: %w", &net.OpError{Op: "read", Net: "tcp", Source: from, Addr: to, Err: syscall.ECONNRESET}),
		"context deadline exceeded":                               context.DeadlineExceeded,
		"it responded with 500":                                   errors.New("it responded with 500"),
	} {
		if got := stableText(err); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	if err := waitingError(nil, nil); err != nil {
		t.Errorf("no controller is waiting: %v", err)
	}
}
