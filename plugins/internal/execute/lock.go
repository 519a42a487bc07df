package execute

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// locks keep other commands and the syncer from changing the control plane. Other commands respect a lock file on the
// controllers, which also works without a running control plane, and a Lease in a running cluster. The syncer respects
// the Lease, and a lock file on each load balancer.
type locks struct {
	release                       []func()
	controllers, lease, balancers bool  // are held
	lost                          error // why a stage's context has ended early
	syncerWaits                   bool  // the cluster has a syncer, which resumes once the locks are released

	// stop cancels the stages' context if the Lease is lost. When reconnect releases the Lease on purpose, the context
	// stays valid.
	stop context.CancelCauseFunc
}

// Lock implements loop.Cluster.
func (e *Executor) Lock(ctx context.Context, stage plan.Stage) (context.Context, error) {
	if !e.locks.lease {
		ctx, e.locks.stop = context.WithCancelCause(ctx)
	}
	return ctx, e.lock(ctx, !stage.Scope.WithoutAPI)
}

func (e *Executor) lock(ctx context.Context, withLease bool) error {
	l := &e.locks
	if err := e.lockControllers(ctx); err != nil {
		return err
	}
	if !l.lease && withLease {
		locked, release, err := e.lockLease(ctx)
		if err != nil {
			return err
		}
		stop := l.stop
		unwatch := context.AfterFunc(locked, func() { stop(context.Cause(locked)) })
		l.release = append(l.release, release, func() { unwatch() })
		l.lease = locked != ctx // without a running control plane, there's no Lease yet
	}
	if !l.balancers {
		release, err := e.lockBalancers(ctx)
		if err != nil {
			return err
		}
		l.release, l.balancers = append(l.release, release), true
	}
	return nil
}

// lockControllers locks the controllers. It also returns an error if the cluster file has changed since this command
// read it.
func (e *Executor) lockControllers(ctx context.Context) error {
	if e.locks.controllers {
		return nil
	}
	release, err := e.observer.Controllers.Lock(ctx)
	if err != nil {
		return err
	}
	e.locks.release, e.locks.controllers = append(e.locks.release, release), true
	return e.options.CheckFileUnchanged()
}

// reconnect replaces all connections after hosts have rebooted, and waits until the API works. The locks end with the
// connections, so it takes them again. Another command may have run in between.
func (e *Executor) reconnect(ctx context.Context) error {
	wasLocked := e.locks.controllers
	attempt := func(limited context.Context) error {
		e.Unlock()
		if err := e.observer.Reconnect(ctx, limited); err != nil {
			return err
		}
		e.useAll()
		if err := e.checkObserved(); err != nil || !wasLocked {
			return err
		}
		if err := e.lock(ctx, true); err != nil { // after a bastion's crash, our own locks have to expire first
			return err
		}
		if err := e.observer.Observe(ctx); err != nil {
			return err
		}
		e.useAll()
		return e.checkObserved()
	}
	return e.cp.AwaitEvery(ctx, time.Second, "the control plane responds", func(limited context.Context) error {
		if err := attempt(limited); err != nil {
			return errors.New(err.Error()) // even a lost connection is worth another attempt
		}
		return nil
	})
}

// Unlock implements loop.Cluster.
func (e *Executor) Unlock() {
	for _, release := range slices.Backward(e.locks.release) {
		release()
	}
	e.locks.release, e.locks.controllers, e.locks.lease, e.locks.balancers = nil, false, false, false
}

// hide removes the command's own locks from a state.
func (l *locks) hide(s *health.Snapshot) {
	for i := range s.Controllers {
		if l.controllers {
			s.Controllers[i].LockedBy = ""
		}
	}
	if l.lease {
		s.Objects.Held = nil
	}
}

// ReleaseLeftoverLease is for commands that have nothing to do. If an earlier run was killed after its last change, its
// Lease would block the syncer and other users until it expires.
func (e *Executor) ReleaseLeftoverLease(ctx context.Context) {
	if e.options.DryRun == "client" || e.cp.State.Objects.Interrupted == "" {
		return
	}
	defer e.Unlock()
	if e.lockControllers(ctx) == nil { // with a wrong clock, a running command's Lease looks expired, too
		e.releaseLeftoverLease(ctx)
	}
}

// releaseLeftoverLease releases the Lease of an interrupted command. While that Lease exists, ha status asks the user
// to finish the command. The controllers have to be locked. Errors are ignored, because they only leave that warning in
// ha status.
func (e *Executor) releaseLeftoverLease(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	if k, err := e.cp.API(ctx); err == nil {
		lease, _ := k.Operation(ctx, cli.Abandoned)
		_ = k.ClearOperation(ctx, func(holder string) bool { return holder == lease.Interrupted })
	}
}

// prepareSyncer prepares the cluster for the syncer, before the locks are released.
func (e *Executor) prepareSyncer(ctx context.Context) {
	if e.locks.syncerWaits = len(e.cp.State.Objects.Syncer) > 0; e.locks.syncerWaits {
		e.awaitObjects(ctx)
	}
}

// checkObserved returns an error if the latest snapshot lacks etcd's members, the objects, or the state of a controller
// that SSH can reach. A host that has just booted can be slow.
func (e *Executor) checkObserved() error {
	s := e.cp.State
	if s.Objects.Unknown != nil {
		return s.Objects.Unknown.Err()
	}
	problems := plan.CheckSeed(s)
	for _, m := range e.cp.Controllers() {
		if failure := e.cp.Observed(m).SSH; failure != nil {
			problems = append(problems, failure.Err())
		}
	}
	return errors.Join(problems...)
}

// lockLease locks the Lease of a running cluster. The returned context ends if the Lease is lost. If the control plane
// isn't running, it's ctx itself.
func (e *Executor) lockLease(ctx context.Context) (locked context.Context, release func(), err error) {
	k, err := e.cp.API(ctx)
	if errors.Is(err, controlplane.ErrNotRunning) {
		return ctx, func() {}, nil
	}
	if err != nil {
		return nil, nil, err
	}
	holder := cli.Holder(e.command)
	// Before reconnect, this process may have had no connection to release the Lease.
	locked, release, err = k.LockOperation(ctx, holder, func(other string) bool {
		return other == holder || cli.Abandoned(other)
	})
	var held *kube.OperationHeldError
	if errors.As(err, &held) || errors.Is(err, kube.ErrAlarm) {
		err = cli.Refuse("%w", err)
	}
	return locked, release, err
}

// balancerTimeout limits how long to wait for a load balancer's lock. A change by the syncer can include a reload and
// waiting for a health check.
const balancerTimeout = time.Minute

// lockBalancers keeps the syncer from changing HAProxy, and waits until a change that it has started is complete.
func (e *Executor) lockBalancers(ctx context.Context) (unlock func(), err error) {
	var hosts []machine.Conn
	for _, h := range e.lb.Working() {
		hosts = append(hosts, h.Conn)
	}
	unlock, err = machine.LockAll(ctx, hosts, haproxy.OperationLock, balancerTimeout)
	if err != nil {
		return nil, err
	}
	ended, err := machine.LockAll(ctx, hosts, haproxy.ChangeLock, balancerTimeout)
	if err != nil {
		unlock()
		return nil, err
	}
	ended()
	return unlock, nil
}
