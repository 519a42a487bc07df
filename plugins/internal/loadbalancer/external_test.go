package loadbalancer

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

const clusterFile = `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
spec:
  hosts:
    - {role: controller, ssh: {address: 10.10.0.2}}
    - {role: controller, ssh: {address: 10.10.1.2}}
    - {role: controller, ssh: {address: 10.10.2.2}}
---
apiVersion: kubectl-ha.io/v1alpha1
kind: LoadBalancer
spec: {address: 10.10.4.10}
`

// program adds and removes files in its own folder, which the test's load balancer uses as its list of servers.
const program = `#!/bin/sh
echo "$1 $2"
case $1 in
add) touch "${0%/*}/servers/$3" ;;
drain | remove) rm -f "${0%/*}/servers/$3" ;;
esac
`

// world has three controllers that serve a different certificate on each port, and a load balancer in front of them.
type world struct {
	*machinetest.World
	cp      *controlplane.Scope
	servers string // the folder with a file for each of the load balancer's servers
	closed  string // port that the load balancer doesn't forward

	mu           sync.Mutex
	next         int // server for the next connection
	certificates map[string]tls.Certificate
}

func newWorld(t *testing.T, servers ...string) *world {
	t.Helper()
	w := &world{World: machinetest.New(t, clusterFile), servers: filepath.Join(t.TempDir(), "servers"), certificates: map[string]tls.Certificate{}}
	w.Settings.Timeout = time.Minute
	if err := os.Mkdir(w.servers, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, address := range servers {
		w.change(t, "add", address)
	}
	for _, h := range w.Hosts {
		h.Dial = w.dial
	}
	w.cp = scopeOf(t, w.World, nil, plan.Scope{})
	return w
}

// change adds or removes one of the load balancer's servers.
func (w *world) change(t *testing.T, action, address string) {
	t.Helper()
	file := filepath.Join(w.servers, address)
	err := os.Remove(file)
	if action == "add" {
		err = os.WriteFile(file, nil, 0o600)
	}
	if err != nil {
		t.Error(err)
	}
}

// withProgram sets spec.command.
func (w *world) withProgram(t *testing.T, text string) {
	t.Helper()
	w.cp.File.LoadBalancer.Command = filepath.Join(filepath.Dir(w.servers), "change")
	if err := os.WriteFile(w.cp.File.LoadBalancer.Command, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
}

func (w *world) dial(_, address string) (net.Conn, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if host, port, _ := net.SplitHostPort(address); host == "10.10.4.10" {
		servers, err := os.ReadDir(w.servers)
		if err != nil || len(servers) == 0 || port == w.closed {
			return nil, errors.New("connection refused")
		}
		w.next++
		address = net.JoinHostPort(servers[w.next%len(servers)].Name(), port)
	}
	certificate, known := w.certificates[address]
	if !known {
		public, private, err := ed25519.GenerateKey(rand.Reader)
		if err != nil {
			return nil, err
		}
		template := &x509.Certificate{SerialNumber: big.NewInt(1)}
		der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
		if err != nil {
			return nil, err
		}
		certificate = tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}
		w.certificates[address] = certificate
	}
	near, far := net.Pipe()
	go func() {
		defer far.Close()
		_ = tls.Server(far, &tls.Config{Certificates: []tls.Certificate{certificate}}).Handshake() // the client closes the connection
	}()
	return near, nil
}

func kindOf(cp *controlplane.Scope) Kind { return New(cp.Settings, cp.File.LoadBalancer).For(cp).Kind }

// onOutput is a writer that calls a function, like a user who reacts to a message.
type onOutput func()

func (f onOutput) Write(p []byte) (int, error) {
	f()
	return len(p), nil
}

func TestAdd(t *testing.T) {
	for _, manual := range []bool{false, true} {
		t.Run(fmt.Sprintf("manual %v", manual), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, "10.10.0.2")
			if !manual {
				w.withProgram(t, program)
			}
			s := kindOf(w.cp).Add(w.cp.AllServers, nil)
			if reason, err := s.Skip(t.Context()); reason != "" || err != nil {
				t.Fatalf("skipped: %s, %v", reason, err)
			}
			if manual {
				user := onOutput(sync.OnceFunc(func() {
					w.change(t, "add", "10.10.1.2")
					w.change(t, "add", "10.10.2.2")
				}))
				w.Settings.Report = report.New(io.MultiWriter(w.Output, user), report.Options{Mode: report.ModePlain})
			}
			if err := s.Run(t.Context()); err != nil {
				t.Fatal(err)
			}
			if reason, err := s.Skip(t.Context()); reason != "already there" || err != nil {
				t.Errorf("not skipped: %s, %v", reason, err)
			}
			want := "change: add cp2"
			if manual {
				want = "Add cp2 (10.10.1.2), cp3 (10.10.2.2) to the load balancer 10.10.4.10 for the ports 6443, 8132 and 9443"
			}
			if said := w.Said(); !strings.Contains(said, want) || strings.Contains(said, "cp1") {
				t.Errorf("the output doesn't contain %q, or contains cp1:\n%s", want, said)
			}
		})
	}
}

