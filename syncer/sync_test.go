package syncer

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/lbhelper/wire"
)

// fakeHAProxy simulates a helper whose HAProxy makes all changes immediately.
type fakeHAProxy struct {
	mu     sync.Mutex
	states map[int]string
	pid    int
	// fail is the answer to apply, and unreachable the error when connecting, if they aren't nil.
	fail, unreachable error
	// hang blocks a request for the state until it times out.
	hang bool
	// ended is the number of the last connection that has ended.
	ended           int
	networks        []netip.Prefix // allowed by its policy; nil if it allows all
	reads, applies  int
	opened, closed  int
	changes         []time.Time
	lastConnections []time.Time
}

func (f *fakeHAProxy) open(context.Context, LoadBalancer) (helper, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lastConnections = append(f.lastConnections, time.Now())
	if f.unreachable != nil {
		return nil, f.unreachable
	}
	f.opened++
	return &fakeConnection{f, f.opened}, nil
}

type fakeConnection struct {
	*fakeHAProxy
	number int
}

func (s *fakeConnection) State(ctx context.Context) (*wire.Report, error) {
	s.mu.Lock()
	hang := s.hang
	s.reads++
	defer s.mu.Unlock()
	if hang {
		s.mu.Unlock()
		<-ctx.Done()
		s.mu.Lock()
		return nil, ctx.Err()
	}
	if s.unreachable != nil {
		return nil, s.unreachable
	}
	if s.number <= s.ended {
		return nil, io.EOF
	}
	return s.report(), nil
}

func (s *fakeConnection) report() *wire.Report {
	report := haproxyWith(s.states)
	report.Process.PID = s.pid
	if s.networks != nil {
		report.Networks = s.networks
	}
	return report
}

func (s *fakeConnection) Apply(_ context.Context, servers []wire.BackendServer) (*wire.Response, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.applies++
	if s.fail != nil {
		return nil, s.fail
	}
	states := map[int]string{}
	for _, server := range servers {
		n := int(server.Address.As4()[3])
		states[n] = map[bool]string{true: "up", false: "maint"}[server.Active]
	}
	applied := &wire.Response{}
	for n, state := range states {
		if s.states[n] != state {
			applied.Actions = append(applied.Actions, member(n).Name+" "+state)
		}
	}
	for n := range s.states {
		if states[n] == "" {
			applied.Actions = append(applied.Actions, member(n).Name+" gone")
		}
	}
	if len(applied.Actions) > 0 {
		s.changes = append(s.changes, time.Now())
	}
	s.states = states
	applied.Report = s.report()
	return applied, nil
}

func (s *fakeConnection) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed++
	return nil
}

// count returns a counter's value.
func (f *fakeHAProxy) count(n *int) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return *n
}

func (f *fakeHAProxy) firstChange() time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.changes[0]
}

// attempts returns how often the syncer tried to connect.
func (f *fakeHAProxy) attempts() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.lastConnections)
}

func (f *fakeHAProxy) change(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

// world is a sync loop with fake load balancers.
type world struct {
	*loop
	mu       sync.Mutex
	members  []Controller
	unknown  bool
	holder   string
	notReady map[netip.Addr]bool
	haproxy  map[string]*fakeHAProxy
	outcomes map[string][]outcome
}

func newWorld(t *testing.T, numbers []int, haproxies ...*fakeHAProxy) *world {
	t.Helper()
	w := &world{members: members(numbers...), haproxy: map[string]*fakeHAProxy{}, outcomes: map[string][]outcome{}, notReady: map[netip.Addr]bool{}}
	o := Options{Resync: 10 * time.Second, Debounce: 20 * time.Millisecond}
	for i, f := range haproxies {
		lb := LoadBalancer{User: "root", Address: "lb" + string('1'+rune(i)) + ":22"}
		o.LoadBalancers = append(o.LoadBalancers, lb)
		w.haproxy[lb.key()] = f
	}
	w.loop = &loop{
		options: o, metrics: newMetrics(), liveness: &liveness{}, log: slog.New(slog.DiscardHandler),
		open: func(ctx context.Context, lb LoadBalancer) (helper, error) { return w.haproxy[lb.key()].open(ctx, lb) },
		controllers: func() ([]Controller, bool) {
			w.mu.Lock()
			defer w.mu.Unlock()
			return w.members, !w.unknown
		},
		held: func() string {
			w.mu.Lock()
			defer w.mu.Unlock()
			return w.holder
		},
		check: func(_ context.Context, address netip.Addr) error {
			w.mu.Lock()
			defer w.mu.Unlock()
			if w.notReady[address] {
				return errors.New("not ready")
			}
			return nil
		},
		publish: func(_ context.Context, lb LoadBalancer, _ []Controller, o outcome) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.outcomes[lb.key()] = append(w.outcomes[lb.key()], o)
		},
	}
	ctx, cancel := context.WithCancel(t.Context())
	w.start()
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.run(ctx)
	}()
	t.Cleanup(func() {
		cancel()
		<-done
	})
	return w
}

