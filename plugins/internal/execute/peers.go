package execute

import (
	"context"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/k0sconfig"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

// updatePeers updates the unicast peers in the k0s.yaml of every controller, and turns on k0s's own load balancing on
// controllers that have just joined. It restarts k0s on one controller after the other.
func updatePeers(cp *controlplane.Scope) step.Step {
	return step.Step{
		Skip: step.SkipIfNone(func() []*controlplane.Controller { return k0sconfig.WithOldPeers(cp) }, "none have changed"),
		Detail: func(ctx context.Context) ([]string, error) {
			var lines []string
			for _, m := range k0sconfig.WithOldPeers(cp) {
				object, _ := k0sconfig.WithAddresses(cp, m.Config, m)
				detail, err := m.DetailConfig(ctx, object, "change k0s.yaml and restart k0s")
				if err != nil {
					return nil, err
				}
				lines = append(lines, detail...)
			}
			return lines, nil
		},
		Run: func(ctx context.Context) error { return restartWithNewPeers(ctx, cp) },
	}
}

// restartWithNewPeers restarts the controller that has the virtual address after the others, so that the address only
// moves once. Controllers that have just joined come last, because all others have to know them first.
func restartWithNewPeers(ctx context.Context, cp *controlplane.Scope) error {
	members, err := cp.EtcdMembers(ctx)
	if err != nil {
		return err
	}
	hosts := k0sconfig.WithOldPeers(cp)
	holders := loadbalancer.Holders(ctx, cp, cp.Controllers())
	order := func(m *controlplane.Controller) int {
		switch {
		case !m.Config.CPLB():
			return 2
		case slices.Contains(holders, m):
			return 1
		}
		return 0
	}
	slices.SortStableFunc(hosts, func(a, b *controlplane.Controller) int { return order(a) - order(b) })
	// A restart doesn't wait for the members that the run can't reach, so they may be down.
	isAbsent := func(m etcd.Member) bool { return cp.ControllerOf(m) == nil }
	mayRestart := etcd.CanSpareVoter(members, isAbsent)
	for _, m := range hosts {
		object, _ := k0sconfig.WithAddresses(cp, m.Config, m)
		line := cp.Report.Host(m.Name())
		if !mayRestart && !k0sconfig.LacksPeer(cp, m) { // without this controller, etcd could lose its quorum
			if err := m.WriteConfig(ctx, object); err != nil {
				return m.At(err)
			}
			m.Config = object
			line.Done("changed k0s.yaml; k0s uses it when it restarts")
			continue
		}
		if !mayRestart && etcd.Tolerates(etcd.Voters(members)) > 0 {
			return cli.Refuse("%w", plan.PeersRefusal(m.Name(), members, isAbsent))
		}
		// k0s's own load balancer can't be paused.
		if err := rollout.Restart(cp, m, step.Step{}, m.ChangeConfig(object)).Run(ctx, cp.Report); err != nil {
			return err
		}
		line.Done("knows the other controllers")
	}
	return nil
}
