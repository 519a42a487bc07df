package execute

import (
	"context"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
)

// locks keep other commands and the syncer from changing the control plane. Other commands respect a lock file on the
// controllers, which also works without a running control plane, and a Lease in a running cluster. The syncer respects
// the Lease, and a lock file on each load balancer.
type locks struct {
	release      []func()
	hosts, lease bool  // are held
	lost         error // why a stage's context has ended early
	syncerWaits  bool  // the cluster has a syncer, which resumes once the locks are released
}

// Lock implements loop.Cluster.
func (e *Executor) Lock(ctx context.Context, stage plan.Stage) (context.Context, error) {
	l := &e.locks
	if !l.hosts {
		release, err := e.op.ControlPlane.Lock(ctx)
		if err != nil {
			return nil, err
		}
		l.release = append(l.release, release)
		if err := e.op.Options.CheckFileUnchanged(); err != nil {
			return nil, err
		}
	}
	if !l.hosts && !stage.Scope.WithoutAPI { // this command's own Lease would hide the previous one
		e.found.outdated = e.op.CheckUpToDate(ctx) != nil
	}
	if !l.lease && !stage.Scope.WithoutAPI {
		locked, release, err := e.op.LockLease(ctx)
		if err != nil {
			return nil, err
		}
		// Without a running control plane, there's no Lease yet.
		ctx, l.release, l.lease = locked, append(l.release, release), locked != ctx
	}
	if !l.hosts {
		release, err := e.op.LockBalancers(ctx)
		if err != nil {
			return nil, err
		}
		l.release, l.hosts = append(l.release, release), true
	}
	return ctx, nil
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

// handOver prepares the cluster for other commands and the syncer, before the locks are released.
func (e *Executor) handOver(ctx context.Context) {
	e.op.Record(ctx)
	if e.locks.syncerWaits = len(e.state.Objects.Syncer) > 0; e.locks.syncerWaits {
		e.op.AwaitObjects(ctx)
	}
}