func (w *world) set(change func()) {
	w.mu.Lock()
	change()
	w.mu.Unlock()
	w.wake()
}

// last returns the result of the first load balancer's last sync.
func (w *world) last(t *testing.T) outcome {
	t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	outcomes := w.outcomes["lb1_22"]
	if len(outcomes) == 0 {
		t.Fatal("no sync ended")
	}
	return outcomes[len(outcomes)-1]
}

// in runs a test with a fake clock, which advances whenever all goroutines wait.
func in(t *testing.T, f func(t *testing.T)) { t.Helper(); synctest.Test(t, f) }

func up(f *fakeHAProxy) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	var text []string
	for n := range 10 {
		if state, ok := f.states[n]; ok {
			text = append(text, member(n).Name+" "+state)
		}
	}
	return strings.Join(text, ", ")
}

func expect(t *testing.T, f *fakeHAProxy, want string) {
	t.Helper()
	if got := up(f); got != want {
		t.Errorf("HAProxy has %s, want %s", got, want)
	}
}

func TestLoopFollowsControlPlane(t *testing.T) {
	in(t, func(t *testing.T) {
		f := &fakeHAProxy{states: map[int]string{1: "up"}, pid: 1}
		w := newWorld(t, []int{1}, f)
		time.Sleep(5 * time.Second)
		expect(t, f, "cp1 up")
		start := time.Now()
		w.set(func() { w.members = members(1, 2) })
		time.Sleep(time.Second)
		expect(t, f, "cp1 up, cp2 up")
		if took := f.firstChange().Sub(start); took > 50*time.Millisecond {
			t.Errorf("the change took %v", took)
		}
		w.set(func() { w.members = []Controller{leavingMember(1), member(2)} })
		time.Sleep(time.Second)
		expect(t, f, "cp1 maint, cp2 up")
		w.set(func() { w.members = members(2) })
		time.Sleep(time.Second)
		expect(t, f, "cp2 up")
		if f.count(&f.opened) != 1 {
			t.Errorf("%d connections were opened", f.count(&f.opened))
		}
	})
}

func TestLoopCollectsEventsAndResyncs(t *testing.T) {
	in(t, func(t *testing.T) {
		f := &fakeHAProxy{states: map[int]string{1: "up"}}
		w := newWorld(t, []int{1}, f)
		time.Sleep(time.Second)
		before := f.count(&f.reads)
		for range 1000 {
			w.wake()
		}
		time.Sleep(time.Second)
		if reads := f.count(&f.reads) - before; reads != 1 {
			t.Errorf("1000 simultaneous events caused %d reads", reads)
		}
		// HAProxy changes without an event.
		f.change(func() { f.states = map[int]string{1: "up", 9: "down"} })
		time.Sleep(11 * time.Second)
		expect(t, f, "cp1 up")
		before = f.count(&f.reads)
		time.Sleep(time.Minute)
		if reads := f.count(&f.reads) - before; reads < 5 || reads > 7 {
			t.Errorf("%d reads in a minute", reads)
		}
		if o := w.last(t); o.result != success {
			t.Errorf("%+v", o)
		}
	})
}

