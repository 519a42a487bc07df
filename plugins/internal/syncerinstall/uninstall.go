package syncerinstall

import (
	"context"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/manifests"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Uninstall undoes Install and InstallHelper. The namespace goes last, because it tells the next run to continue.
func Uninstall(cp *controlplane.Scope, lb *loadbalancer.LoadBalancer) step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		k, err := cp.API(ctx)
		if err != nil {
			return err
		}
		objects, err := manifests.Objects(manifests.Settings{})
		if err != nil {
			return err
		}
		namespace, others := objects[0], objects[1:]
		slices.Reverse(others) // the Deployment comes first
		if err := k.Delete(ctx, others...); err != nil {
			return err
		}
		if err := Revoke(lb).Run(ctx); err != nil {
			return err
		}
		if err := clearHosts(ctx, cp, k); err != nil {
			return err
		}
		return k.Delete(ctx, namespace)
	}}
}

// clearHosts removes the syncer's label from the Nodes, and its archive from the hosts.
func clearHosts(ctx context.Context, cp *controlplane.Scope, k *kube.Cluster) error {
	nodes, err := k.Nodes(ctx)
	if err != nil {
		return err
	}
	for _, n := range machine.Filter(nodes, func(n kube.Node) bool { return n.MayRunSyncer }) {
		if err := k.ForbidSyncerOn(ctx, n.Name); err != nil {
			return err
		}
	}
	return cp.EachHost(ctx, machine.Working(cp.Hosts()), func(ctx context.Context, m *machine.Machine) error {
		return m.Conn.Script(ctx, shell.Exec("rm", "-f", "--", imagePath(m)))
	})
}
