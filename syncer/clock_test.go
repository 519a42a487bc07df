package syncer

import (
	"context"
	"log/slog"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// The clocks of two replicas can differ or jump. A Lease stays valid for as long as the other replica sees that it's
// renewed, measured by its own clock. The times in the Lease don't matter.
func TestLeaderElectionWithWrongClock(t *testing.T) {
	for name, off := range map[string]time.Duration{"late": -time.Hour, "early": time.Hour} {
		t.Run(name, func(t *testing.T) {
			in(t, func(t *testing.T) {
				a, holder := newAPI(), "other"
				leases := a.CoordinationV1().Leases("kubectl-ha")
				lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: kube.SyncerLease}, Spec: coordinationv1.LeaseSpec{HolderIdentity: &holder}}
				renew := func(at time.Time) {
					renewed, seconds := metav1.NewMicroTime(at), int32(15)
					lease.Spec.RenewTime, lease.Spec.LeaseDurationSeconds = &renewed, &seconds
					if _, err := leases.Update(t.Context(), lease, metav1.UpdateOptions{}); err != nil {
						t.Error(err)
					}
				}
				if _, err := leases.Create(t.Context(), lease, metav1.CreateOptions{}); err != nil {
					t.Fatal(err)
				}
				renew(time.Now().Add(off))

				ctx, cancel := context.WithCancel(t.Context())
				started := make(chan struct{})
				l := newLeadership(a.CoordinationV1(), Options{Namespace: "kubectl-ha", Identity: "one", Log: slog.New(slog.DiscardHandler)}, func(bool) {}, func(string) {})
				ended := make(chan error, 1)
				go func() { ended <- l.run(ctx, func(ctx context.Context) { close(started); <-ctx.Done() }) }()
				leads := func() bool {
					select {
					case <-started:
						return true
					default:
						return false
					}
				}
				for i := range 30 { // the clock jumps twice
					time.Sleep(2 * time.Second)
					jump := map[int]time.Duration{10: 24 * time.Hour, 20: -24 * time.Hour}[i]
					renew(time.Now().Add(off + jump))
				}
				if leads() {
					t.Error("took the Lease although it's still renewed")
				}
				time.Sleep(30 * time.Second) // the Lease expires 15 s after its last renewal, and is checked every 2 to 4.4 s
				if !leads() {
					t.Error("didn't take the expired Lease")
				}
				cancel()
				if err := <-ended; err != nil {
					t.Error(err)
				}
			})
		})
	}
}
