package execute

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

func (l *removal) saveAddress() step.Step {
	return withAPI(l.cp, func(ctx context.Context, k *kube.Cluster) error {
		return k.SetRemoving(ctx, l.Argument, l.machine.Address)
	})
}

func (l *removal) mark() step.Step {
	write := func(value string) func(context.Context) error {
		return withAPI(l.cp, func(ctx context.Context, k *kube.Cluster) error {
			return k.MarkEtcdMember(ctx, l.EtcdMember, value)
		}).Run
	}
	return step.Step{
		Detail: func(context.Context) ([]string, error) {
			return []string{fmt.Sprintf("annotate EtcdMember %s with %s=%s", l.EtcdMember, kube.DrainAnnotation,
				health.EjectMark)}, nil
		},
		Run:  write(health.EjectMark),
		Undo: write(""),
	}
}

func (l *removal) drainNode(taint plan.Taint) step.Step {
	return rollout.DrainNode(l.cp, l.Node, l.Inputs.Removal.Drain.WithTaint(string(taint)))
}

// ownObjects has the names of the controller's objects in the API. A name is empty if the object doesn't exist.
type ownObjects struct {
	node, controlNode, etcdMember string
}

func (o ownObjects) String() string {
	var texts []string
	for _, k := range []struct{ kind, name string }{{"Node", o.node}, {"ControlNode", o.controlNode},
		{"EtcdMember", o.etcdMember}} {
		if k.name != "" {
			texts = append(texts, k.kind+" "+k.name)
		}
	}
	return strings.Join(texts, ", ")
}

// findObjects returns the API, and the objects that still exist.
func (l *removal) findObjects(ctx context.Context) (k *kube.Cluster, left ownObjects, err error) {
	if k, err = l.cp.API(ctx); err != nil {
		return nil, left, err
	}
	nodes, err := k.Nodes(ctx)
	if err != nil {
		return nil, left, err
	}
	controlNodes, err := k.ControlNodes(ctx)
	if err != nil {
		return nil, left, err
	}
	for _, n := range controlNodes {
		if n.Name == l.ControlNode {
			left.controlNode = n.Name
		}
	}
	members, err := k.EtcdMembers(ctx)
	node, _ := l.NodeIn(nodes)
	member, _ := l.EtcdMemberIn(members)
	left.node, left.etcdMember = node.Name, member.Name
	return k, left, err
}

func (l *removal) deleteObjects() step.Step {
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			_, left, err := l.findObjects(ctx)
			if err != nil || left != (ownObjects{}) {
				return "", err
			}
			return "already deleted", nil
		},
		Detail: func(ctx context.Context) ([]string, error) {
			_, left, err := l.findObjects(ctx)
			return []string{"delete " + left.String()}, err
		},
		Run: func(ctx context.Context) error {
			k, left, err := l.findObjects(ctx)
			if err != nil {
				return err
			}
			rollout.EndDrain(ctx, l.cp, left.node, l.Inputs.Removal.Drain.WorkloadTimeout)
			// The EtcdMember goes last, because after an interruption, the next run identifies the host by it.
			err = errors.Join(
				deleteObject(ctx, left.node, k.DeleteNode), deleteObject(ctx, left.controlNode, k.DeleteControlNode),
				deleteObject(ctx, l.Node, k.DeleteControllerLease))
			if err == nil {
				err = deleteObject(ctx, left.etcdMember, k.DeleteEtcdMember)
			}
			if err == nil {
				l.cp.Report.Host(l.Name).Done("deleted its objects")
			}
			return err
		},
	}
}

func deleteObject(ctx context.Context, name string, remove func(context.Context, string) error) error {
	if name == "" {
		return nil
	}
	return remove(ctx, name)
}

func (l *removal) record() step.Step {
	return withAPI(l.cp, func(ctx context.Context, k *kube.Cluster) error { return k.SetLastRemoved(ctx, l.Argument) })
}

func (l *removal) deleteNode() step.Step {
	return withAPI(l.cp, func(ctx context.Context, k *kube.Cluster) error {
		rollout.EndDrain(ctx, l.cp, l.Node, l.Inputs.Removal.Drain.WorkloadTimeout)
		return k.DeleteNode(ctx, l.Node)
	})
}
