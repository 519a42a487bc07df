package syncer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"k8s.io/client-go/util/workqueue"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/lbhelper/wire"
)

// result is the result of a sync.
type result string

const (
	success   result = kube.SyncerSuccess
	postponed result = kube.SyncerPostponed // a kubectl command is changing the control plane
	refused   result = "refused"            // the change isn't safe
	unchecked result = kube.SyncerUnchecked // a server fails its health check
	stopped   result = "stopped"            // HAProxy isn't running
	busy      result = kube.SyncerBusy      // another process is changing this HAProxy
	failed    result = "error"
)

// outcome is the result of a sync with its details.
type outcome struct {
	result result
	err    error
	// report is the state of HAProxy at the end, or nil if it's unknown.
	report *wire.Report
	// waiting are controllers that don't receive traffic yet, and waitReason says why. mayRecover says that at least
	// one of them may become ready by itself.
	waiting    []Controller
	waitReason error
	mayRecover bool
	actions    []string
}

const (
	syncTimeout = 90 * time.Second
	// stateTimeout limits a request for the state. If HAProxy hangs, the helper reports that after 10 s.
	stateTimeout = 15 * time.Second
	// shortDelay is the delay before checking again for a problem that will probably disappear by itself.
	shortDelay = time.Second
	// After a failure, the delay starts at firstRetry and doubles each time, up to Options.Resync.
	firstRetry = 100 * time.Millisecond
)

// helper is a connection to a load balancer's helper.
type helper interface {
	State(ctx context.Context) (*wire.Report, error)
	Apply(ctx context.Context, servers []wire.BackendServer) (*wire.Response, error)
	Close() error
}

// opener connects to a load balancer's helper.
type opener func(context.Context, LoadBalancer) (helper, error)

// balancer is one load balancer.
type balancer struct {
	LoadBalancer
	helper  helper // nil if there's no connection
	process *wire.Process
	// vanished says when servers were removed because their EtcdMember had disappeared.
	vanished map[netip.Addr]time.Time
}

// removalWindow is how long a vanished server counts towards the limit for removals.
const removalWindow = time.Minute

// recentlyVanished lists the servers that vanished recently and haven't come back.
func (b *balancer) recentlyVanished(controllers []Controller, now time.Time) []netip.Addr {
	maps.DeleteFunc(b.vanished, func(address netip.Addr, when time.Time) bool {
		return now.Sub(when) >= removalWindow || hasController(controllers, address)
	})
	return slices.Collect(maps.Keys(b.vanished))
}

func (b *balancer) record(vanished []netip.Addr, now time.Time) {
	if b.vanished == nil {
		b.vanished = map[netip.Addr]time.Time{}
	}
	for _, address := range vanished {
		b.vanished[address] = now
	}
}

// loop keeps the load balancers up to date. They share a queue, and there's a worker for each one, so that an
// unreachable load balancer doesn't delay the others.
type loop struct {
	options     Options
	balancers   map[string]*balancer
	queue       workqueue.TypedRateLimitingInterface[string]
	open        opener
	controllers func() ([]Controller, bool)
	held        func() string
	check       func(context.Context, netip.Addr) error
	metrics     *metrics
	liveness    *liveness
	// publish is called after each sync.
	publish func(context.Context, LoadBalancer, []Controller, outcome)
	log     *slog.Logger
}

// start creates the queue and adds every load balancer, so that no earlier event is missed.
func (l *loop) start() {
	l.queue = workqueue.NewTypedRateLimitingQueue(
		workqueue.NewTypedItemExponentialFailureRateLimiter[string](firstRetry, l.options.Resync))
	l.balancers = map[string]*balancer{}
	for _, lb := range l.options.LoadBalancers {
		l.balancers[lb.key()] = &balancer{LoadBalancer: lb}
		l.queue.Add(lb.key())
	}
}

// wake schedules a sync of every load balancer, after a short delay that collects simultaneous events.
func (l *loop) wake() {
	for _, lb := range l.options.LoadBalancers {
		l.queue.AddAfter(lb.key(), l.options.Debounce)
	}
}

// run syncs load balancers until ctx ends, and then closes the connections.
func (l *loop) run(ctx context.Context) {
	stop := context.AfterFunc(ctx, l.queue.ShutDown)
	defer stop()
	var workers sync.WaitGroup
	for range l.balancers {
		workers.Go(func() {
			for l.next(ctx) {
			}
		})
	}
	workers.Wait()
	for _, b := range l.balancers {
		b.drop()
	}
}

// next syncs the next load balancer in the queue. It returns false after the queue was shut down.
func (l *loop) next(ctx context.Context) bool {
	key, shutdown := l.queue.Get()
	if shutdown {
		return false
	}
	defer l.queue.Done(key)
	b := l.balancers[key]
	start := time.Now()
	controllers, known := l.controllers()
	if !known {
		l.queue.AddAfter(key, shortDelay)
		return true
	}
	end := l.liveness.begin(b.Address, start)
	var o outcome
	if report, err := l.readState(ctx, b); err != nil {
		o = b.outcomeOf(err, nil)
	} else {
		if latest, known := l.controllers(); known { // they can change while the load balancer responds
			controllers = latest
		}
		o = l.syncOnce(ctx, b, report, controllers)
	}
	end()
	if ctx.Err() != nil {
		return true // interrupted; the next leader finishes the work
	}
	l.metrics.setControllers(controllers)
	l.metrics.synced(b.Address, o, time.Since(start), time.Now())
	l.metrics.observe(b.Address, o.report)
	l.publish(ctx, b.LoadBalancer, controllers, o)
	l.reschedule(key, o)
	return true
}

