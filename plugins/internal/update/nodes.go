package update

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

// nodes returns what has to change on the Nodes of an action.
func (r *Updater) nodes(a plan.UpdateNodes) []*drift.NodeUpdate {
	return machine.Filter(r.drift.Nodes, func(n *drift.NodeUpdate) bool { return n.Host.In(a.Hosts) })
}

// UpdateNodes carries out plan.UpdateNodes. If the stage fails, the Nodes of hosts that keep their previous flags get
// their previous labels and taints back.
func (r *Updater) UpdateNodes(a plan.UpdateNodes) step.Step {
	cp, nodes := r.cp, r.nodes(a)
	var lines []string
	for _, n := range nodes {
		lines = append(lines, drift.Table(n.Name+":", n.Changes))
	}
	change := func(ctx context.Context, list []*drift.NodeUpdate, f func(*drift.NodeUpdate, *corev1.Node)) error {
		ctx, cancel := cp.WithTimeout(ctx)
		defer cancel()
		k, err := cp.API(ctx)
		if err != nil {
			return err
		}
		return host.Each(ctx, list, cp.Parallel, func(ctx context.Context, u *drift.NodeUpdate) error {
			return k.UpdateNode(ctx, u.Name, func(n *corev1.Node) { f(u, n) })
		})
	}
	return step.Step{
		Detail: fixed(lines),
		Run: func(ctx context.Context) error {
			return change(ctx, nodes, (*drift.NodeUpdate).Apply)
		},
		Undo: func(ctx context.Context) error {
			kept := machine.Filter(nodes, func(u *drift.NodeUpdate) bool { return !u.Host.Applied })
			return change(ctx, kept, (*drift.NodeUpdate).Revert)
		},
	}
}

// CheckDrains returns the pods that would stop the upgrade of a worker, or the change of a controller's role.
func (r *Updater) CheckDrains(ctx context.Context, p plan.Plan) []error {
	controllers, _ := plan.Find[plan.UpdateControllers](p)
	workers, _ := plan.Find[plan.UpdateWorkers](p)
	check := func(ctx context.Context, u *drift.Update) (err error) {
		if n := u.OwnNode(r.cp.State.Objects.Nodes); n != nil && n.Ready {
			_, err = rollout.DrainNode(r.cp, n.Name, r.drain).Detail(ctx)
		}
		return err
	}
	return machine.Problems(machine.Each(ctx, r.updates(slices.Concat(controllers.Drain, workers.Drain)), r.cp.Parallel, check))
}
