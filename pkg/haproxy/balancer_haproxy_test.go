//go:build haproxy

package haproxy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// newRunning starts an HAProxy with cp1 and cp2. It checks new servers faster than usual, so that a test can make many changes.
func newRunning(t *testing.T) *realHAProxy {
	t.Helper()
	h := newReal(t)
	h.rewrite = fastChecks
	h.apply(realHosts(1, 2))
	return h
}

func fastChecks(file string) string {
	return strings.ReplaceAll(file, checkTimings, "inter 300ms fastinter 20ms downinter 20ms fall 3 rise 2") +
		"\nglobal\n    max-spread-checks 20ms\n"
}

// through returns another Balancer for this HAProxy, which uses the given machine.
func (h *realHAProxy) through(machine Conn) *Balancer {
	return NewBalancer(machine, h, h.spec, h.options)
}

// editBlock changes a setting in the block, so that the next plan reloads HAProxy.
func (h *realHAProxy) editBlock() { h.write(strings.Replace(h.read(), "retries 3", "retries 9", 1)) }

// restart restarts HAProxy, without waiting until it responds.
func (h *realHAProxy) restart() {
	h.stop()
	h.must(h.Start(h.t.Context()))
}

// expectState fails the test unless a controller has this state in all backends.
func (h *realHAProxy) expectState(n int, want AdminState) {
	h.t.Helper()
	servers := h.current().Servers(realHost(n))
	if len(servers) != 4 || slices.ContainsFunc(servers, func(s ServerState) bool { return s.Admin != want }) {
		h.t.Errorf("cp%d isn't %s: %+v", n, want, servers)
	}
}

// expectError ends the test unless err has this type and contains the text.
func expectError[E error](t *testing.T, err error, text string) E {
	t.Helper()
	found, ok := errors.AsType[E](err)
	if !ok || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want %T with %q", err, found, text)
	}
	return found
}

func TestApplyWaitsForLockAndReportsActions(t *testing.T) {
	h := newRunning(t)
	var observed []string
	h.options.Observe = func(a Action) { observed = append(observed, a.String()) }
	plan := h.plan(realHosts(2, 3))
	unlock, err := h.machine.Lock(t.Context(), h.options.LockPath)
	h.must(err)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := h.Apply(ctx, plan); !errors.Is(err, context.DeadlineExceeded) || len(observed) > 0 {
		t.Errorf("%v, %q", err, observed)
	}
	h.must(unlock())
	h.apply(realHosts(2, 3))
	h.apply(realHosts(2, 3)) // does nothing
	got := strings.ReplaceAll(strings.Join(observed, "\n")+"\n", h.spec.ConfigPath, worldPath)
	if !slices.Equal(observed, plan.Lines()) || got != string(fixture(t, "plan/replace.txt")) || h.plan(realHosts(2, 3)).Diff() != "" {
		t.Errorf("observed\n%s\nplanned\n%s", got, strings.Join(plan.Lines(), "\n"))
	}
}

func TestApplyRefusesChangedFile(t *testing.T) {
	h := newRunning(t)
	h.editBlock()
	for when, trigger := range map[string]string{"after planning": ".lock", "during validation": " -c -W ", "during the port check": "/proc/net/tcp"} {
		edited := h.read() + "# " + when + "\n"
		b := h.through(&localMachine{before: func(_, argument string) error {
			if strings.Contains(argument, trigger) {
				h.write(edited)
			}
			return nil
		}})
		expectError[*ChangedError](t, b.Apply(t.Context(), h.plan(realHosts(1))), h.spec.ConfigPath)
		h.expectState(2, Ready)
		if h.read() != edited {
			t.Errorf("an edit %s was lost", when)
		}
	}
}

