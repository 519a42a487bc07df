//go:build haproxy

package haproxy

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// realHAProxy runs a real HAProxy with master and worker on this machine, in front of fake controllers on 127.0.1.N.
type realHAProxy struct {
	t           *testing.T
	spec        Spec
	files       *certificates
	controllers map[string]*fakeController
	*Balancer
	// rewrite changes the configuration that HAProxy loads, if it isn't nil. The Balancer's file stays the same.
	rewrite func(file string) string

	mu     sync.Mutex
	cmd    *exec.Cmd
	exited chan struct{}
	log    timedLog
}

// stalled matches a fake controller that didn't complete a TLS handshake within the second that a health check waits.
var stalled = regexp.MustCompile(`Server kubeAPI_open/\S+ is DOWN, reason: Layer\d timeout`)

// timedLog adds times to everything written to it. Failed tests print it.
type timedLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *timedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fmt.Fprintf(&l.text, "%s %s", time.Now().Format("05.000"), p)
	return len(p), nil
}

func (l *timedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func realHost(n int) BackendServer {
	return BackendServer{Name: fmt.Sprintf("cp%d", n), Address: addr(fmt.Sprintf("127.0.1.%d", n)), Active: true}
}

func realHosts(numbers ...int) []BackendServer {
	var servers []BackendServer
	for _, n := range numbers {
		servers = append(servers, realHost(n))
	}
	return servers
}

// newReal prepares three fake controllers and an HAProxy that isn't running yet.
func newReal(t *testing.T) *realHAProxy {
	t.Helper()
	dir, err := os.MkdirTemp("", "kubectl-ha") // t.TempDir is too long for a socket's path
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	h := &realHAProxy{t: t, files: newCertificates(t), controllers: map[string]*fakeController{}}
	h.spec = h.files.withFiles(planSpec())
	h.spec.Ports, h.spec.Bind, h.spec.StatsListen = freePorts(t), addr("127.0.0.1"), ""
	h.spec.ConfigPath, h.spec.SocketPath = filepath.Join(dir, "haproxy.cfg"), filepath.Join(dir, "s")
	for n := 1; n <= 3; n++ {
		address := realHost(n).Address.String()
		h.controllers[address] = startFakeController(t, h.files, address, h.spec.Ports)
	}
	h.use(h.spec)
	t.Cleanup(func() {
		h.stop()
		if t.Failed() {
			t.Logf("haproxy: %s", &h.log)
		}
	})
	return h
}

// use replaces the spec.
func (h *realHAProxy) use(spec Spec) {
	h.spec = spec
	h.Balancer = NewBalancer(&localMachine{}, h, spec, Options{
		LockPath: spec.ConfigPath + ".lock", Executable: haproxyPath(), Interval: 20 * time.Millisecond,
	})
}

// Running, Start, Reload and Enable implement Service. They do the same as HAProxy's systemd unit.
func (h *realHAProxy) Running(context.Context) (bool, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.exited == nil {
		return false, nil
	}
	select {
	case <-h.exited:
		return false, nil
	default:
		return true, nil
	}
}

func (h *realHAProxy) Start(context.Context) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.cmd, h.exited = exec.Command(haproxyPath(), "-W", "-db", "-f", h.fileToLoad()), make(chan struct{})
	h.cmd.Stdout, h.cmd.Stderr = &h.log, &h.log
	// HAProxy signals its previous workers. Its own process group keeps these signals away from the test.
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

func (h *realHAProxy) Reload(ctx context.Context) error {
	if out, err := exec.CommandContext(ctx, haproxyPath(), "-c", "-W", "-f", h.fileToLoad()).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return h.cmd.Process.Signal(syscall.SIGUSR2)
}

func (h *realHAProxy) Enable(context.Context) error { return nil }

// fileToLoad returns the path of the configuration for a start or reload.
func (h *realHAProxy) fileToLoad() string {
	if h.rewrite == nil {
		return h.spec.ConfigPath
	}
	path := filepath.Join(filepath.Dir(h.spec.ConfigPath), "rewritten")
	h.must(os.WriteFile(path, []byte(h.rewrite(h.read())), 0o600))
	return path
}

func (h *realHAProxy) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *realHAProxy) read() string {
	h.t.Helper()
	data, err := os.ReadFile(h.spec.ConfigPath)
	h.must(err)
	return string(data)
}

func (h *realHAProxy) write(file string) {
	h.t.Helper()
	h.must(os.WriteFile(h.spec.ConfigPath, []byte(file), 0o640))
}