// reschedule schedules the next sync of a load balancer.
func (l *loop) reschedule(key string, o outcome) {
	// A refused change may be safe a moment later. For example, HAProxy reports all servers as up just after it has
	// started.
	if o.result == failed || o.result == unchecked || o.result == refused {
		l.queue.AddRateLimited(key)
		return
	}
	l.queue.Forget(key)
	wait := l.options.Resync
	if o.result == busy || o.mayRecover {
		wait = min(shortDelay, wait)
	}
	// Vary the delay, so that syncs of many load balancers don't all happen at the same time.
	l.queue.AddAfter(key, wait-time.Duration(rand.Int64N(int64(wait/10)+1)))
}

// syncOnce updates one HAProxy, which has reported its state. This is the whole algorithm.
func (l *loop) syncOnce(ctx context.Context, b *balancer, report *wire.Report, controllers []Controller) outcome {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	o := outcome{report: report}

	// Find new controllers that the policy allows and whose API server is ready.
	newcomers, outsiders := allowed(candidates(controllers, report), report)
	answers := checkAll(ctx, l.check, newcomers)
	for _, address := range outsiders {
		answers[address] = errOutside
	}
	want := decide(controllers, report, func(address netip.Addr) bool {
		err, checked := answers[address]
		return checked && err == nil
	})
	o.waiting, o.waitReason = want.waiting, waitingError(want.waiting, answers)
	o.mayRecover = slices.ContainsFunc(newcomers, func(address netip.Addr) bool { return answers[address] != nil })

	// Check that the change is safe, and that no command is changing the control plane.
	recent := b.recentlyVanished(controllers, time.Now())
	if err := checkRemovals(controllers, want, report, recent); err != nil {
		return b.outcomeOf(err, report)
	}
	if holder := l.held(); holder != "" {
		o.result, o.err = postponed, fmt.Errorf("another command is changing the control plane: %s", holder)
		return o
	}

	// The helper reads HAProxy's state again, checks its host's policy, and does nothing if HAProxy is up to date.
	b.record(want.vanished, time.Now())
	applied, err := b.helper.Apply(ctx, want.servers)
	if err != nil {
		refusal := b.outcomeOf(err, report)
		refusal.waiting, refusal.waitReason = o.waiting, o.waitReason
		return refusal
	}
	o.result, o.report, o.actions = success, applied.Report, applied.Actions
	b.process = applied.Report.Process
	return o
}

// message returns the error or the reason why controllers are waiting. It's empty if everything is fine.
func (o outcome) message() string {
	switch {
	case o.err != nil:
		return stableText(o.err)
	case o.waitReason != nil:
		return o.waitReason.Error()
	}
	return ""
}

// readState reads the state of HAProxy. If there's no connection, it opens one.
func (l *loop) readState(ctx context.Context, b *balancer) (*wire.Report, error) {
	kept := b.helper != nil
	report, err := l.requestState(ctx, b)
	if kept && err != nil && wire.KindOf(err) == "" {
		// The connection may have ended since the last sync. Try again with a new one.
		b.drop()
		report, err = l.requestState(ctx, b)
	}
	if err != nil {
		return nil, err
	}
	if p := report.Process; p != nil {
		if b.process != nil && b.process.PID != p.PID {
			l.metrics.restarts.WithLabelValues(b.Address).Inc()
			l.log.Info("HAProxy was restarted or reloaded", "loadBalancer", b.Address)
		}
		b.process = p
	}
	return report, nil
}

func (l *loop) requestState(ctx context.Context, b *balancer) (*wire.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, stateTimeout)
	defer cancel()
	if b.helper == nil {
		helper, err := l.open(ctx, b.LoadBalancer)
		if err != nil {
			return nil, err
		}
		b.helper = helper
	}
	return b.helper.State(ctx)
}

// outcomeOf classifies an error. If it isn't from the helper, it closes the connection.
func (b *balancer) outcomeOf(err error, report *wire.Report) outcome {
	o := outcome{result: failed, err: err, report: report}
	var guarded *RefusedError
	switch kind := wire.KindOf(err); {
	case errors.As(err, &guarded), kind == wire.Refused:
		o.result = refused
	case kind == wire.Unchecked:
		o.result = unchecked
	case kind == wire.Stopped:
		o.result = stopped
	case kind == wire.Busy:
		o.result = busy
	case kind == "":
		b.drop()
	}
	return o
}

func (b *balancer) drop() {
	if b.helper != nil {
		_ = b.helper.Close() // it's no longer needed
		b.helper = nil
	}
}
