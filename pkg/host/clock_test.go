package host

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/ssh"
	"google.golang.org/grpc/test/bufconn"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// These tests use a fake clock, so that a busy machine can't make them fail. Real sockets and processes don't work with it. So
// the server is in memory, and its commands never end.

type memoryServer struct {
	hop  hop
	dial dialFunc
	conn chan *pausableConn // the server's end of each connection
}

func newMemoryServer(t *testing.T) *memoryServer {
	t.Helper()
	keyPath, _ := keyFile(t, ssh.KeyAlgoED25519)
	hostKey := newKey(t, ssh.KeyAlgoED25519)
	listener := bufconn.Listen(1 << 20)
	t.Cleanup(func() { listener.Close() })
	s := &memoryServer{conn: make(chan *pausableConn, 10)}
	s.dial = func(ctx context.Context, _, _ string) (net.Conn, error) { return listener.DialContext(ctx) }
	s.hop = hop{user: "tester", address: "cp1", port: 22, keyPath: keyPath, knownHosts: []string{filepath.Join(t.TempDir(), "known_hosts")}}
	if err := os.WriteFile(s.hop.knownHosts[0], []byte(hostLine("cp1", hostKey.PublicKey())+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	serverConfig := &ssh.ServerConfig{PublicKeyCallback: func(ssh.ConnMetadata, ssh.PublicKey) (*ssh.Permissions, error) { return nil, nil }}
	serverConfig.AddHostKey(hostKey)
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			c := &pausableConn{Conn: conn, running: make(chan struct{})}
			c.resume()
			s.conn <- c
			go serveEndlessCommands(c, serverConfig)
		}
	}()
	return s
}

func serveEndlessCommands(conn net.Conn, serverConfig *ssh.ServerConfig) {
	defer conn.Close()
	_, channels, requests, err := ssh.NewServerConn(conn, serverConfig)
	if err != nil {
		return
	}
	go ssh.DiscardRequests(requests)
	for offer := range channels {
		_, requests, err := offer.Accept()
		if err != nil {
			return
		}
		go func() {
			for request := range requests {
				_ = request.Reply(true, nil)
			}
		}()
	}
}

// pausableConn is a connection that can stop transferring data.
type pausableConn struct {
	net.Conn
	mu      sync.Mutex
	running chan struct{} // closed while data flows
}

func (c *pausableConn) pause() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running = make(chan struct{})
}

func (c *pausableConn) resume() {
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case <-c.running:
	default:
		close(c.running)
	}
}

func (c *pausableConn) wait() {
	c.mu.Lock()
	running := c.running
	c.mu.Unlock()
	<-running
}

func (c *pausableConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.wait()
	return n, err
}

func (c *pausableConn) Write(p []byte) (int, error) {
	c.wait()
	return c.Conn.Write(p)
}

func TestIdleConnectionStaysUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newMemoryServer(t)
		w, err := (&Connector{}).connectThrough(t.Context(), []hop{s.hop}, s.dial)
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		time.Sleep(time.Hour)
		if err := w.lost(); err != nil {
			t.Error(err)
		}
	})
}

func TestFrozenConnectionEndsBeforeItsLocksExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newMemoryServer(t)
		w, err := (&Connector{}).connectThrough(t.Context(), []hop{s.hop}, s.dial)
		if err != nil {
			t.Fatal(err)
		}
		h := newHost("cp1", w, "me")
		defer h.Close()
		done := make(chan error, 1)
		go func() {
			_, err := h.Output(t.Context(), shell.Script("sleep 1000"), nil)
			done <- err
		}()
		synctest.Wait() // until the command is running
		server := <-s.conn
		server.pause()
		defer server.resume()
		frozen := time.Now()
		err = <-done
		if !errors.Is(err, ErrDisconnected) {
			t.Errorf("error is %v, want ErrDisconnected", err)
		}
		wantError(t, err, h.Name(), "hasn't responded for 15s")
		if took := time.Since(frozen); took >= lockTimeout {
			t.Errorf("detected after %v", took)
		}
		if _, err := h.Output(t.Context(), shell.Script("true"), nil); !errors.Is(err, ErrDisconnected) {
			t.Errorf("next command: error is %v, want ErrDisconnected", err)
		}
		if _, err := h.DialContext(t.Context(), "tcp", "127.0.0.1:1"); !errors.Is(err, ErrDisconnected) {
			t.Errorf("dialing: error is %v, want ErrDisconnected", err)
		}
	})
}

func TestCancelReturnsImmediately(t *testing.T) {
	for name, frozen := range map[string]bool{"running command": false, "frozen connection": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newMemoryServer(t)
				w, err := (&Connector{}).connectThrough(t.Context(), []hop{s.hop}, s.dial)
				if err != nil {
					t.Fatal(err)
				}
				h := newHost("cp1", w, "me")
				defer h.Close()
				server := <-s.conn
				defer server.resume()
				if frozen {
					server.pause()
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				start := time.Now()
				if _, err := h.Output(ctx, shell.Script("sleep 1000"), nil); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("error is %v, want DeadlineExceeded", err)
				}
				if took := time.Since(start); took != time.Second {
					t.Errorf("took %v", took)
				}
			})
		})
	}
}

func TestHandshakeTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newMemoryServer(t)
		near, far := net.Pipe()
		defer far.Close()
		dial := func(context.Context, string, string) (net.Conn, error) { return near, nil }
		_, err := (&Connector{}).connectThrough(t.Context(), []hop{s.hop}, dial)
		wantError(t, err, "no response within 10s", "SSH handshake")
	})
}

func TestTimeoutExcludesQuestions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newMemoryServer(t)
		if err := os.Remove(s.hop.knownHosts[0]); err != nil {
			t.Fatal(err)
		}
		asked := false
		c := &Connector{Confirm: func(context.Context, UnknownKey) (bool, error) {
			asked = true
			time.Sleep(time.Hour) // the user takes a long time to answer
			return true, nil
		}}
		w, err := c.connectThrough(t.Context(), []hop{s.hop}, s.dial)
		if err != nil || !asked {
			t.Fatalf("asked %v, %v", asked, err)
		}
		w.Close()
	})
}
