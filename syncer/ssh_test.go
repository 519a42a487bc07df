package syncer

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/kubectl-ha/kubectl-ha/pkg/lbhelper/wire"
)

// sshHost is an SSH server that always runs a fake helper.
type sshHost struct {
	t       *testing.T
	address string
	key     ssh.Signer
	// helper handles a request.
	helper      func(channel ssh.Channel)
	connections atomic.Int32
}

func newKey(t *testing.T) (ssh.Signer, []byte) {
	t.Helper()
	_, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	block, err := ssh.MarshalPrivateKey(private, "")
	if err != nil {
		t.Fatal(err)
	}
	signer, err := ssh.NewSignerFromKey(private)
	if err != nil {
		t.Fatal(err)
	}
	return signer, pem.EncodeToMemory(block)
}

// newSSHHost starts an SSH server, and returns it with the access that it accepts.
func newSSHHost(t *testing.T, helper func(ssh.Channel)) (*sshHost, *sshAccess) {
	t.Helper()
	h := &sshHost{t: t, helper: helper}
	h.key, _ = newKey(t)
	user, private := newKey(t)
	config := &ssh.ServerConfig{PublicKeyCallback: func(_ ssh.ConnMetadata, key ssh.PublicKey) (*ssh.Permissions, error) {
		if string(key.Marshal()) != string(user.PublicKey().Marshal()) {
			return nil, fmt.Errorf("unknown key")
		}
		return &ssh.Permissions{}, nil
	}}
	config.AddHostKey(h.key)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	h.address = listener.Addr().String()
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go h.serve(conn, config)
		}
	}()
	dir := t.TempDir()
	access := newSSHAccess(filepath.Join(dir, "key"), filepath.Join(dir, "known_hosts"))
	if err := os.WriteFile(access.keyFile, private, 0o600); err != nil {
		t.Fatal(err)
	}
	h.setKnownHosts(access, h.key.PublicKey())
	return h, access
}

func (h *sshHost) setKnownHosts(access *sshAccess, keys ...ssh.PublicKey) {
	h.t.Helper()
	var lines []string
	for _, key := range keys {
		lines = append(lines, knownhosts.Line([]string{h.address}, key))
	}
	if err := os.WriteFile(access.knownHostsFile, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		h.t.Fatal(err)
	}
}

func (h *sshHost) serve(conn net.Conn, config *ssh.ServerConfig) {
	_, channels, requests, err := ssh.NewServerConn(conn, config)
	if err != nil {
		return
	}
	h.connections.Add(1)
	go ssh.DiscardRequests(requests)
	for c := range channels {
		channel, requests, err := c.Accept()
		if err != nil {
			return
		}
		go func() {
			for request := range requests {
				_ = request.Reply(request.Type == "exec", nil)
				if request.Type == "exec" {
					go func() {
						h.helper(channel)
						channel.Close()
					}()
				}
			}
		}()
	}
}

func TestRequestsUseOneConnection(t *testing.T) {
	requests := make(chan *wire.Request, 3)
	h, access := newSSHHost(t, func(channel ssh.Channel) {
		request, err := wire.ReadRequest(channel)
		if err != nil {
			t.Error(err)
		}
		requests <- request
		_ = json.NewEncoder(channel).Encode(wire.Response{Report: &wire.Report{Managed: true}})
	})
	helper, err := access.open(t.Context(), LoadBalancer{"root", h.address})
	if err != nil {
		t.Fatal(err)
	}
	defer helper.Close()
	for range 2 {
		if report, err := helper.State(t.Context()); err != nil || !report.Managed || (<-requests).Apply != nil {
			t.Errorf("%+v, %v", report, err)
		}
	}
	servers := []wire.BackendServer{{Name: "cp1", Address: netip.MustParseAddr("10.0.0.1"), Active: true}}
	if response, err := helper.Apply(t.Context(), servers); err != nil || !slices.Equal((<-requests).Apply.Servers, servers) {
		t.Errorf("%+v, %v", response, err)
	}
	if h.connections.Load() != 1 {
		t.Errorf("%d connections", h.connections.Load())
	}
}

func TestUnknownHostKeyIsRejected(t *testing.T) {
	started := false
	h, access := newSSHHost(t, func(ssh.Channel) { started = true })
	other, _ := newKey(t)
	open := func(want string) {
		t.Helper()
		if _, err := access.open(t.Context(), LoadBalancer{"root", h.address}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v; want an error with %q", err, want)
		}
	}
	h.setKnownHosts(access, other.PublicKey())
	open("has changed")
	h.setKnownHosts(access)
	open("is unknown")
	if started {
		t.Error("started the helper on an unknown host")
	}
	if err := os.Remove(access.knownHostsFile); err != nil {
		t.Fatal(err)
	}
	open("reading the host keys")
	if err := os.WriteFile(access.keyFile, []byte("nonsense"), 0o600); err != nil {
		t.Fatal(err)
	}
	open("reading the key")
}

func TestHelperErrors(t *testing.T) {
	for name, c := range map[string]struct {
		helper func(ssh.Channel)
		want   string
	}{
		"error":             {func(channel ssh.Channel) { fmt.Fprint(channel, `{"error":{"kind":"busy","message":"locked"}}`) }, "locked"},
		"error output":      {func(channel ssh.Channel) { fmt.Fprintln(channel.Stderr(), "no such file") }, "no such file"},
		"unexpected output": {func(channel ssh.Channel) { fmt.Fprintln(channel, "Welcome to Debian!") }, "Welcome to Debian!"},
		"no report":         {func(channel ssh.Channel) { fmt.Fprint(channel, "{}") }, "no report"},
		"a long response":   {func(channel ssh.Channel) { fmt.Fprint(channel, strings.Repeat(" ", wire.MaxResponse), "{}") }, "EOF"},
		"no response":       {func(channel ssh.Channel) { <-t.Context().Done() }, "waiting for ha-lb-helper"},
	} {
		t.Run(name, func(t *testing.T) {
			h, access := newSSHHost(t, c.helper)
			helper, err := access.open(t.Context(), LoadBalancer{"root", h.address})
			if err != nil {
				t.Fatal(err)
			}
			defer helper.Close()
			ctx := t.Context()
			if name == "no response" {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, 50*time.Millisecond)
				defer cancel()
			}
			if _, err := helper.State(ctx); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%v; want an error with %q", err, c.want)
			}
		})
	}
}

func TestConnectTimesOut(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	h, access := newSSHHost(t, nil)
	h.address = listener.Addr().String()
	h.setKnownHosts(access, h.key.PublicKey())
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	start := time.Now()
	if _, err := access.open(ctx, LoadBalancer{"root", h.address}); err == nil {
		t.Error("connected")
	}
	if took := time.Since(start); took > 4*time.Second {
		t.Errorf("only gave up after %v", took)
	}
}