func TestAddFails(t *testing.T) {
	for name, c := range map[string]struct {
		program string
		change  func(w *world)
		want    []string
	}{
		"program fails": {"#!/bin/sh\necho no such pool >&2\nexit 3\n", func(*world) {},
			[]string{"change add cp1 10.10.0.2`: exit status 3: fix the program"}},
		"port isn't forwarded": {program, func(w *world) { w.closed = "8132" },
			[]string{"waiting until the load balancer forwards to cp1 (10.10.0.2)", "no connection reached port 8132 of cp1", "see --timeout"}},
		"program hangs": {"#!/bin/sh\nsleep 60\n", func(*world) {}, []string{"timed out after 2s, see --timeout"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.Settings.Timeout = 2 * time.Second
			w.withProgram(t, c.program)
			c.change(w)
			err := kindOf(w.cp).Add(w.cp.AllServers, nil).Run(t.Context())
			for _, want := range c.want {
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("got %v, want %q", err, want)
				}
			}
		})
	}
}

func TestDrainAndRemove(t *testing.T) {
	all := []string{"10.10.0.2", "10.10.1.2", "10.10.2.2"}
	for name, c := range map[string]struct {
		program string
		says    []string
	}{
		"program": {program, []string{"change: drain cp3", "change: remove cp3"}},
		"manual":  {"", []string{"Drain cp3 (10.10.2.2) in the load balancer 10.10.4.10", "If the load balancer 10.10.4.10 still has cp3"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, all...)
			if c.program != "" {
				w.withProgram(t, c.program)
			} else {
				time.AfterFunc(time.Second, func() { w.change(t, "remove", all[2]) })
			}
			began := time.Now()
			drain := kindOf(w.cp).Drain(targetOf(w.cp.Controllers()[2]))
			for _, run := range []func(context.Context) error{drain.Run, kindOf(w.cp).Remove(targetOf(w.cp.Controllers()[2]), nil).Run} {
				if err := run(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			if time.Since(began) < quietTime {
				t.Error("it didn't wait until clients have finished connecting")
			}
			for _, says := range c.says {
				if !strings.Contains(w.Output.String(), says) {
					t.Errorf("the output doesn't contain %q:\n%s", says, w.Output)
				}
			}
			if err := drain.Undo(t.Context()); err != nil {
				t.Error(err)
			}
			if _, err := os.Stat(filepath.Join(w.servers, all[2])); (err == nil) != (c.program != "") {
				t.Errorf("only the program must add the controller again: %v", err)
			}
		})
	}
}

// Without another server, clients would lose the API.
func TestDrainKeepsTheLastServer(t *testing.T) {
	w := newWorld(t, "10.10.2.2")
	w.withProgram(t, program)
	w.cp = leavingScope(t, w.World, w.cp.Controllers()[2])
	leaving := Target{Name: "cp3", Servers: []haproxy.BackendServer{{Name: "cp3", Address: w.cp.Inspected()[2].Address}}}
	drain := kindOf(w.cp).Drain(leaving)
	if err := drain.Run(t.Context()); cli.ExitCode(err) != cli.ExitRefused || !strings.Contains(err.Error(), "doesn't forward ports 6443, 8132 and 9443 to any of the other") {
		t.Errorf("got %v", err)
	}
	if err := drain.Undo(t.Context()); err != nil || strings.Contains(w.Said(), "change:") {
		t.Errorf("the program ran, or %v", err)
	}
}

func TestCheck(t *testing.T) {
	for name, c := range map[string]struct {
		running bool
		change  func(t *testing.T, w *world)
		want    []string
	}{
		"new cluster, no server yet":            {false, func(*testing.T, *world) {}, nil},
		"new cluster, a port is missing":        {false, func(t *testing.T, w *world) { w.change(t, "add", "10.10.0.2"); w.closed = "8132" }, []string{"port 8132", "port 8132", "port 8132"}},
		"running cluster":                       {true, func(t *testing.T, w *world) { w.change(t, "add", "10.10.0.2") }, nil},
		"running cluster, nothing is forwarded": {true, func(*testing.T, *world) {}, []string{"ports 6443, 8132 and 9443", "10.10.1.2", "10.10.2.2"}},
		"program isn't executable": {false, func(t *testing.T, w *world) {
			w.withProgram(t, program)
			if err := os.Chmod(w.cp.File.LoadBalancer.Command, 0o600); err != nil {
				t.Error(err)
			}
		}, []string{"spec.command of the LoadBalancer: "}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			c.change(t, w)
			machinetest.ExpectProblems(t, kindOf(w.cp).CheckPorts(t.Context(), w.cp.Hosts(), c.running), c.want...)
		})
	}
}
