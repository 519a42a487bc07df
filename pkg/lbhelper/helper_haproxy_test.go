//go:build haproxy

package lbhelper

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"math/big"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/lbhelper/wire"
)

// real is an HAProxy on this machine, in front of fake controllers on 127.0.1.N.
type real struct {
	t      *testing.T
	policy *Policy

	mu     sync.Mutex
	cmd    *exec.Cmd
	exited chan struct{}
	logged []string
}

// newReal starts an HAProxy with these controllers in its managed block.
func newReal(t *testing.T, numbers ...int) *real {
	t.Helper()
	h := prepareReal(t)
	certificate := selfSigned(t)
	for n := 1; n <= 5; n++ {
		for _, port := range []int{h.policy.Ports.KubeAPI, h.policy.Ports.Konnectivity, h.policy.Ports.ControllerJoin} {
			serveTLS(t, netip.AddrPortFrom(controller(n).Address, uint16(port)), certificate)
		}
	}
	h.launch(numbers...)
	return h
}

// prepareReal creates a folder and a policy for an HAProxy.
func prepareReal(t *testing.T) *real {
	t.Helper()
	dir, err := os.MkdirTemp("", "kubectl-ha") // t.TempDir is too long for a socket's path
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	h := &real{t: t, policy: testPolicy(t)}
	h.policy.ConfigPath, h.policy.SocketPath = filepath.Join(dir, "haproxy.cfg"), filepath.Join(dir, "s")
	h.policy.Bind, h.policy.Check = netip.MustParseAddr("127.0.0.1"), haproxy.CheckTLS
	h.policy.Networks = []netip.Prefix{netip.MustParsePrefix("127.0.1.0/24")}
	h.policy.Ports = freePorts(t)
	return h
}

// launch writes the configuration and starts HAProxy.
func (h *real) launch(numbers ...int) {
	h.t.Helper()
	var servers []haproxy.BackendServer
	for _, n := range numbers {
		servers = append(servers, haproxy.BackendServer(controller(n)))
	}
	spec, err := h.policy.Spec().FitTo(nil, haproxy.Others{})
	if err != nil {
		h.t.Fatal(err)
	}
	block := haproxy.Render(spec, haproxy.NewSlots(servers, h.policy.Spares))
	if err := os.WriteFile(h.policy.ConfigPath, block, 0o640); err != nil {
		h.t.Fatal(err)
	}
	if err := h.Start(h.t.Context()); err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(h.stop)
}

func controller(n int) wire.BackendServer {
	return wire.BackendServer{Name: fmt.Sprintf("cp%d", n), Address: netip.AddrFrom4([4]byte{127, 0, 1, byte(n)}), Active: true}
}

func controllers(numbers ...int) []wire.BackendServer {
	servers := make([]wire.BackendServer, len(numbers))
	for i, n := range numbers {
		servers[i] = controller(n)
	}
	return servers
}

// State requests the state of HAProxy.
func (h *real) State(ctx context.Context) (*wire.Report, error) {
	response, err := h.send(ctx, wire.Request{})
	if err != nil {
		return nil, err
	}
	return response.Report, nil
}

// Apply requests these servers.
func (h *real) Apply(ctx context.Context, servers []wire.BackendServer) (*wire.Response, error) {
	return h.send(ctx, wire.Request{Apply: &wire.Apply{Servers: servers}})
}

func (h *real) send(ctx context.Context, request wire.Request) (*wire.Response, error) {
	text, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	helper := newHelper(h.policy, "the test", h.log, filepath.Dir(h.policy.ConfigPath), h)
	if err := helper.Answer(ctx, bytes.NewReader(text), &out); err != nil {
		return nil, err
	}
	return decode(out.Bytes())
}

func decode(text []byte) (*wire.Response, error) {
	response := &wire.Response{}
	if err := json.Unmarshal(text, response); err != nil {
		return nil, err
	}
	if response.Error != nil {
		return nil, response.Error
	}
	return response, nil
}

func (h *real) log(line string) {
	h.t.Log(line)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.logged = append(h.logged, line)
}