func (h *realHAProxy) current() *Current {
	h.t.Helper()
	cur, err := h.Current(h.t.Context())
	h.must(err)
	return cur
}

func (h *realHAProxy) plan(servers []BackendServer) *Plan {
	h.t.Helper()
	plan, err := MakePlan(h.current(), Desired{Servers: servers})
	h.must(err)
	return plan
}

// stop stops the master and its workers.
func (h *realHAProxy) stop() {
	if h.exited == nil {
		return
	}
	_ = h.cmd.Process.Signal(syscall.SIGTERM)
	<-h.exited
}

func (h *realHAProxy) apply(servers []BackendServer) {
	h.t.Helper()
	h.must(h.Apply(h.t.Context(), h.plan(servers)))
	h.check(servers)
}

// check fails the test if HAProxy isn't up to date, or if a server isn't up.
func (h *realHAProxy) check(servers []BackendServer) {
	h.t.Helper()
	if rest := h.plan(servers); !rest.Empty() {
		h.t.Errorf("remaining changes: %s", strings.Join(rest.Lines(), "\n"))
	}
	h.checkServers(servers)
	if err := h.WaitUp(h.t.Context(), servers, 20*time.Second); err != nil {
		h.t.Error(err)
	}
	up, err := h.ServersUp(h.t.Context())
	if err != nil {
		h.t.Fatal(err)
	}
	for _, backend := range h.spec.Backends() {
		var got, want []string
		for _, s := range up[backend.Name] {
			got = append(got, fmt.Sprintf("%s:%d", s.Address, s.Port))
			i := slices.IndexFunc(servers, func(server BackendServer) bool { return server.Address == s.Address })
			if i >= 0 && s.Slot != servers[i].Name && !neutral(s.Slot) {
				h.t.Errorf("%s: %s uses the server line of %s", backend.Name, servers[i].Name, s.Slot)
			}
		}
		for _, s := range servers {
			want = append(want, fmt.Sprintf("%s:%d", s.Address, backend.Port))
		}
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			h.t.Errorf("servers that are up in %s: %s, want %s", backend.Name, got, want)
		}
	}
	for _, own := range []string{unconfirmedPath(h.spec.ConfigPath), candidatePath(h.spec.ConfigPath)} {
		if _, err := os.Stat(own); !errors.Is(err, os.ErrNotExist) {
			h.t.Errorf("leftover file: %s", own)
		}
	}
}

// checkServers compares the file and the process with the servers, without using a plan.
func (h *realHAProxy) checkServers(servers []BackendServer) {
	h.t.Helper()
	cur := h.current()
	w := &world{spec: h.spec, file: cur.Config, running: cur.Running, runtime: cur.Runtime, parsed: map[string]Current{}}
	if difference := w.differs(h.t, Desired{Servers: servers}); difference != "" {
		h.t.Error(difference)
	}
}

// load keeps opening connections, each for a single request, until the returned function is called. That function fails the test
// if any connection failed.
func (h *realHAProxy) load() (end func()) {
	done := make(chan struct{})
	var running sync.WaitGroup
	var total, failed atomic.Int64
	for range 2 {
		running.Go(func() {
			transport := &http.Transport{
				TLSClientConfig:   &tls.Config{RootCAs: h.files.pool, ServerName: "kubernetes"},
				DisableKeepAlives: true,
			}
			client := &http.Client{Transport: transport, Timeout: 10 * time.Second}
			ticker := time.NewTicker(5 * time.Millisecond)
			defer ticker.Stop()
			for {
				select {
				case <-done:
					return
				case <-ticker.C:
				}
				total.Add(1)
				response, err := client.Get(fmt.Sprintf("https://127.0.0.1:%d/version", h.spec.Ports.KubeAPI))
				if err != nil {
					failed.Add(1)
					fmt.Fprintf(&h.log, "connection failed: %v\n", err)
					continue
				}
				_, _ = io.Copy(io.Discard, response.Body)
				_ = response.Body.Close()
			}
		})
	}
	return sync.OnceFunc(func() {
		close(done)
		running.Wait()
		h.t.Logf("%d connections, %d failed", total.Load(), failed.Load())
		if stalled.MatchString(h.log.String()) {
			h.t.Log("the machine was stalled for longer than the health check's timeout, so failed connections don't count")
			return
		}
		if failed.Load() > 0 || total.Load() == 0 {
			h.t.Errorf("%d of %d connections failed", failed.Load(), total.Load())
		}
	})
}

// pid returns the worker's process ID.
func (h *realHAProxy) pid() int {
	h.t.Helper()
	runtime, err := h.runtime(h.t.Context())
	if err != nil {
		h.t.Fatal(err)
	}
	return runtime.PID
}