func TestApplyRestoresFileAfterFailedReload(t *testing.T) {
	for name, c := range map[string]struct {
		stopped bool
		// interrupted returns the file after an interrupted run.
		interrupted func(before, planned string) string
	}{
		"running":                     {},
		"stopped":                     {stopped: true},
		"interrupted":                 {interrupted: func(_, planned string) string { return planned }},
		"interrupted and then edited": {interrupted: func(before, _ string) string { return "# theirs\n" + before }},
	} {
		t.Run(name, func(t *testing.T) {
			h := newRunning(t)
			planned, pid := h.read(), h.pid()
			h.editBlock()
			before := h.read()
			if c.stopped {
				h.stop()
			}
			if c.interrupted != nil {
				h.must(h.Unconfirm(t.Context()))
				h.write(c.interrupted(before, planned))
			}
			found := h.read()
			h.rewrite = func(file string) string {
				if file != before {
					return "broken\n"
				}
				return fastChecks(file)
			}
			b := h.through(h.machine)
			b.options.ReloadTimeout = time.Second
			failed := expectError[*ReloadError](t, b.Apply(t.Context(), h.plan(realHosts(1, 2))), "the old file was restored")
			if _, err := os.Stat(unconfirmedPath(h.spec.ConfigPath)); err == nil || h.read() != before {
				t.Error("the old file wasn't moved back")
			}
			kept, _ := os.ReadFile(failed.Kept)
			if found != before && (string(kept) != found || !strings.Contains(failed.Error(), "was saved as "+failed.Kept)) {
				t.Errorf("%v, saved:\n%s", failed, kept)
			}
			if c.stopped {
				<-h.exited
			} else {
				h.await(func(r *Runtime) bool { return r.PID != pid })
				h.must(h.WaitUp(t.Context(), realHosts(1, 2), 20*time.Second))
			}
			h.rewrite = fastChecks
			h.apply(realHosts(1, 2))
		})
	}
}

// await waits until the running process meets a condition.
func (h *realHAProxy) await(condition func(*Runtime) bool) {
	h.t.Helper()
	h.must(h.poll(h.t.Context(), time.Now().Add(20*time.Second), func() (bool, error) {
		runtime, err := h.runtime(h.t.Context())
		return err == nil && condition(runtime), nil
	}))
}

// A file that the block refers to has changed. HAProxy has to read it, even if this run is killed.
func TestPlanReloadsAfterUnconfirm(t *testing.T) {
	h := newRunning(t)
	pid := h.pid()
	h.must(h.Unconfirm(t.Context()))
	h.must(h.Unconfirm(t.Context()))
	planned := kinds(h.plan(realHosts(1, 2)))
	if h.apply(realHosts(1, 2)); planned != "reload," || h.pid() == pid {
		t.Errorf("HAProxy wasn't reloaded exactly once: planned %q", planned)
	}
}

func TestApplyChecksPortsBeforeStart(t *testing.T) {
	h := newRunning(t)
	h.stop()
	before := h.read()
	address := fmt.Sprintf("127.0.0.1:%d", h.spec.Ports.KubeAPI)
	other, err := net.Listen("tcp", address)
	h.must(err)
	defer other.Close()
	taken := expectError[*PortTakenError](t, h.Apply(t.Context(), h.plan(realHosts(1, 2))), "")
	if cur := h.current(); !slices.Equal(taken.Ports, []int{h.spec.Ports.KubeAPI}) || h.read() != before || cur.Running || cur.Loaded() {
		t.Errorf("%v: %+v", taken, cur)
	}
}

// Nothing listens on cp4's address.
func TestApplyWithUnhealthyServer(t *testing.T) {
	h := newRunning(t)
	h.options.CheckTimeout = 2 * time.Second
	err := h.Apply(t.Context(), h.plan(realHosts(4, 3)))
	expectError[*NotCheckedError](t, err, "cp4 (127.0.1.4) fails its health check")
	h.expectState(3, Ready)
	h.expectState(4, Drain)
	var got string
	h.await(func(r *Runtime) bool { // HAProxy omits the cause while the next check runs.
		got = strings.Join(NotUp(h.spec.BackendNames(), r.Servers, append(realHosts(1, 3, 4), host(5, false))), "\n")
		return strings.Contains(got, "cp4 (127.0.1.4) is DOWN in kubeAPI_open (L4CON: Connection refused")
	})
	if !strings.Contains(got, "cp1 (127.0.1.1) isn't in konnectivity_backend") || strings.Count(got, "\n") != 7 {
		t.Errorf("not up:\n%s", got)
	}

	h.options.CheckTimeout = 100 * time.Millisecond
	err = h.Apply(t.Context(), h.plan(realHosts(4)))
	expectError[*LastServerError](t, err, "fails its health check")
	h.expectState(3, Ready)
	for _, line := range []string{"server cp3 127.0.1.3:%d\n", "server cp4 127.0.1.4:%d disabled\n"} {
		if !strings.Contains(h.read(), fmt.Sprintf(line, h.spec.Ports.KubeAPI)) {
			t.Errorf("%q is missing:\n%s", line, h.read())
		}
	}

	h.must(h.SetServerState(t.Context(), realHost(4), Maint))
	expectError[*NotCheckedError](t, h.SetServerState(t.Context(), realHost(4), Ready), "cp4")
	h.expectState(4, Drain)
}

