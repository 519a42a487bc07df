package haupdate

import (
	"context"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// updateClusterConfig changes k0s's dynamic configuration. k0s applies it without a restart.
func updateClusterConfig(title string, cp *controlplane.ControlPlane, d drift.Dynamic) step.Step {
	return step.Step{
		ID:    "update-clusterconfig",
		Title: title,
		Skip:  step.SkipIfNone(func() []drift.Change { return d.Changes }, "no dynamic configuration changes"),
		Detail: func(context.Context) ([]string, error) {
			return []string{drift.Table("kube-system/k0s:", d.Changes)}, nil
		},
		Run: func(ctx context.Context) error {
			k, err := cp.API(ctx)
			if err != nil {
				return err
			}
			applied, err := cp.DesiredConfig(cp.Seed).ClusterWide().YAML()
			if err != nil {
				return err
			}
			return k.UpdateClusterConfig(ctx, d.Object, string(applied))
		},
	}
}

// updateControllers updates one controller after the other. It stops at the first one that doesn't work with its new
// settings. With renew, their certificates from a custom etcd CA are renewed, too.
func updateControllers(title string, op *operation.Operation, updates []*drift.Update, renew bool) step.Step {
	cp, lb := op.ControlPlane, op.LoadBalancer
	return step.Step{
		ID:     "update-controllers",
		Title:  title,
		Skip:   step.SkipIfNone(func() []*drift.Update { return updates }, "nothing has changed"),
		Detail: func(ctx context.Context) ([]string, error) { return detail(ctx, updates) },
		Run: func(ctx context.Context) error {
			leader, err := cp.Leader(ctx)
			if err != nil {
				return err
			}
			nodes, err := cp.Nodes(ctx)
			if err != nil {
				return err
			}
			var deployer *controlplane.Controller
			if len(health.LeaderChange(op.Snapshot)) > 0 {
				deployer = cp.K0sLeader(ctx)
			}
			ordered := inOrder(updates, leader, deployer)
			for i, u := range ordered {
				restart := cp.Restart(u.Controller, lb.Pause("", cp, u.Controller), step.Step{})
				if renew {
					err = renewCustom(ctx, u.Controller, restart)
				}
				if err == nil {
					err = newAttempt(cp, u, nodes).run(ctx, restart)
				}
				if err != nil {
					return withRest(err, ordered[i+1:])
				}
				u.Controller.Config = u.Config
			}
			return nil
		},
	}
}

// inOrder returns first the controllers that may not work, because no other one can restart until they do. The one with
// etcd's leader comes last, so that the leadership only moves once. If the others would deploy different workloads, the
// deployer is k0s's leader. It comes after them, so that its successor already has the new manifests and charts.
func inOrder(updates []*drift.Update, leader, deployer *controlplane.Controller) []*drift.Update {
	order := func(u *drift.Update) int {
		switch {
		case u.Controller == deployer: // it works, even if its update was interrupted
			return 4
		case u.Service.Interrupted:
			return 0
		case !u.Controller.Running():
			return 1
		case u.Controller != leader:
			return 2
		}
		return 3
	}
	return slices.SortedStableFunc(slices.Values(updates), func(a, b *drift.Update) int { return order(a) - order(b) })
}
