package haeject

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
)

// annotatedBy is the value of kube.DrainAnnotation during a removal.
const annotatedBy = health.EjectMark

// annotate tells the syncer to drain the controller as well. The controller then stays drained even if this command is
// killed. The annotation is on the EtcdMember, because workers can't change that object.
func annotate(title string, cp *controlplane.ControlPlane, l *removal) step.Step {
	write := func(value string) func(context.Context) error {
		return func(ctx context.Context) error {
			k, err := cp.API(ctx)
			if err != nil {
				return err
			}
			return k.MarkEtcdMember(ctx, l.etcdMember, value)
		}
	}
	return step.Step{
		ID:    "announce-removal",
		Title: title,
		Skip: func(ctx context.Context) (string, error) {
			k, err := cp.API(ctx)
			if err != nil {
				return "", err
			}
			object, err := l.findEtcdMember(ctx, k)
			switch {
			case err != nil:
				return "", err
			case object == nil:
				return "it has no EtcdMember", nil
			case object.DrainedBy != "" && object.DrainedBy != annotatedBy && !health.OutOfService(object.DrainedBy):
				return fmt.Sprintf("EtcdMember %s is already marked (%s=%s)", object.Name, kube.DrainAnnotation,
					object.DrainedBy), nil
			}
			return "", nil
		},
		Detail: func(context.Context) ([]string, error) {
			return []string{fmt.Sprintf("annotate EtcdMember %s with %s=%s", l.etcdMember, kube.DrainAnnotation,
				annotatedBy)}, nil
		},
		Run:  write(annotatedBy),
		Undo: write(""),
	}
}

// skipDrain returns the reason why the Node isn't drained, or an empty string.
func (l *removal) skipDrain() string {
	switch {
	case l.node == nil:
		return "it has no Node"
	case l.SkipDrain:
		return "disabled by --skip-drain"
	case l.host == nil && !l.alive:
		return "its host is unreachable and can't stop pods"
	case l.member.ID == 0 || l.host != nil && !l.host.Active():
		return "its kubelet has no API server and can't stop pods"
	case !l.node.Ready && !l.node.NoNetwork:
		return "its kubelet doesn't respond and can't stop pods"
	}
	return ""
}

// drainNode cordons and drains the Node. k0s still has to run on the host, because the kubelet uses the local API
// server.
func drainNode(title string, cp *controlplane.ControlPlane, l *removal) step.Step {
	return controlplane.DrainNode(title, cp, l.nodeName, l.Drain).SkipIf(l.skipDrain)
}

// findNode returns the controller's Node, or nil if it has none. A Node with the same name but without the
// control-plane label is a worker.
func (l *removal) findNode(nodes []kube.Node) *kube.Node {
	for _, n := range nodes {
		if n.Name == l.nodeName && n.ControlPlane {
			return &n
		}
	}
	return nil
}

// findEtcdMember returns the controller's EtcdMember, or nil if it has none.
func (l *removal) findEtcdMember(ctx context.Context, k *kube.Cluster) (*kube.EtcdMember, error) {
	members, err := k.EtcdMembers(ctx)
	for _, m := range members {
		if m.Name == l.etcdMember {
			return &m, nil
		}
	}
	return nil, err
}

// objects has the names of the controller's objects in the API. A name is empty if the object doesn't exist.
type objects struct {
	node, controlNode, etcdMember string
}

func (o objects) String() string {
	var texts []string
	for _, k := range []struct{ kind, name string }{{"Node", o.node}, {"ControlNode", o.controlNode},
		{"EtcdMember", o.etcdMember}} {
		if k.name != "" {
			texts = append(texts, k.kind+" "+k.name)
		}
	}
	return strings.Join(texts, ", ")
}

// findObjects finds the objects that still exist.
func (l *removal) findObjects(ctx context.Context, k *kube.Cluster) (objects, error) {
	var left objects
	nodes, err := k.Nodes(ctx)
	if err != nil {
		return left, err
	}
	if node := l.findNode(nodes); node != nil {
		left.node = node.Name
	}
	controlNodes, err := k.ControlNodes(ctx)
	if err != nil {
		return left, err
	}
	for _, n := range controlNodes {
		if n.Name == l.k0sName {
			left.controlNode = n.Name
		}
	}
	object, err := l.findEtcdMember(ctx, k)
	if object != nil {
		left.etcdMember = object.Name
	}
	return left, err
}

// deleteObjects deletes the controller's Node, ControlNode, Lease and EtcdMember.
func deleteObjects(title string, cp *controlplane.ControlPlane, l *removal) step.Step {
	find := func(ctx context.Context) (objects, error) {
		k, err := cp.API(ctx)
		if err != nil {
			return objects{}, err
		}
		return l.findObjects(ctx, k)
	}
	return step.Step{
		ID:    "delete-objects",
		Title: title,
		Skip: func(ctx context.Context) (string, error) {
			left, err := find(ctx)
			if err != nil || left != (objects{}) {
				return "", err
			}
			return "already deleted", nil
		},
		Detail: func(ctx context.Context) ([]string, error) {
			left, err := find(ctx)
			return []string{"delete " + left.String()}, err
		},
		Run: func(ctx context.Context) error {
			k, err := cp.API(ctx)
			if err != nil {
				return err
			}
			left, err := l.findObjects(ctx, k)
			if err == nil {
				err = k.SetLastRemoved(ctx, l.Name)
			}
			if err != nil {
				return err
			}
			// The EtcdMember goes last, because after an interruption, the next run identifies the host by it.
			err = errors.Join(
				deleteObject(ctx, left.node, k.DeleteNode), deleteObject(ctx, left.controlNode, k.DeleteControlNode),
				deleteObject(ctx, l.nodeName, k.DeleteControllerLease))
			if err == nil {
				err = deleteObject(ctx, left.etcdMember, k.DeleteEtcdMember)
			}
			if err == nil {
				cp.Report.Host(l.name()).Done("deleted its objects")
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