// HAProxy is configured before the control plane starts. If the first controller is replaced before it ever ran, Apply can't wait
// for a healthy server. The new controller also tests IPv6.
func TestApplyDoesNotWaitIfNoServerIsUp(t *testing.T) {
	h := newReal(t)
	h.must(h.Apply(t.Context(), h.plan(realHosts(4))))
	h.await(func(r *Runtime) bool { return !slices.ContainsFunc(r.Servers, ServerState.Up) })
	servers := []BackendServer{{Name: "cp6", Address: addr("fd00:10::6"), Active: true}}
	h.must(h.Apply(t.Context(), h.plan(servers)))
	h.checkServers(servers)
}

// lossyMachine loses a connection to HAProxy after half of its commands, whenever lose returns true.
type lossyMachine struct {
	localMachine
	lose func() bool
}

type lossyConn struct {
	net.Conn
	lose func() bool
}

func (m *lossyMachine) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := m.localMachine.DialContext(ctx, network, address)
	return lossyConn{conn, m.lose}, err
}

func (c lossyConn) Write(request []byte) (int, error) {
	if c.lose() {
		lines := bytes.SplitAfter(request, []byte("\n"))
		request = append(slices.Concat(lines[:len(lines)/2]...), "quit\n"...)
	}
	return c.Conn.Write(request)
}

func TestApplyHandlesLostConnectionsAndRestarts(t *testing.T) {
	for _, restart := range []bool{false, true} {
		for at, count := 1, 1; at <= count; at++ {
			t.Run(fmt.Sprintf("restart %v, connection %d", restart, at), func(t *testing.T) {
				h := newRunning(t)
				count = 0
				b := h.through(&lossyMachine{lose: func() bool {
					if count++; count == at && restart {
						h.restart()
					}
					return count == at
				}})
				b.options.Interval = 100 * time.Millisecond // fewer connections to test
				h.must(b.Apply(t.Context(), h.plan(realHosts(2, 3))))
				h.check(realHosts(2, 3))
			})
		}
	}
}

func TestApplyGivesUpIfHAProxyKeepsRestarting(t *testing.T) {
	h := newRunning(t)
	for _, kind := range []ActionKind{ActCheck, ActWait} {
		h.options.Observe = func(a Action) {
			if a.Kind == kind {
				h.restart()
				h.must(h.awaitRestart(t.Context()))
			}
		}
		expectError[error](t, h.Apply(t.Context(), h.plan(realHosts(2, 3))), "restarted")
	}
}

// If a run is killed before any operation on the host, the next one finishes the work.
func TestApplyRecoversFromInterruption(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(h *realHAProxy)
		step    int // the number of operations between two tries
	}{
		"servers":              {func(h *realHAProxy) { h.apply(realHosts(1, 2)) }, 1},
		"settings and servers": {func(h *realHAProxy) { h.apply(realHosts(1, 2)); h.editBlock() }, 1},
		"more slots":           {func(h *realHAProxy) { h.spec.Spares = 0; h.use(h.spec); h.apply(realHosts(1)) }, 4},
		"start":                {func(h *realHAProxy) { h.apply(realHosts(1, 2)); h.stop() }, 1},
		"first block": {func(h *realHAProxy) {
			socket := filepath.Join(filepath.Dir(h.spec.SocketPath), "theirs")
			h.write("global\n    stats socket " + socket + "\n")
			h.restart()
			h.must(NewBalancer(h.machine, h, Spec{SocketPath: socket}, h.options).awaitRestart(h.t.Context()))
		}, 1},
	} {
		for at, count := 1, 1; at-c.step <= count; at += c.step {
			t.Run(fmt.Sprintf("%s, operation %d", name, at), func(t *testing.T) {
				h := newReal(t)
				h.rewrite = fastChecks
				c.prepare(h)
				ctx, kill := context.WithCancel(t.Context())
				defer kill()
				old, loading := h.current().Runtime, false
				h.rewrite = func(file string) string {
					loading = ctx.Err() == nil
					return fastChecks(file)
				}
				count = 0
				b := h.through(&localMachine{before: func(string, string) error {
					if count++; count >= at {
						kill()
					}
					return ctx.Err()
				}})
				b.options.Interval = 100 * time.Millisecond // fewer operations to test
				if err := b.Apply(ctx, h.plan(realHosts(2, 3))); !errors.Is(err, context.Canceled) {
					h.must(err)
				}
				if loading { // a new command takes longer to start than HAProxy takes to load its file
					h.await(func(r *Runtime) bool { return old == nil || r.PID != old.PID })
				}
				h.apply(realHosts(2, 3))
			})
		}
	}
}

