package update

import (
	"context"

	"github.com/kubectl-ha/kubectl-ha/pkg/node"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

// drainForRole returns a controller's rollout.Host.Drain. A Node that has lost its kubelet stays cordoned. All others
// are uncordoned, because the user may have taken back a new role after an interruption.
func (a *attempt) drainForRole(needed bool, options node.Options) step.Step {
	if a.node.Name == "" {
		return step.Step{}
	}
	drain := rollout.DrainNodeIf(needed && a.Running && a.RunsWorker() && a.node.Responds(), a.cp, a.node.Name, options)
	uncordon := drain.Undo
	drain.Undo = func(ctx context.Context) error {
		if a.written && a.FormerNode != "" {
			return nil
		}
		return uncordon(ctx)
	}
	return drain
}

// FormerNodes returns the names of the Nodes that a plan deletes because of new roles.
func (r *Updater) FormerNodes(p plan.Plan) []string {
	a, _ := plan.Find[plan.DeleteNodes](p)
	var names []string
	for _, u := range r.updates(a.Hosts) {
		names = append(names, u.FormerNode)
	}
	return names
}

// DeleteNodes carries out plan.DeleteNodes.
func (r *Updater) DeleteNodes(a plan.DeleteNodes) step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		k, err := r.cp.API(ctx)
		if err != nil {
			return err
		}
		return machine.Each(ctx, r.updates(a.Hosts), r.cp.Parallel, func(ctx context.Context, u *drift.Update) error {
			if err := u.K0s.RemoveKubelet(ctx); err != nil {
				return err
			}
			if err := k.DeleteNode(ctx, u.FormerNode); err != nil {
				return err
			}
			r.cp.Report.Host(u.Name()).Done("deleted its Node")
			return nil
		})
	}}
}
