package syncer

import (
	"context"
	"log/slog"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coordinationv1client "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// leadership runs the leader election for one replica.
type leadership struct {
	leases   coordinationv1client.LeasesGetter
	identity string
	leading  func(bool)
	follows  func(leader string)
	log      *slog.Logger

	namespace          string
	hold, renew, retry time.Duration
}

func newLeadership(
	leases coordinationv1client.LeasesGetter, o Options, leading func(bool), follows func(leader string),
) *leadership {
	return &leadership{
		leases: leases, identity: o.Identity, leading: leading, follows: follows, log: o.Log, namespace: o.Namespace,
		hold: 15 * time.Second, renew: 8 * time.Second, retry: 2 * time.Second,
	}
}

// run calls lead whenever this replica is the leader, until ctx ends. It then waits for lead to return and releases the
// Lease, so that the next replica can take over immediately. If the Lease couldn't be renewed, two replicas can be
// active for a moment. The lock on each HAProxy host then keeps their changes apart.
func (l *leadership) run(ctx context.Context, lead func(context.Context)) error {
	for ctx.Err() == nil {
		if err := l.once(ctx, lead); err != nil {
			return err
		}
	}
	return nil
}

func (l *leadership) once(ctx context.Context, lead func(context.Context)) error {
	// The elector releases the Lease as soon as its context ends, without waiting for lead to return. So that context
	// must only end after that.
	electing, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	ended := make(chan struct{})
	started := make(chan struct{})
	elector, err := leaderelection.NewLeaderElector(leaderelection.LeaderElectionConfig{
		Name: kube.SyncerLease,
		Lock: &resourcelock.LeaseLock{
			LeaseMeta:  metav1.ObjectMeta{Namespace: l.namespace, Name: kube.SyncerLease},
			Client:     l.leases,
			LockConfig: resourcelock.ResourceLockConfig{Identity: l.identity},
		},
		LeaseDuration: l.hold, RenewDeadline: l.renew, RetryPeriod: l.retry,
		ReleaseOnCancel: true,
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(held context.Context) {
				close(started)
				defer close(ended)
				defer stop()
				if held.Err() != nil {
					return // already lost
				}
				leading, cancel := context.WithCancel(held)
				defer cancel()
				stopLeading := context.AfterFunc(ctx, cancel)
				defer stopLeading()
				l.log.Info("became the leader", "identity", l.identity)
				l.leading(true)
				lead(leading)
				l.leading(false)
				l.log.Info("no longer the leader", "identity", l.identity)
			},
			OnStoppedLeading: func() {},
			OnNewLeader:      l.follows,
		},
	})
	if err != nil {
		return err
	}
	// If lead hasn't started yet, the elector can stop immediately.
	notLeading := context.AfterFunc(ctx, func() {
		select {
		case <-started:
		default:
			stop()
		}
	})
	defer notLeading()
	elector.Run(electing)
	select {
	case <-started:
		<-ended
	default:
	}
	return nil
}
