package host

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

func TestFewSessions(t *testing.T) {
	for _, limit := range []int32{1, 2, 4} {
		t.Run(fmt.Sprint(limit), func(t *testing.T) {
			w := newWorld(t, serverOptions{cap: limit, uid: 1000})
			h := w.connect()
			unlock, err := h.Lock(t.Context(), filepath.Join(t.TempDir(), "lock"))
			if err != nil {
				t.Fatal(err)
			}
			var running sync.WaitGroup
			for i := range 30 {
				running.Go(func() {
					if out, err := h.Output(t.Context(), shell.Format("echo %s", i), nil); err != nil || out != fmt.Sprint(i) {
						t.Errorf("command %d: got %q, %v", i, out, err)
					}
					if _, err := h.ReadFile(t.Context(), "/etc/passwd"); err != nil {
						t.Error(err)
					}
				})
			}
			running.Wait()
			if err := unlock(); err != nil {
				t.Error(err)
			}
			if n := w.server.connections.Load(); n < 2 || n > maxSessions+spareSessions+maxLogins {
				t.Errorf("got %d connections", n)
			}
		})
	}
}

func TestRefusedSecondLoginIsNotALostConnection(t *testing.T) {
	h := newWorld(t, serverOptions{cap: 1, maxConnections: 1}).connect()
	_, err := h.Output(t.Context(), shell.Script("true"), nil) // the shell for queries has the only session
	wantError(t, err, "set MaxSessions")
	if errors.Is(err, ErrDisconnected) {
		t.Errorf("got %v", err)
	}
}

// A lock can be in any of the connections.
func TestLosingOneConnectionEndsAll(t *testing.T) {
	w := newWorld(t, serverOptions{cap: 1})
	h := w.connect()
	if _, err := h.Output(t.Context(), shell.Script("true"), nil); err != nil {
		t.Fatal(err)
	}
	w.server.mu.Lock()
	w.server.conns[1].Close()
	w.server.mu.Unlock()
	eventually(t, "queries to fail", func() bool {
		_, err := h.Query(t.Context(), shell.Script("true"))
		return errors.Is(err, ErrDisconnected)
	})
}

func TestRelay(t *testing.T) {
	w := newWorld(t, serverOptions{noForwarding: true, profile: "echo Welcome; "})
	h := w.connect()
	if ordinary, _ := connected(t); h.Forwards(t.Context()) || !ordinary.Forwards(t.Context()) {
		t.Error("only the ordinary host allows forwarding")
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	message := make([]byte, 100_000)
	_, _ = rand.Read(message)
	var conns []net.Conn
	for range maxSessions + 1 { // they must not block commands
		conn, err := h.DialContext(t.Context(), "tcp", listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conns = append(conns, conn)
	}
	if _, err := h.Output(t.Context(), shell.Script("true"), nil); err != nil {
		t.Error(err)
	}
	for _, conn := range conns {
		peer, err := listener.Accept()
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			_, _ = peer.Write(message)
			peer.Close()
		}()
		if got, err := io.ReadAll(conn); err != nil || !bytes.Equal(got, message) {
			t.Errorf("got %d of %d bytes, %v", len(got), len(message), err)
		}
	}
	_, err = h.DialContext(t.Context(), "tcp", fmt.Sprintf("127.0.0.1:%d", closedPort(t)))
	wantError(t, err, "from "+h.Name()+": Connection refused")
}

func TestCanceledRelayEndsOnTheHost(t *testing.T) {
	w := newWorld(t, serverOptions{noForwarding: true})
	pidFile := filepath.Join(t.TempDir(), "pid")
	w.server.program("bash", "echo $$ >"+pidFile+"; exec sleep 1000") // like with a firewall that drops packets
	h := w.connect()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		_, err := h.DialContext(ctx, "tcp", "192.0.2.1:2380")
		done <- err
	}()
	var pid int
	eventually(t, "the relay to run", func() bool {
		data, _ := os.ReadFile(pidFile)
		n, _ := fmt.Sscan(string(data), &pid)
		return n == 1
	})
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Errorf("error is %v, want context.Canceled", err)
	}
	eventually(t, "the relay to end", func() bool { return !alive(pid) })
}

