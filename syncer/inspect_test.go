package syncer

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/kubernetes/fake"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// apiServerUntil starts an API server whose certificate expires at that time. Its CA expires in the year 2100.
func apiServerUntil(t *testing.T, expiry time.Time, handler http.HandlerFunc) *directClient {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	public, key, err := ed25519.GenerateKey(nil)
	must(err)
	ca := &x509.Certificate{
		Subject: pkix.Name{CommonName: "ca"}, NotAfter: time.Unix(4102444800, 0), IsCA: true, BasicConstraintsValid: true,
	}
	caDER, err := x509.CreateCertificate(rand.Reader, ca, ca, public, key)
	must(err)
	own := &x509.Certificate{DNSNames: []string{"kubernetes"}, NotAfter: expiry}
	ownDER, err := x509.CreateCertificate(rand.Reader, own, ca, public, key)
	must(err)

	web := httptest.NewUnstartedServer(handler)
	web.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{ownDER}, PrivateKey: key}}}
	web.StartTLS()
	t.Cleanup(web.Close)
	dir := t.TempDir()
	client := &directClient{
		port: web.Listener.Addr().(*net.TCPAddr).Port, serverName: "kubernetes",
		caFile: filepath.Join(dir, "ca.crt"), tokenFile: filepath.Join(dir, "token"),
	}
	must(os.WriteFile(client.caFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: caDER}), 0o600))
	must(os.WriteFile(client.tokenFile, []byte("secret"), 0o600))
	return client
}

// inspectorLines returns the inspector's metrics, without their common prefix.
func inspectorLines(m *metrics) []string {
	var lines []string
	for _, match := range regexp.MustCompile(`(?m)^ha_syncer_((api_server|ca|etcd)_.*)`).FindAllStringSubmatch(scrape(m), -1) {
		lines = append(lines, match[1])
	}
	return lines
}

func TestInspect(t *testing.T) {
	const (
		future, past = 4e9, 1e9
		body         = "# TYPE apiserver_storage_size_bytes gauge\n" + sizeMetric + "1.5e+06\nother 1\n"

		valid   = `api_server_certificate_expiry_timestamp_seconds{controller="cp1"} 4e+09`
		expired = `api_server_certificate_expiry_timestamp_seconds{controller="cp1"} 1e+09`
		ca      = `ca_certificate_expiry_timestamp_seconds 4.1024448e+09`
		size    = `etcd_database_size_bytes{controller="cp1"} 1.5e+06`
		quota   = `etcd_quota_bytes 2.147483648e+09`
	)
	for name, c := range map[string]struct {
		expiry, quota int64
		status        int
		body, err     string
		want          []string
	}{
		"defaults":            {future, 0, http.StatusOK, body, "", []string{valid, ca, size, quota}},
		"raised quota":        {future, 8e9, http.StatusOK, body, "", []string{valid, ca, size, "etcd_quota_bytes 8e+09"}},
		"no quota":            {future, -1, http.StatusOK, body, "", []string{valid, ca, size}},
		"expired certificate": {past, 0, http.StatusOK, body, "expired", []string{expired, quota}},
		"no permission":       {future, 0, http.StatusForbidden, "", "403", []string{valid, ca, quota}},
		"etcd is down":        {future, 0, http.StatusOK, "other 1\n", "doesn't report", []string{valid, ca, quota}},
	} {
		t.Run(name, func(t *testing.T) {
			api := &kube.Cluster{Client: fake.NewClientset()}
			if err := api.WriteConfigMap(t.Context(), kube.ConfigMap{EtcdQuota: c.quota}); err != nil {
				t.Fatal(err)
			}
			i := &inspector{metrics: newMetrics(), configMaps: api.ConfigMaps()}
			i.client = apiServerUntil(t, time.Unix(c.expiry, 0), func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(c.status)
				fmt.Fprint(w, c.body)
			})
			controllers := []Controller{{Name: "cp1", Address: netip.MustParseAddr("127.0.0.1")}, {Name: "new"}}
			err := i.inspect(t.Context(), controllers)
			if (err != nil) != (c.err != "") || err != nil && !strings.Contains(err.Error(), c.err) {
				t.Errorf("got %v, want %q", err, c.err)
			}
			if got := inspectorLines(i.metrics); !slices.Equal(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}

			i.client.port = 1
			err = i.inspect(t.Context(), controllers)
			if got := inspectorLines(i.metrics); err == nil || !slices.Equal(got, c.want) {
				t.Errorf("while the API server is down: got %q and %v", got, err)
			}

			controllers[0].Role = previousMember
			err = i.inspect(t.Context(), controllers)
			if got := scrape(i.metrics); err != nil || strings.Contains(got, "cp1") {
				t.Errorf("after the controller's removal: got %v and\n%s", err, got)
			}
		})
	}
}