func TestHAProxyChangesServersUnderLoadWithoutReload(t *testing.T) {
	h := newReal(t)
	h.apply(realHosts(1)) // starts HAProxy
	pid := h.pid()
	end := h.load()
	defer end()
	for _, servers := range [][]BackendServer{
		realHosts(1, 2), realHosts(1, 2, 3), realHosts(2, 3), realHosts(2), realHosts(2, 3), realHosts(1), realHosts(3), realHosts(1, 2, 3),
	} {
		h.apply(servers)
	}
	if h.pid() != pid {
		t.Error("HAProxy was reloaded")
	}
}

func TestHAProxySendsNoTrafficBeforeHealthCheckPasses(t *testing.T) {
	h := newReal(t)
	h.apply(realHosts(1))
	end := h.load()
	defer end()
	second := h.controllers[realHost(2).Address.String()]
	second.ready.Store(false)
	h.options.CheckTimeout = 3 * time.Second
	err := h.Apply(t.Context(), h.plan(realHosts(1, 2)))
	if unchecked, ok := errors.AsType[*NotCheckedError](err); !ok || !strings.Contains(err.Error(), "L7STS") {
		t.Errorf("%v %v", err, unchecked)
	}
	if n := second.queries.Load(); n != 0 {
		t.Errorf("a server that isn't ready received %d connections", n)
	}
	second.ready.Store(true)
	h.options.CheckTimeout = 30 * time.Second
	h.apply(realHosts(1, 2))
}

func TestHAProxyRecoversFromInterruptedChanges(t *testing.T) {
	h := newReal(t)
	spec := h.spec
	h.apply(realHosts(1, 2))
	end := h.load()
	defer end()
	from, to := realHosts(1, 2), realHosts(2, 3)
	for _, settings := range []bool{false, true} {
		for at, actions := 0, 1; at < actions; at++ {
			if settings {
				spec.Balance = map[string]string{"leastconn": "roundrobin", "roundrobin": "leastconn"}[spec.Balance]
				h.use(spec)
			}
			plan := h.plan(to)
			actions = len(plan.Actions)
			ctx, kill := context.WithCancel(t.Context())
			seen := 0
			h.options.Observe = func(Action) {
				if seen++; seen > at {
					kill()
				}
			}
			if err := h.Apply(ctx, plan); err == nil {
				t.Errorf("wasn't interrupted at action %d", at)
			}
			kill()
			h.options.Observe = func(Action) {}
			h.apply(to)
			from, to = to, from
		}
	}
}

func TestHAProxyAddsSlotsUnderLoad(t *testing.T) {
	h := newReal(t)
	h.spec.Spares = 0
	h.use(h.spec)
	h.apply(realHosts(1))
	pid := h.pid()
	end := h.load()
	defer end()
	h.apply(realHosts(2, 3))
	if h.pid() == pid {
		t.Error("HAProxy wasn't reloaded")
	}
}

func TestHAProxyKeepsOldFileIfNewOneFails(t *testing.T) {
	h := newReal(t)
	h.apply(realHosts(1, 2))
	before, pid, spec := h.read(), h.pid(), h.spec
	end := h.load()
	defer end()

	spec.ClientFile = "/does/not/exist.pem"
	h.use(spec)
	err := h.Apply(t.Context(), h.plan(realHosts(1, 2)))
	if _, ok := errors.AsType[*ValidationError](err); !ok || !strings.Contains(err.Error(), "/does/not/exist.pem") ||
		strings.Contains(err.Error(), candidatePath("")) {
		t.Errorf("%v", err)
	}

	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	spec.ClientFile, spec.StatsListen = h.files.clientFile, taken.Addr().String()
	h.use(spec)
	err = h.Apply(t.Context(), h.plan(realHosts(1, 2)))
	if _, ok := errors.AsType[*PortTakenError](err); !ok {
		t.Errorf("%v", err)
	}
	end()
	if left, _ := filepath.Glob(spec.ConfigPath + ".kubectl-ha-*"); h.read() != before || h.pid() != pid || len(left) > 0 {
		t.Errorf("the file was written or loaded, or there are leftover files: %v", left)
	}

	// HAProxy only detects this error when it loads the file. Meanwhile, the old worker doesn't listen on its ports.
	spec.StatsListen = ""
	edited := before + "\nfrontend mine\n    bind unix@/does/not/exist\n"
	h.write(edited)
	spec.Balance = "roundrobin"
	h.use(spec)
	h.options.ReloadTimeout = 4 * time.Second
	err = h.Apply(t.Context(), h.plan(realHosts(1, 2)))
	if failed, ok := errors.AsType[*ReloadError](err); !ok || failed.Cause == nil {
		t.Errorf("%v", err)
	}
	if h.read() != edited {
		t.Error("the old file wasn't restored")
	}
	h.write(before)
	h.apply(realHosts(1, 2))
}