func TestLoginShellDoesNotAffectCommands(t *testing.T) {
	const text = "it's \"a\" !b \\ \\\\ \\' $HOME `id` *\n\n\tnext\\\n!"
	for name, options := range map[string]serverOptions{
		"greeting": {profile: "echo Welcome; printf 'no newline'; echo Beware >&2; ", uid: 1000},
		"umask":    {profile: "umask 027; "},
		"bash":     {loginShell: "bash"},
		"tcsh":     {loginShell: "tcsh"},
		"fish":     {loginShell: "fish"},
		"zsh":      {loginShell: "zsh"},
	} {
		t.Run(name, func(t *testing.T) {
			if options.loginShell != "" {
				var err error
				if options.loginShell, err = exec.LookPath(options.loginShell); err != nil {
					t.Skip(err)
				}
			}
			h := newWorld(t, options).connect()
			script := shell.Format("echo $# $(umask) $(echo a b)\nprintf %%s %s", text)
			if out, err := h.Output(t.Context(), script, nil); err != nil || out != "0 0022 a b\n"+text {
				t.Errorf("got %q, %v", out, err)
			}
		})
	}
}

func TestGreetingInPieces(t *testing.T) {
	var out strings.Builder
	w := &afterGreeting{w: &out}
	for _, b := range []byte("kubectl-hello" + outputMark + "\na" + outputMark + "\n") {
		_, _ = w.Write([]byte{b})
	}
	if want := "a" + outputMark + "\n"; out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}

func TestDoas(t *testing.T) {
	w := newWorld(t, serverOptions{uid: 1000, sudo: "exit 127"})
	w.server.program("doas", `echo "doas: Authentication required" >&2; exit 1`)
	w.knows(w.line(w.hostKey.PublicKey()))
	_, err := w.connector.Connect(t.Context(), w.conn())
	wantError(t, err, "Authentication required", "permit nopass tester")

	w.server.program("doas", `[ "$1" = -n ] && shift && TEST_UID=0 exec "$@"`)
	if out, err := w.connect().Output(t.Context(), shell.Script("id -u"), nil); err != nil || out != "0" {
		t.Errorf("got %q, %v", out, err)
	}
}

func TestErrorNamesKeysThatWereNotTried(t *testing.T) {
	var keys []any
	for i := range 8 {
		keys = append(keys, agent.AddedKey{PrivateKey: newPrivateKey(t, ssh.KeyAlgoED25519), Comment: fmt.Sprint("key", i+1)})
	}
	w := newWorld(t, serverOptions{})
	startAgent(t, keys...)
	w.knows(w.line(w.hostKey.PublicKey()))
	conn := w.conn()
	conn.SSH.KeyPath = ""
	_, err := w.connector.Connect(t.Context(), conn)
	wantError(t, err, "after 6 keys (MaxAuthTries)", "weren't tried: agent: key7, agent: key8: set keyPath")
}

func TestCertificateOnlyInAgent(t *testing.T) {
	keyPath, public := keyFile(t, ssh.KeyAlgoED25519)
	data, err := os.ReadFile(keyPath)
	if err != nil {
		t.Fatal(err)
	}
	private, err := ssh.ParseRawPrivateKey(data)
	if err != nil {
		t.Fatal(err)
	}
	cert := &ssh.Certificate{Key: public, CertType: ssh.UserCert, ValidBefore: ssh.CertTimeInfinity}
	if err := cert.SignCert(rand.Reader, newKey(t, ssh.KeyAlgoED25519)); err != nil {
		t.Fatal(err)
	}
	w := newWorld(t, serverOptions{accept: cert})
	startAgent(t, agent.AddedKey{PrivateKey: private, Certificate: cert})
	w.writeFile(keyPath+".pub", string(ssh.MarshalAuthorizedKey(public)))
	for _, w.keyPath = range []string{keyPath, keyPath + ".pub"} {
		w.connect()
	}
}
