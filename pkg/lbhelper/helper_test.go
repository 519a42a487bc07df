package lbhelper

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/lbhelper/wire"
)

// stoppedService is an HAProxy that isn't running. Starting it fails the test.
type stoppedService struct{ t *testing.T }

func (stoppedService) Running(context.Context) (bool, error) { return false, nil }

func (s stoppedService) Start(context.Context) error {
	s.t.Error("HAProxy was started")
	return nil
}

func (s stoppedService) Reload(context.Context) error {
	s.t.Error("HAProxy was reloaded")
	return nil
}

func (s stoppedService) Enable(context.Context) error {
	s.t.Error("HAProxy was enabled")
	return nil
}

// host is a host on which HAProxy isn't running.
type host struct {
	t      *testing.T
	policy *Policy
	folder string // of the lock files
	log    []string
}

func newHost(t *testing.T, file string) *host {
	t.Helper()
	h := &host{t: t, policy: testPolicy(t), folder: t.TempDir()}
	h.policy.ConfigPath, h.policy.SocketPath = filepath.Join(h.folder, "haproxy.cfg"), filepath.Join(h.folder, "s")
	if err := os.WriteFile(h.policy.ConfigPath, []byte(file), 0o644); err != nil {
		t.Fatal(err)
	}
	return h
}

// send starts the helper for a request.
func (h *host) send(request string) (response wire.Response) {
	h.t.Helper()
	helper := newHelper(h.policy, "the test", func(line string) { h.log = append(h.log, line) }, h.folder, stoppedService{h.t})
	var out bytes.Buffer
	if err := helper.Answer(h.t.Context(), strings.NewReader(request), &out); err != nil {
		h.t.Fatal(err)
	}
	if err := json.Unmarshal(out.Bytes(), &response); err != nil {
		h.t.Fatal(err)
	}
	return response
}

// expectError fails the test unless the response to the request is this kind of error.
func (h *host) expectError(request string, kind wire.Kind, text string) {
	h.t.Helper()
	response := h.send(request)
	if response.Error == nil || response.Error.Kind != kind || !strings.Contains(response.Error.Message, text) {
		h.t.Errorf("%s: %+v; want %s with %q", request, response.Error, kind, text)
	}
}

const apply = `{"apply":{"servers":[{"name":"a","address":"10.10.0.2","active":true}]}}`

func TestState(t *testing.T) {
	response := newHost(t, "").send("{}")
	if r := response.Report; r == nil || r.Managed || r.Running || r.Process != nil || r.MaxRemovalPercent != 34 || len(r.Networks) == 0 {
		t.Errorf("%+v", response)
	}
}

func TestStateHasTheExpiryOfTheCertificate(t *testing.T) {
	h := newHost(t, "")
	h.policy.ClientFile = filepath.Join(h.folder, "client.pem")
	if got := h.send("{}").Report.CertificateExpiry; !got.IsZero() {
		t.Errorf("without a file: got %s", got)
	}
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{NotAfter: time.Unix(2e9, 0)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err == nil {
		err = os.WriteFile(h.policy.ClientFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	if got := h.send("{}").Report.CertificateExpiry; !got.Equal(template.NotAfter) {
		t.Errorf("got %s, want %s", got, template.NotAfter)
	}
}

func TestInvalidRequestsChangeNothing(t *testing.T) {
	h := newHost(t, "global\n")
	h.expectError("id", wire.Failed, "invalid character")
	h.expectError(`{"write":{"path":"/etc/passwd"}}`, wire.Failed, `unknown field "write"`)
	h.expectError(`{"apply":{"servers":[{"name":"a\nprogram x\n command /bin/sh","address":"10.10.0.2","active":true}]}}`, wire.Failed, "letters, digits")
	h.expectError(`{"apply":{"servers":[{"name":"a","address":"192.0.2.1","active":true}]}}`, wire.Refused, "doesn't allow the address")
	h.expectError(`{"apply":{"servers":[]}}`, wire.Refused, "no active server")
	h.expectError(`{"apply":{"servers":[{"name":"a","address":"10.10.0.2"}]}}`, wire.Refused, "no active server")
	h.expectError(`{"apply":{"servers":[{"name":"a","address":"10.10.0.2","active":true},{"name":"a","address":"10.10.0.3","active":true}]}}`,
		wire.Refused, "name must be unique")
	h.expectError(apply, wire.Stopped, "isn't running")
	if file, err := os.ReadFile(h.policy.ConfigPath); err != nil || string(file) != "global\n" {
		t.Errorf("the file is now %q, %v", file, err)
	}
	if len(h.log) != 7 {
		t.Errorf("logged: %v", h.log)
	}
}

// A change that was requested before a command started may be outdated by the time the command is done. The helper must
// not delay commands either.
func TestNoChangesDuringCommand(t *testing.T) {
	h := newHost(t, "global\n")
	unlock, err := lock(t.Context(), filepath.Join(h.folder, filepath.Base(haproxy.OperationLock)), "anna@laptop", 0)
	if err != nil {
		t.Fatal(err)
	}
	h.expectError(apply, wire.Busy, "anna@laptop")
	if response := h.send("{}"); response.Report == nil {
		t.Errorf("%+v", response.Error)
	}
	unlock()
	h.expectError(apply, wire.Stopped, "isn't running")
	for _, path := range []string{haproxy.OperationLock, haproxy.ChangeLock} {
		if _, err := lock(t.Context(), filepath.Join(h.folder, filepath.Base(path)), "anna@laptop", 0); err != nil {
			t.Errorf("the helper still holds a lock: %v", err)
		}
	}
}