func TestLoopSkipsControllerOutsidePolicy(t *testing.T) {
	in(t, func(t *testing.T) {
		allowed := netip.PrefixFrom(member(1).Address, 32)
		f := &fakeHAProxy{states: map[int]string{1: "up", 2: "up"}, networks: []netip.Prefix{allowed}}
		w := newWorld(t, []int{1, 2}, f)
		w.set(func() { w.members = append([]Controller{leavingMember(2)}, members(1, 3)...) })
		time.Sleep(time.Second)
		expect(t, f, "cp1 up, cp2 maint")
		o := w.last(t)
		if o.result != success || len(o.waiting) != 1 || !strings.Contains(o.message(), "spec.syncer.networks") {
			t.Errorf("%+v, %s", o, o.message())
		}
		before := f.count(&f.reads)
		time.Sleep(time.Minute)
		if reads := f.count(&f.reads) - before; reads > 7 {
			t.Errorf("%d reads in a minute, although waiting doesn't help", reads)
		}
		w.set(func() { w.members = members(1, 2) })
		time.Sleep(time.Second)
		expect(t, f, "cp1 up, cp2 up") // the policy doesn't matter, because HAProxy already has the server
	})
}

func TestLoopWaitsForReadyAPIServer(t *testing.T) {
	in(t, func(t *testing.T) {
		f := &fakeHAProxy{states: map[int]string{1: "up"}}
		w := newWorld(t, []int{1}, f)
		w.set(func() { w.members, w.notReady[member(2).Address] = members(1, 2), true })
		time.Sleep(3 * time.Second)
		expect(t, f, "cp1 up")
		if o := w.last(t); len(o.waiting) != 1 || o.result != success || !strings.HasPrefix(o.message(), "cp2 receives no traffic yet") {
			t.Errorf("%+v", o)
		}
		// There's no event when it becomes ready.
		w.mu.Lock()
		delete(w.notReady, member(2).Address)
		w.mu.Unlock()
		time.Sleep(1100 * time.Millisecond)
		expect(t, f, "cp1 up, cp2 up")
		// From then on, only HAProxy's own health check matters.
		w.set(func() { w.notReady[member(2).Address] = true })
		time.Sleep(time.Minute)
		expect(t, f, "cp1 up, cp2 up")
	})
}

func TestLoopPausesDuringCommand(t *testing.T) {
	in(t, func(t *testing.T) {
		f := &fakeHAProxy{states: map[int]string{1: "up", 2: "drain"}}
		w := newWorld(t, []int{1, 2}, f)
		w.set(func() { w.holder = "anna@laptop" })
		f.change(func() { f.states = map[int]string{1: "up", 2: "drain"} })
		applies := f.count(&f.applies)
		time.Sleep(time.Minute)
		expect(t, f, "cp1 up, cp2 drain")
		if o := w.last(t); o.result != postponed || f.count(&f.applies) > applies+1 {
			t.Errorf("%+v, %d times", o, f.count(&f.applies))
		}
		w.set(func() { w.holder = "" })
		time.Sleep(time.Second)
		expect(t, f, "cp1 up, cp2 up")
	})
}

func TestLoopRefusesUnsafeChanges(t *testing.T) {
	in(t, func(t *testing.T) {
		f := &fakeHAProxy{states: map[int]string{1: "up", 2: "up", 3: "up"}}
		w := newWorld(t, []int{1, 2, 3}, f)
		time.Sleep(time.Second)
		for _, wrong := range [][]Controller{nil, members(1), {leavingMember(1), leavingMember(2), leavingMember(3)}, members(4)} {
			w.set(func() { w.members = wrong })
			time.Sleep(time.Minute)
			expect(t, f, "cp1 up, cp2 up, cp3 up")
			if o := w.last(t); o.result != refused {
				t.Errorf("%+v: %+v", wrong, o)
			}
		}
		w.set(func() { w.unknown = true })
		time.Sleep(time.Minute)
		expect(t, f, "cp1 up, cp2 up, cp3 up")
		w.set(func() { w.unknown, w.members = false, members(1, 2) })
		time.Sleep(2 * time.Second)
		expect(t, f, "cp1 up, cp2 up")
	})
}

