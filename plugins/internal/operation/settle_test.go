package operation

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane/controlplanetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// TestSettle starts a command while k0s is starting on every controller, such as after a power failure.
func TestSettle(t *testing.T) {
	for takes, want := range map[time.Duration]time.Duration{0: 0, time.Minute: time.Minute, time.Hour: 2 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			w.Settings.Timeout = 5 * time.Minute
			w.ControlPlane("10.10.0.2", "10.10.1.2")
			w.Stop("10.10.0.2")
			e := etcdtest.New(etcdtest.Member(2, "cp2", "10.10.1.2"))
			client, dynamic := kubetest.New()
			connect := controlplanetest.Connectors(w, e, &kube.Cluster{Client: client, Dynamic: dynamic})
			began, api := time.Now(), connect.API
			connect.API = func(ctx context.Context, m *controlplane.Controller, dial kube.DialFunc) (*kube.Cluster, error) {
				if time.Since(began) < takes || m.Name() == "cp1" {
					return nil, machinetest.ErrBroken
				}
				return api(ctx, m, dial)
			}
			o := NewOptions(genericiooptions.NewTestIOStreamsDiscard())
			o.Cluster = w.File
			op := New(&o, "kubectl test", w.Settings, connect)
			op.Inspect(t.Context())
			if err := op.Settle(t.Context()); err != nil || time.Since(began) != want {
				t.Errorf("k0s takes %s: got %v after %s", takes, err, time.Since(began))
			}
			if seed := op.ControlPlane.Seed; seed.Name() != "cp2" || seed.Seen.Serving() != (takes == want) {
				t.Errorf("k0s takes %s: the seed is %+v", takes, seed.Seen)
			}
			if said := strings.Count(w.Said(), "waiting until"); said != min(1, int(takes)) {
				t.Errorf("k0s takes %s: it said %d times what it's waiting for", takes, said)
			}
		})
	}
}
