package execute

import (
	"context"
	"errors"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/node"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

func replaceMarks(cp *controlplane.Scope, outOfService []*machine.Machine) step.Step {
	return withAPI(cp, func(ctx context.Context, k *kube.Cluster) error {
		return errors.Join(k.ClearMaintenance(ctx), unmarkControllers(ctx, k), markWorkers(ctx, k, outOfService))
	})
}

// unmarkControllers leaves the marks that users have set themselves.
func unmarkControllers(ctx context.Context, k *kube.Cluster) error {
	members, err := k.EtcdMembers(ctx)
	for _, m := range members {
		if health.OutOfService(m.DrainedBy) || m.DrainedBy == health.EjectMark {
			err = errors.Join(err, k.MarkEtcdMember(ctx, m.Name, ""))
		}
	}
	return err
}

// markWorkers takes the Nodes of these workers out of service, and puts all other Nodes back.
func markWorkers(ctx context.Context, k *kube.Cluster, workers []*machine.Machine) error {
	nodes, err := k.Nodes(ctx)
	if err != nil {
		return err
	}
	var marked []string
	for _, m := range workers {
		if n := m.OwnNode(nodes); n != nil {
			marked = append(marked, n.Name)
		}
	}
	for _, n := range nodes {
		drainer := &node.Drainer{Client: k.Client, Name: n.Name}
		if slices.Contains(marked, n.Name) {
			err = errors.Join(err, k.MarkNode(ctx, n.Name, health.MaintenanceMark), drainer.Cordon(ctx))
			continue
		}
		if health.OutOfService(n.DrainedBy) {
			err = errors.Join(err, k.MarkNode(ctx, n.Name, ""))
		}
		if n.Cordoned {
			err = errors.Join(err, drainer.Uncordon(ctx))
		}
	}
	return err
}