func TestUnreachableLoadBalancerDelaysNoOther(t *testing.T) {
	in(t, func(t *testing.T) {
		refusing := &fakeHAProxy{unreachable: errors.New("connection refused")}
		hanging := &fakeHAProxy{hang: true}
		healthy := &fakeHAProxy{states: map[int]string{1: "up"}}
		w := newWorld(t, []int{1}, refusing, hanging, healthy)
		time.Sleep(5 * time.Minute)
		start := time.Now()
		w.set(func() { w.members = members(1, 2) })
		time.Sleep(time.Second)
		expect(t, healthy, "cp1 up, cp2 up")
		if took := healthy.firstChange().Sub(start); took > 50*time.Millisecond {
			t.Errorf("the change took %v", took)
		}
		// One every 10 s for 5 minutes, and several at the beginning.
		if n := refusing.attempts(); n < 30 || n > 45 {
			t.Errorf("%d attempts to reach the load balancer that's down", n)
		}
		refusing.change(func() { refusing.unreachable, refusing.states = nil, map[int]string{1: "up"} })
		time.Sleep(11 * time.Second)
		expect(t, refusing, "cp1 up, cp2 up")
	})
}

func TestLoopReconnects(t *testing.T) {
	in(t, func(t *testing.T) {
		f := &fakeHAProxy{states: map[int]string{1: "up"}, pid: 1}
		w := newWorld(t, []int{1}, f)
		time.Sleep(time.Second)
		f.change(func() { f.unreachable = errors.New("broken pipe") })
		w.wake()
		time.Sleep(time.Second)
		if f.count(&f.closed) != 1 {
			t.Errorf("%d connections were closed", f.count(&f.closed))
		}
		f.change(func() { f.unreachable, f.pid = nil, 2 })
		time.Sleep(10 * time.Second)
		if o := w.last(t); o.result != success || f.count(&f.opened) != 2 {
			t.Errorf("%+v after %d connections", o, f.count(&f.opened))
		}
	})
}

func TestLoopReconnectsImmediately(t *testing.T) {
	in(t, func(t *testing.T) {
		f := &fakeHAProxy{states: map[int]string{1: "up"}, pid: 1}
		w := newWorld(t, []int{1}, f)
		time.Sleep(time.Second)
		f.change(func() { f.ended = 1 })
		w.wake()
		time.Sleep(time.Second)
		if o := w.last(t); o.result != success || f.count(&f.opened) != 2 || f.count(&f.closed) != 1 {
			t.Errorf("%+v, %d connections opened, %d closed", o, f.count(&f.opened), f.count(&f.closed))
		}
		// If the new connection also ends immediately, that's an error.
		f.change(func() { f.ended = 3 })
		w.wake()
		time.Sleep(50 * time.Millisecond)
		if o := w.last(t); o.result != failed || f.count(&f.opened) != 3 {
			t.Errorf("%+v, %d connections opened", o, f.count(&f.opened))
		}
	})
}

func TestLoopClassifiesHelperErrors(t *testing.T) {
	for kind, c := range map[wire.Kind]struct {
		want   result
		within time.Duration
	}{
		wire.Refused:   {refused, 200 * time.Millisecond},
		wire.Busy:      {busy, time.Second},
		wire.Stopped:   {stopped, 11 * time.Second},
		wire.Unchecked: {unchecked, 200 * time.Millisecond},
		wire.Failed:    {failed, 200 * time.Millisecond},
	} {
		in(t, func(t *testing.T) {
			f := &fakeHAProxy{states: map[int]string{1: "up"}, fail: &wire.Error{Kind: kind, Message: "why"}}
			w := newWorld(t, []int{1}, f)
			time.Sleep(10 * time.Millisecond)
			if o := w.last(t); o.result != c.want || o.err == nil || f.count(&f.closed) != 0 {
				t.Errorf("%s: %+v, %d connections closed", kind, o, f.count(&f.closed))
			}
			reads := f.count(&f.reads)
			time.Sleep(c.within)
			if f.count(&f.reads) == reads {
				t.Errorf("%s: not tried again within %v", kind, c.within)
			}
		})
	}
}

func TestSyncUsesControllersThatChangedWhileItConnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeHAProxy{states: map[int]string{1: "up", 2: "up"}}
		w := newWorld(t, []int{1, 2}, f)
		synctest.Wait()
		f.change(func() { f.hang = true })
		w.wake()
		time.Sleep(time.Second)
		f.change(func() { f.hang, f.states[3] = false, "up" }) // ha join adds a controller
		w.mu.Lock()
		w.members = members(1, 2, 3)
		w.mu.Unlock()
		time.Sleep(stateTimeout)
		f.change(func() {
			if len(f.changes) > 0 {
				t.Errorf("the new controller was removed: %v", f.states)
			}
		})
	})
}