func TestRejectedCommandsAreErrors(t *testing.T) {
	h := newRunning(t)
	s := &session{Balancer: h.Balancer, pid: h.pid()}
	lines := []Line{{Backend: KubeAPIBackend, Slot: "nope"}}
	expectError[error](t, s.setState(t.Context(), lines, Drain), "No such server")
	expectError[error](t, s.startChecks(t.Context(), lines), "No such server")
	expectError[error](t, s.setAddress(t.Context(), lines, realHost(1).Address, func(Line) int { return 1 }), "No such server")
}

func TestSetServerState(t *testing.T) {
	h := newRunning(t)
	file := h.read()
	for _, state := range []AdminState{Drain, Maint, Ready, Maint, Drain, Ready, Ready, Drain} {
		h.must(h.SetServerState(t.Context(), realHost(2), state))
		h.expectState(2, state)
		if settled, err := h.Settled(t.Context(), realHost(2), time.Hour); err != nil || settled == (state == Ready) {
			t.Errorf("%s and never used: settled %v, %v", state, settled, err)
		}
	}
	if h.read() != file {
		t.Error("the file was changed")
	}
	expectError[*LastServerError](t, h.SetServerState(t.Context(), realHost(1), Maint), "cp1 (127.0.1.1)")
	missing := realHost(9)
	h.must(h.SetServerState(t.Context(), missing, Maint))
	h.must(h.ShutdownSessions(t.Context(), missing))
	expectError[error](t, h.SetServerState(t.Context(), missing, Ready), "no server with this address")
}

func TestApplyKeepsSymbolicLinkAndUserSettings(t *testing.T) {
	h := newReal(t)
	const user = "# mine\nglobal\n    maxconn 100\n"
	h.must(os.Symlink("target", h.spec.ConfigPath))
	h.write(user)
	if diff := h.plan(realHosts(1)).Diff(); !strings.Contains(diff, "+frontend kubeAPI\n") {
		t.Errorf("the diff:\n%s", diff)
	}
	h.apply(realHosts(1))
	if _, err := os.Readlink(h.spec.ConfigPath); err != nil || !strings.HasPrefix(h.read(), user) {
		t.Errorf("%v:\n%s", err, h.read())
	}
}

// An SSH user other than root can't connect to the socket directly, but commands run as root.
func TestRuntimeSocketFallsBackToSocat(t *testing.T) {
	h := newRunning(t)
	dials := 0
	h.Balancer = h.through(&localMachine{before: func(operation, _ string) error {
		if operation != "dial" {
			return nil
		}
		dials++
		return errors.New("ssh: rejected: connect failed (open failed)")
	}})
	if h.apply(realHosts(2, 3)); dials != 1 {
		t.Errorf("tried to connect %d times", dials)
	}
	h.must(os.Remove(h.spec.SocketPath))
	if cur := h.current(); !cur.Running || cur.Runtime != nil || cur.Loaded() {
		t.Errorf("without a socket: %+v", cur)
	}
}

// The syncer reads the status before each change, so commands would delay the change.
func TestStatusRunsNoCommands(t *testing.T) {
	b := newRunning(t).through(&localMachine{before: func(operation, command string) error {
		if operation == "output" {
			t.Errorf("ran %s", command)
		}
		return nil
	}})
	if status, err := b.Status(t.Context()); err != nil || !status.Loaded() {
		t.Errorf("%+v, %v", status, err)
	}
}