// Running, Start, Reload and Enable implement haproxy.Service. They do the same as HAProxy's systemd unit.
func (h *real) Running(context.Context) (bool, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	select {
	case <-h.exited:
		return false, nil
	default:
		return true, nil
	}
}

func (h *real) Start(context.Context) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.cmd, h.exited = exec.Command("/usr/sbin/haproxy", "-W", "-db", "-f", h.policy.ConfigPath), make(chan struct{})
	h.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := h.cmd.Start(); err != nil {
		return err
	}
	go func(cmd *exec.Cmd, exited chan struct{}) {
		_ = cmd.Wait()
		close(exited)
	}(h.cmd, h.exited)
	return nil
}

func (h *real) Reload(context.Context) error { return h.cmd.Process.Signal(syscall.SIGUSR2) }

func (h *real) Enable(context.Context) error { return nil }

func (h *real) stop() {
	_ = h.cmd.Process.Signal(syscall.SIGTERM)
	<-h.exited
}

// await polls the state until it's as expected.
func (h *real) await(what string, wanted func(*wire.Report) bool) *wire.Report {
	h.t.Helper()
	deadline := time.Now().Add(20 * time.Second)
	for {
		report, err := h.State(h.t.Context())
		if err == nil && wanted(report) {
			return report
		}
		if time.Now().After(deadline) {
			h.t.Fatalf("timed out waiting until %s: %+v, %v", what, report, err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// up lists the servers that have passed a check and receive traffic in every backend.
func up(report *wire.Report) string {
	counts, backends := map[string]int{}, map[string]bool{}
	for _, s := range report.Servers {
		backends[s.Backend] = true
		if s.Up && s.Status == "UP" && s.Check != "" {
			counts[s.Address.String()]++
		}
	}
	var names []string
	for address, count := range counts {
		if count == len(backends) {
			names = append(names, address)
		}
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

func (h *real) awaitUp(numbers ...int) *wire.Report {
	h.t.Helper()
	var want []string
	for _, n := range numbers {
		want = append(want, controller(n).Address.String())
	}
	return h.await(fmt.Sprint(want, " are up"), func(r *wire.Report) bool { return up(r) == strings.Join(want, " ") })
}

func (h *real) apply(numbers ...int) *wire.Response {
	h.t.Helper()
	applied, err := h.Apply(h.t.Context(), controllers(numbers...))
	if err != nil {
		h.t.Fatal(err)
	}
	h.awaitUp(numbers...)
	return applied
}

func (h *real) refused(servers []wire.BackendServer, text string) {
	h.t.Helper()
	before, err := os.ReadFile(h.policy.ConfigPath)
	if err != nil {
		h.t.Fatal(err)
	}
	state, err := h.State(h.t.Context())
	if err != nil {
		h.t.Fatal(err)
	}
	_, err = h.Apply(h.t.Context(), servers)
	if wire.KindOf(err) != wire.Refused || !strings.Contains(err.Error(), text) {
		h.t.Errorf("%v; want a refused request with %q", err, text)
	}
	after, err := os.ReadFile(h.policy.ConfigPath)
	if err != nil || string(after) != string(before) {
		h.t.Errorf("the file was changed: %v", err)
	}
	if again, err := h.State(h.t.Context()); err != nil || admin(again) != admin(state) {
		h.t.Errorf("HAProxy was changed from %s to %s, %v", admin(state), admin(again), err)
	}
}

func admin(report *wire.Report) string {
	var lines []string
	for _, s := range report.Servers {
		lines = append(lines, fmt.Sprint(s.Backend, s.Slot, s.Address, s.Port, s.Admin))
	}
	return strings.Join(lines, ", ")
}

func TestHAProxyAppliesRequestedServers(t *testing.T) {
	h := newReal(t, 1)
	pid := h.awaitUp(1).Process.PID
	for _, numbers := range [][]int{{1, 2}, {1, 2, 3}, {2, 3}, {3}, {1, 3}} {
		if applied := h.apply(numbers...); len(applied.Actions) == 0 {
			t.Error("nothing was changed")
		}
	}
	if applied := h.apply(1, 3); len(applied.Actions) != 0 {
		t.Errorf("there were unnecessary changes: %v", applied.Actions)
	}
	report := h.awaitUp(1, 3)
	if report.Process.PID != pid {
		t.Error("HAProxy was reloaded")
	}
	info, err := os.Stat(h.policy.ConfigPath)
	if err != nil || info.Mode() != 0o640 {
		t.Errorf("the file's mode is now %v, %v", info.Mode(), err)
	}
	disabled := controllers(1, 3)
	disabled[0].Active = false
	if _, err := h.Apply(t.Context(), disabled); err != nil {
		t.Fatal(err)
	}
	report = h.awaitUp(3)
	if !slices.ContainsFunc(report.Slots, func(s wire.Slot) bool { return s.Address == disabled[0].Address && !s.Enabled }) {
		t.Errorf("the disabled server lost its server line: %+v", report.Slots)
	}
	// There are too few server lines for five controllers, so the block grows and HAProxy is reloaded.
	if applied := h.apply(1, 2, 3, 4, 5); applied.Report.Process.PID == pid {
		t.Error("HAProxy wasn't reloaded")
	}
}

func TestHAProxyIsProtectedFromUnsafeChanges(t *testing.T) {
	h := newReal(t, 1, 2, 3)
	h.awaitUp(1, 2, 3)
	h.refused(nil, "no active server")
	h.refused(controllers(1), "at once")
	h.refused(controllers(4), "at once")
	outside := append(controllers(1, 2, 3), wire.BackendServer{Name: "evil", Address: netip.MustParseAddr("192.0.2.1"), Active: true})
	h.refused(outside, "doesn't allow the address")
	many := controllers(1, 2, 3)
	for n := 4; n <= DefaultMaxServers+1; n++ {
		many = append(many, controller(n))
	}
	h.refused(many, "exceed the limit")

	// An invalid file is detected before any change, and even if there's nothing to change. This also works if the file
	// was valid earlier.
	current := []int{1, 2, 3}
	for _, next := range [][]int{{1, 2}, {1}} {
		valid, err := os.ReadFile(h.policy.ConfigPath)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(h.policy.ConfigPath, append([]byte("nonsense\n"), valid...), 0o640); err != nil {
			t.Fatal(err)
		}
		for _, want := range [][]int{next, current, {1, 2, 3, 4}} {
			h.refused(controllers(want...), "nothing was changed")
		}
		h.refused(controllers(current...), "unknown keyword")
		if err := os.WriteFile(h.policy.ConfigPath, valid, 0o640); err != nil {
			t.Fatal(err)
		}
		h.apply(next...)
		current = next
	}
}

func TestHAProxyIsRepairedAfterRestartsAndEdits(t *testing.T) {
	h := newReal(t, 1, 2)
	first := h.awaitUp(1, 2).Process.PID
	file, err := os.ReadFile(h.policy.ConfigPath)
	if err != nil {
		t.Fatal(err)
	}
	edited := strings.ReplaceAll(string(file), "127.0.1.2:", "127.0.1.9:")
	if err := os.WriteFile(h.policy.ConfigPath, []byte(edited), 0o640); err != nil {
		t.Fatal(err)
	}
	h.stop()
	if err := h.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	if report := h.awaitUp(1); report.Process.PID == first {
		t.Error("the report doesn't show the restart")
	}
	h.apply(1, 2)

	// All servers have the wrong address. None is healthy, so all can be replaced.
	all := strings.NewReplacer("127.0.1.1:", "127.0.1.8:", "127.0.1.2:", "127.0.1.9:").Replace(string(file))
	if err := os.WriteFile(h.policy.ConfigPath, []byte(all), 0o640); err != nil {
		t.Fatal(err)
	}
	h.stop()
	if err := h.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	h.await("no server is up", func(r *wire.Report) bool {
		return r.Process != nil && !slices.ContainsFunc(r.Servers, func(s wire.ServerState) bool { return s.Up })
	})
	h.apply(1, 2)

	// The file is empty, as on a reinstalled host, but HAProxy still runs with the old configuration.
	if err := os.WriteFile(h.policy.ConfigPath, nil, 0o640); err != nil {
		t.Fatal(err)
	}
	if applied := h.apply(1, 2); !applied.Report.Managed {
		t.Error("the file is still empty")
	}

	h.stop()
	if _, err := h.Apply(t.Context(), controllers(1)); wire.KindOf(err) != wire.Stopped {
		t.Errorf("%v", err)
	}

	// HAProxy can't start with an empty file, so the helper writes one and starts it.
	if err := os.WriteFile(h.policy.ConfigPath, []byte("\n"), 0o640); err != nil {
		t.Fatal(err)
	}
	h.apply(1, 2)
}

func TestHAProxyLockedByAnotherProcess(t *testing.T) {
	h := newReal(t, 1, 2)
	h.awaitUp(1, 2)
	unlock, err := lock(t.Context(), filepath.Join(filepath.Dir(h.policy.ConfigPath), filepath.Base(haproxy.ChangeLock)), "anna@laptop", 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := h.Apply(t.Context(), controllers(1, 2, 3)); wire.KindOf(err) != wire.Busy || !strings.Contains(err.Error(), "anna@laptop") {
		t.Errorf("%v", err)
	}
	unlock()
	h.apply(1, 2, 3)
}

func TestHAProxySendsNoTrafficToUnhealthyServer(t *testing.T) {
	h := newReal(t, 1)
	h.awaitUp(1)
	dead := wire.BackendServer{Name: "dead", Address: netip.MustParseAddr("127.0.1.77"), Active: true}
	if _, err := h.Apply(t.Context(), append(controllers(1, 2), dead)); wire.KindOf(err) != wire.Unchecked {
		t.Errorf("%v", err)
	}
	report := h.awaitUp(1, 2)
	if slices.ContainsFunc(report.Servers, func(s wire.ServerState) bool { return s.Address == dead.Address && s.Up }) {
		t.Error("a server that fails its health check receives traffic")
	}
}

// TestProgram runs the program like sshd does.
func TestProgram(t *testing.T) {
	program := os.Getenv("HA_LB_HELPER")
	if program == "" {
		t.Skip("HA_LB_HELPER isn't set")
	}
	h := newReal(t, 1)
	h.awaitUp(1)
	text, err := json.Marshal(h.policy)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(filepath.Dir(h.policy.ConfigPath), "policy.json")
	if err := os.WriteFile(path, text, 0o644); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ name, request string }{
		{"reading the state", "{}"},
		{"adding a server", `{"apply":{"servers":[{"name":"cp1","address":"127.0.1.1","active":true},{"name":"cp2","address":"127.0.1.2","active":true}]}}`},
		{"removing a server", `{"apply":{"servers":[{"name":"cp1","address":"127.0.1.1","active":true}]}}`},
	} {
		cmd := exec.Command(program, "-policy", path)
		cmd.Env = []string{"SSH_CONNECTION=192.0.2.7 1 192.0.2.8 22", "SSH_ORIGINAL_COMMAND=cat /etc/shadow"}
		cmd.Stdin = strings.NewReader(c.request)
		start := time.Now()
		out, err := cmd.Output()
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%s took %v", c.name, time.Since(start))
		if response, err := decode(out); err != nil || !response.Report.Running {
			t.Errorf("%s: %+v, %v", c.name, response, err)
		}
	}
}

func freePorts(t *testing.T) Ports {
	t.Helper()
	var ports [3]int
	for i := range ports {
		listener, err := net.Listen("tcp", "0.0.0.0:0")
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close()
		ports[i] = listener.Addr().(*net.TCPAddr).Port
	}
	return Ports{KubeAPI: ports[0], Konnectivity: ports[1], ControllerJoin: ports[2]}
}

func selfSigned(t *testing.T) tls.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{certificate}, PrivateKey: key}
}

// serveTLS accepts connections and completes the TLS handshake.
func serveTLS(t *testing.T, address netip.AddrPort, certificate tls.Certificate) {
	t.Helper()
	listener, err := tls.Listen("tcp", address.String(), &tls.Config{Certificates: []tls.Certificate{certificate}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				_ = conn.(*tls.Conn).HandshakeContext(t.Context())
			}()
		}
	}()
}
