package rollout

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// countTimeout limits the wait for konnectivity's servers. k0s counts the controllers every ten seconds.
const countTimeout = 30 * time.Second

// awaitServerCount keeps konnectivity's agents away from a controller that has returned, until all servers know that.
// k0s restarts each server with the new --server-count, one after the other. An agent believes the last server that it has
// connected to. If that one then restarts, the agent has as many connections as it expects, and never opens the missing
// one (konnectivity v0.36.0, ClientSet.connectOnce). The controller works without tunnels, so a timeout isn't an error.
func awaitServerCount(cp *controlplane.Scope, m *controlplane.Controller) step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		running := append(machine.Filter(otherVoters(cp, m), (*controlplane.Controller).Running), m)
		_ = awaitFor(ctx, cp, countTimeout, func(ctx context.Context) error {
			counts := make([]int, len(running))
			err := host.Each(ctx, running, cp.Parallel, func(ctx context.Context, c *controlplane.Controller) (err error) {
				counts[slices.Index(running, c)], err = c.K0s.KonnectivityServerCount(ctx)
				return err
			})
			if err == nil && !agree(counts) {
				cp.Report.Host(m.Name()).Update("waiting for konnectivity")
				return errors.New("konnectivity's servers haven't counted each other yet")
			}
			return err
		})
		return ctx.Err()
	}}
}

// agree reports whether all servers have the same count, which includes them all. Without konnectivity, all counts are 0.
func agree(counts []int) bool {
	highest := slices.Max(counts)
	return slices.Min(counts) == highest && (highest == 0 || highest >= len(counts))
}
