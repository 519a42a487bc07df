package haupdate

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// updateNodes changes labels and taints. It has to run before k0s restarts, because only the previous flags say which ones
// to remove.
func updateNodes(title string, cp *controlplane.ControlPlane, nodes []*drift.NodeUpdate) step.Step {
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
		ID:     "update-nodes",
		Title:  title,
		Skip:   step.SkipIfNone(func() []string { return lines }, "nothing has changed"),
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

// needsDrain reports whether a worker's Node is drained before k0s restarts there.
func needsDrain(u *drift.Update, n kube.Node, flags operation.DrainFlags) bool {
	return u.Upgrade != "" && n.Ready && len(u.Service.Args) > 0 && !flags.SkipDrain
}

// checkDrains returns the pods that would stop the upgrade of a worker, once all controllers are done.
func checkDrains(ctx context.Context, op *operation.Operation, workers []*drift.Update,
	flags operation.DrainFlags) []error {
	cp := op.ControlPlane
	return machine.Problems(machine.Each(ctx, workers, cp.Parallel, func(ctx context.Context, u *drift.Update) error {
		n := u.OwnNode(op.Snapshot.Objects.Nodes)
		if n == nil || !needsDrain(u, *n, flags) {
			return nil
		}
		_, err := controlplane.DrainNode("", cp, n.Name, flags.Drain).Detail(ctx)
		return err
	}))
}

// checkSkew returns an error if the controllers' new version would be too new for a Node. That includes the Nodes that
// this run upgrades, because the controllers come first, and a worker's upgrade can fail. Once a controller has the new
// minor version, there's no way back, so the run has to finish the upgrade.
func checkSkew(nodes []kube.Node, controllers []*drift.Update, to k0s.Version, selection health.Selection) error {
	var from k0s.Version
	for _, u := range controllers {
		if running, err := k0s.ParseVersion(u.Service.Version); err == nil && from.Before(running) {
			from = running
		}
	}
	tooOld := health.TooOld(nodes, to, selection)
	if to.Minor <= from.Minor || len(tooOld) == 0 {
		return nil
	}
	names := tooOld[0].Hosts
	return fmt.Errorf("can't upgrade to %s yet: %s would be more than one minor version behind, which k0s doesn't support\n"+
		"If you no longer need such a host, remove it: `%s`\n"+
		"Otherwise, power it on, and make sure that it's in the cluster file. Set k0s back to %s in that file, and run `%s`",
		to, health.List(names), selection.Suggest("kubectl ha-eject "+names[0]), from, selection.Suggest(commandName))
}