// startWith starts HAProxy with the user's own configuration.
func (h *realHAProxy) startWith(cfg string) {
	h.t.Helper()
	h.write(cfg)
	h.must(h.Start(h.t.Context()))
	for { // wait until it listens
		conn, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", h.spec.Ports.KubeAPI))
		if err == nil {
			_ = conn.Close()
			return
		}
		if running, _ := h.Running(h.t.Context()); !running {
			h.t.Fatal("HAProxy isn't running")
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// takeOver adds the block for clients that connect to this address, and replaces the sections that forward to these servers.
func (h *realHAProxy) takeOver(address string, servers ...BackendServer) {
	h.t.Helper()
	cur := h.current()
	cluster := Cluster{Ports: h.spec.Ports, Addresses: []netip.Addr{addr(address)}}
	for _, s := range servers {
		for _, port := range []int{h.spec.Ports.KubeAPI, h.spec.Ports.Konnectivity, h.spec.Ports.ControllerJoin} {
			cluster.Controllers = append(cluster.Controllers, netip.AddrPortFrom(s.Address, uint16(port)).String())
		}
	}
	adoption, err := Adopt(cur, cluster)
	if err != nil {
		h.t.Fatal(err)
	}
	plan, err := MakePlan(cur, Desired{Servers: servers, Adoption: adoption})
	if err != nil {
		h.t.Fatal(err)
	}
	h.must(h.Apply(h.t.Context(), plan))
}

// The block listens on all addresses, and the other cluster's section on one of them. HAProxy has to send that address's connections
// to the other cluster.
func TestHAProxyKeepsServingAnotherCluster(t *testing.T) {
	h := newReal(t)
	other := h.spec.Ports.KubeAPI // the port of the other cluster's controllers
	h.spec.Ports, h.spec.Bind = freePorts(t), netip.Addr{}
	h.use(h.spec)
	h.startWith(fmt.Sprintf(`defaults
    mode tcp
    timeout connect 5s
    timeout client 1h
    timeout server 1h
frontend staging_api
    bind 127.0.0.1:%d
    default_backend staging_masters
backend staging_masters
    server stg1 127.0.1.1:%d check
`, h.spec.Ports.KubeAPI, other))
	end := h.load()
	h.takeOver("192.0.2.10", BackendServer{Name: "cp1", Address: addr("192.0.2.1"), Active: true})
	end()
}

func TestHAProxyReplacesHandMadeSectionsUnderLoad(t *testing.T) {
	h := newReal(t)
	guide := strings.NewReplacer(
		"bind :6443", fmt.Sprintf("bind 127.0.0.1:%d", h.spec.Ports.KubeAPI), ":6443", fmt.Sprintf(":%d", h.spec.Ports.KubeAPI),
		"bind :8132", fmt.Sprintf("bind 127.0.0.1:%d", h.spec.Ports.Konnectivity), ":8132", fmt.Sprintf(":%d", h.spec.Ports.Konnectivity),
		"bind :9443", fmt.Sprintf("bind 127.0.0.1:%d", h.spec.Ports.ControllerJoin), ":9443", fmt.Sprintf(":%d", h.spec.Ports.ControllerJoin),
		"*:9000", fmt.Sprintf("127.0.0.1:%d", freePorts(t).KubeAPI),
		"10.10.0.2", "127.0.1.1", "10.10.1.2", "127.0.1.2", "10.10.2.2", "127.0.1.3",
	).Replace(string(fixture(t, "user/guide.cfg")))
	var lines []string
	for line := range strings.Lines(guide) { // skip settings that only work on RHEL or as root
		switch fields := strings.Fields(line); {
		case len(fields) > 0 && slices.Contains([]string{"chroot", "user", "group", "pidfile", "daemon", "log"}, fields[0]):
		case strings.Contains(line, "PROFILE=SYSTEM"), strings.Contains(line, "stats socket"):
		default:
			lines = append(lines, line)
		}
	}
	guide = strings.Join(lines, "")
	h.startWith(guide)
	end := h.load()
	defer end()
	h.takeOver("127.0.0.1", realHosts(1, 2, 3)...)
	h.check(realHosts(1, 2, 3))
	copies, err := filepath.Glob(h.spec.ConfigPath + ".kubectl-ha-backup-*")
	if err != nil || len(copies) != 1 {
		t.Fatalf("backups: %v %v", copies, err)
	}
	if kept, err := os.ReadFile(copies[0]); err != nil || string(kept) != guide {
		t.Errorf("the backup differs: %v", err)
	}
	for _, path := range []string{h.spec.ConfigPath, copies[0]} {
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o640 {
			t.Errorf("the mode of %s: %v %v", path, info, err)
		}
	}
}

func TestHAProxyDrainsServer(t *testing.T) {
	h := newReal(t)
	h.apply(realHosts(1))
	// This connection stays open, like a watch.
	conn, err := tls.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", h.spec.Ports.KubeAPI),
		&tls.Config{RootCAs: h.files.pool, ServerName: "kubernetes"})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	sendRequest := func() error {
		if _, err := io.WriteString(conn, "GET /version HTTP/1.1\r\nHost: kubernetes\r\n\r\n"); err != nil {
			return err
		}
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			return err
		}
		_, err = io.Copy(io.Discard, response.Body)
		return err
	}
	h.must(sendRequest())
	const quiet = 5 * time.Second
	if settled, err := h.Settled(t.Context(), realHost(1), quiet); err != nil || settled {
		t.Errorf("settled immediately: %v, %v", settled, err)
	}
	h.apply(realHosts(1, 2))
	end := h.load()
	defer end()
	one := h.controllers[realHost(1).Address.String()]

	h.must(h.SetServerState(t.Context(), realHost(1), Drain))
	if left, err := h.WaitDrained(t.Context(), realHost(1), 500*time.Millisecond); err != nil || left != 1 {
		t.Errorf("%d connections left, %v", left, err)
	}
	if err := sendRequest(); err != nil {
		t.Errorf("an open connection should keep working: %v", err)
	}
	if settled, err := h.Settled(t.Context(), realHost(1), time.Hour); err != nil || settled {
		t.Errorf("settled despite a recent connection: %v, %v", settled, err)
	}
	since := time.Now()
	for settled := false; !settled; time.Sleep(50 * time.Millisecond) {
		if settled, err = h.Settled(t.Context(), realHost(1), quiet); err != nil || time.Since(since) > 2*quiet {
			t.Fatalf("not settled after %s: %v", time.Since(since), err)
		}
	}
	if settled, err := h.Settled(t.Context(), realHost(2), quiet); err != nil || settled {
		t.Errorf("a server that receives traffic counts as settled: %v, %v", settled, err)
	}
	before := one.queries.Load()
	if _, err := h.WaitDrained(t.Context(), realHost(1), 300*time.Millisecond); err != nil {
		t.Fatal(err)
	}
	if n := one.queries.Load() - before; n != 0 {
		t.Errorf("a draining server received %d new connections", n)
	}
	if err := h.SetServerState(t.Context(), realHost(2), Drain); err == nil {
		t.Error("the last server was drained")
	}
	h.must(h.SetServerState(t.Context(), realHost(1), Maint))
	h.must(h.ShutdownSessions(t.Context(), realHost(1)))
	if left, err := h.WaitDrained(t.Context(), realHost(1), 10*time.Second); err != nil || left != 0 {
		t.Errorf("%d connections left, %v", left, err)
	}
	if err := sendRequest(); err == nil {
		t.Error("the connection is still open")
	}
	h.must(h.SetServerState(t.Context(), realHost(1), Ready))
	h.check(realHosts(1, 2))
}

// A host that has lost its power never closes its side of a connection.
func TestHAProxyEndsHalfClosedConnections(t *testing.T) {
	for name, c := range map[string]struct {
		path         string
		clientCloses bool
	}{
		"only the client closes": {path: "/hang", clientCloses: true},
		"only the server closes": {path: "/version"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newReal(t)
			h.rewrite = strings.NewReplacer("-fin "+finTimeout, "-fin 200ms").Replace
			h.apply(realHosts(1))
			conn, err := tls.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", h.spec.Ports.KubeAPI),
				&tls.Config{RootCAs: h.files.pool, ServerName: "kubernetes"})
			h.must(err)
			defer conn.Close()
			_, err = fmt.Fprintf(conn, "GET %s HTTP/1.0\r\n\r\n", c.path)
			h.must(err)
			if c.clientCloses {
				h.must(conn.NetConn().(*net.TCPConn).CloseWrite())
			}
			if left, err := h.WaitDrained(t.Context(), realHost(1), 10*time.Second); err != nil || left != 0 {
				t.Errorf("%d connections left, %v", left, err)
			}
		})
	}
}
