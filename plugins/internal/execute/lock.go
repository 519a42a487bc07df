package execute

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

// locks keep other commands and the syncer from changing the control plane. Other commands respect a lock file on the
// controllers, which also works without a running control plane, and a Lease in a running cluster. The syncer respects
// the Lease, and a lock file on each load balancer.
type locks struct {
	release      []func()
	hosts, lease bool  // are held
	lost         error // why a stage's context has ended early
	syncerWaits  bool  // the cluster has a syncer, which resumes once the locks are released

	// stop ends the context of the stages if the Lease is lost. That context outlasts the Lease in reconnect.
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
	if !l.hosts {
		release, err := e.op.ControlPlane.Lock(ctx)
		if err != nil {
			return err
		}
		l.release = append(l.release, release)
		if err := e.op.Options.CheckFileUnchanged(); err != nil {
			return err
		}
	}
	if !l.lease && withLease {
		locked, release, err := e.op.LockLease(ctx)
		if err != nil {
			return err
		}
		stop := l.stop
		unwatch := context.AfterFunc(locked, func() { stop(context.Cause(locked)) })
		l.release = append(l.release, release, func() { unwatch() })
		l.lease = locked != ctx // without a running control plane, there's no Lease yet
	}
	if !l.hosts {
		release, err := e.op.LockBalancers(ctx)
		if err != nil {
			return err
		}
		l.release, l.hosts = append(l.release, release), true
	}
	return nil
}

// reconnect replaces all connections after hosts have rebooted, and waits until the API works. The locks end with the
// connections, so it takes them again. Another command may have run in between.
func (e *Executor) reconnect(ctx context.Context) error {
	op, wasLocked := e.op, e.locks.hosts
	attempt := func(limited context.Context) error {
		e.Unlock()
		if err := op.Reconnect(ctx, limited); err != nil {
			return err
		}
		if err := e.checkObserved(); err != nil || !wasLocked {
			return err
		}
		if err := e.lock(ctx, true); err != nil { // after a bastion's crash, our own locks have to expire first
			return err
		}
		if err := op.Reinspect(ctx); err != nil {
			return err
		}
		return e.checkObserved()
	}
	return op.Settings.AwaitEvery(ctx, time.Second, "the control plane responds", func(limited context.Context) error {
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
	e.locks.release, e.locks.hosts, e.locks.lease = nil, false, false
}

// hide removes the command's own locks from a state.
func (l *locks) hide(s *health.Snapshot) {
	for i := range s.Controllers {
		if l.hosts {
			s.Controllers[i].LockedBy = ""
		}
	}
	if l.lease {
		s.Objects.Held = nil
	}
}

// releaseAbandonedLease is for a command that has begun while the API was down, and so hasn't taken the Lease. If an
// interrupted command still had the Lease, ha-status would ask the user to finish that command.
func (e *Executor) releaseAbandonedLease(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	if k, err := e.op.ControlPlane.API(ctx); err == nil {
		_ = k.ClearOperation(ctx, cli.Abandoned) // an error only leaves a warning in ha-status
	}
}

// handOver prepares the cluster for other commands and the syncer, before the locks are released.
func (e *Executor) handOver(ctx context.Context) {
	e.op.Record(ctx)
	if e.locks.syncerWaits = len(e.state.Objects.Syncer) > 0; e.locks.syncerWaits {
		e.op.AwaitObjects(ctx)
	}
}

// checkObserved returns an error if the latest snapshot lacks etcd's members, the objects, or the state of a controller
// that SSH can reach. A host that has just booted can be slow.
func (e *Executor) checkObserved() error {
	cp, s := e.op.ControlPlane, e.op.Snapshot
	if s.Objects.Unknown != nil {
		return s.Objects.Unknown.Err()
	}
	_, problems := cp.Members(s)
	for _, m := range cp.Controllers() {
		if m.Seen.SSH != nil {
			problems = append(problems, m.Seen.SSH.Err())
		}
	}
	return errors.Join(problems...)
}
