package controlplane

import (
	"context"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/node"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
)

// Nodes lists all Nodes.
func (cp *ControlPlane) Nodes(ctx context.Context) ([]kube.Node, error) {
	k, err := cp.API(ctx)
	if err != nil {
		return nil, err
	}
	return k.Nodes(ctx)
}

// WorkerNodes lists the Nodes of workers. A controller's Node also needs an EtcdMember: any kubelet can set the label.
func (cp *ControlPlane) WorkerNodes(ctx context.Context) ([]kube.Node, error) {
	k, err := cp.API(ctx)
	if err != nil {
		return nil, err
	}
	nodes, err := k.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	members, err := k.EtcdMembers(ctx)
	return slices.DeleteFunc(nodes, func(n kube.Node) bool {
		return n.ControlPlane && slices.ContainsFunc(members, func(m kube.EtcdMember) bool { return m.Node() == n.Name })
	}), err
}

// DrainNode cordons and drains a Node. If pods prevent that, Detail already returns an error.
func DrainNode(title string, cp *ControlPlane, name string, options node.Options) step.Step {
	drainer := func(ctx context.Context) (*node.Drainer, error) {
		k, err := cp.API(ctx)
		if err != nil {
			return nil, err
		}
		return &node.Drainer{Client: k.Client, Name: name, Options: options, Observe: cp.Report.Host(name).Update}, nil
	}
	return step.Step{
		ID:    "drain-node",
		Title: title,
		Detail: func(ctx context.Context) ([]string, error) {
			d, err := drainer(ctx)
			if err != nil {
				return nil, err
			}
			pods, err := d.Pods(ctx)
			if err != nil {
				return nil, err
			}
			lines := []string{"cordon " + name}
			for _, pod := range pods {
				lines = append(lines, "evict "+pod)
			}
			return lines, nil
		},
		Run: func(ctx context.Context) error {
			d, err := drainer(ctx)
			if err != nil {
				return err
			}
			if err := d.Cordon(ctx); err != nil {
				return err
			}
			if err := d.Drain(ctx, cp.Timeout); err != nil {
				return fmt.Errorf("%w: see --timeout, --disable-eviction and --skip-drain", err)
			}
			cp.Report.Host(d.Name).Done("drained")
			return nil
		},
		Undo: func(ctx context.Context) error {
			d, err := drainer(ctx)
			if err != nil {
				return err
			}
			return d.Uncordon(ctx)
		},
	}
}
