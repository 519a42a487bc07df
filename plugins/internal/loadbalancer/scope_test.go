package loadbalancer

import (
	"context"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane/controlplanetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// scopeOf inspects the controllers, and returns the scope of a stage. Package observe does that for commands, but it
// imports this package.
func scopeOf(t *testing.T, w *machinetest.World, api *kube.Cluster, planned plan.Scope) *controlplane.Scope {
	t.Helper()
	state, all := new(health.Snapshot), controlplane.Connections{Gateway: new(controlplane.Gateway)}
	for _, h := range w.File.Cluster.Controllers() {
		m, c := controlplane.NewController(h, w.File.Cluster.K0s, controlplanetest.Connectors(w, nil, api)), health.Controller{Listed: true}
		m.Inspect(t.Context(), w.Connect, func(ctx context.Context) error {
			m.PrepareStatus(ctx)
			if m.New = !m.Installed(); !m.New {
				c.CA, c.EtcdData = "a CA", true
			}
			_, err := m.ReadConfig(ctx)
			c.Bypasses = !m.New && !config.SameAddress(m.Config.ExternalAddress(), w.File.LoadBalancer.Address)
			return err
		})
		c.Host, c.Address = m.Observed(), m.Address
		state.Controllers, all.Listed = append(state.Controllers, c), append(all.Listed, m)
	}
	planned.Seed = plan.Seed(state, plan.Host{})
	scope := func(planned plan.Scope) *controlplane.Scope {
		cp, err := controlplane.NewScope(w.Settings, w.File, state, all, planned)
		if err != nil {
			t.Fatal(err)
		}
		return cp
	}
	state.Route = FindRoute(t.Context(), scope(plan.Scope{Seed: planned.Seed}))
	return scope(planned)
}

// leavingScope returns the scope of a stage that removes a controller.
func leavingScope(t *testing.T, w *machinetest.World, m *controlplane.Controller) *controlplane.Scope {
	t.Helper()
	return scopeOf(t, w, nil, plan.Scope{Leaving: []plan.Host{{ID: m.ID()}}})
}
