package kube

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/retry"

	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
)

// ControlPlaneLabel is the label of every controller that runs a kubelet. The kubelet sets it when it registers.
// node-role.kubernetes.io/control-plane can take a minute longer, and is missing if the Node has another role label.
const ControlPlaneLabel = "node.k0sproject.io/role"

// ControlPlaneRole is the value of ControlPlaneLabel on controllers.
const ControlPlaneRole = "control-plane"

// SyncerNodeLabel is the label of Nodes that may run the syncer. A kubelet can't set labels with this prefix, because
// k0s enables the admission plugin NodeRestriction. k0s copies ControlPlaneLabel to node-role.kubernetes.io, so a
// kubelet can set both of those.
const SyncerNodeLabel = "node-restriction.kubernetes.io/ha-syncer"

// CordonAnnotation marks the Nodes that a command has cordoned. After an interruption, it tells them from those that the
// user has cordoned.
const CordonAnnotation = "kubectl-ha.io/cordoned"

// Node contains the fields that we need from a Node. Don't use it to decide which hosts are controllers: its kubelet
// writes all of it, even on a worker.
type Node struct {
	Name         string
	Addresses    []netip.Addr // InternalIP
	Ready        bool
	Problem      string // why it isn't ready
	NoNetwork    bool   // it isn't ready, only because it has no network plugin
	ControlPlane bool
	MayRunSyncer bool      // it has SyncerNodeLabel
	Zone         string    // from the label topology.kubernetes.io/zone
	Version      string    // the kubelet's version
	MachineID    string    // the host's /etc/machine-id
	BootID       string    `json:",omitempty"`
	Cordoned     bool      `json:",omitempty"`
	Created      time.Time `json:",omitzero"`
	DrainedBy    string    `json:",omitempty"` // value of DrainAnnotation
	// CordonedByUs says that it's cordoned, and has CordonAnnotation.
	CordonedByUs bool `json:",omitempty"`
	// Pressure has the conditions because of which it evicts or refuses pods, such as DiskPressure.
	Pressure []string `json:",omitempty"`
	// AwaitsRestart says that its kubelet may not have the controllers' current settings; see MarkForRestart.
	AwaitsRestart bool `json:",omitempty"`

	KubeletPort uint16            `json:"-"`
	Labels      map[string]string `json:"-"`
	Taints      []corev1.Taint    `json:"-"`
}

// Responds reports whether the kubelet is known to run.
func (n Node) Responds() bool { return n.Ready || n.NoNetwork }

// Nodes lists all Nodes, sorted by name.
func (c *Cluster) Nodes(ctx context.Context) ([]Node, error) {
	list, err := c.Client.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("listing nodes: %w", err)
	}
	nodes := make([]Node, 0, len(list.Items))
	for i := range list.Items {
		nodes = append(nodes, NodeOf(&list.Items[i]))
	}
	slices.SortFunc(nodes, func(a, b Node) int { return cmp.Compare(a.Name, b.Name) })
	return nodes, nil
}

// Heartbeat returns when a Node's kubelet has last reported, on the host's clock. A Node stays ready for almost a
// minute without that.
func (c *Cluster) Heartbeat(ctx context.Context, name string) (time.Time, error) {
	lease, err := c.Client.CoordinationV1().Leases(corev1.NamespaceNodeLease).Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return time.Time{}, fmt.Errorf("reading the Lease of Node %s: %w", name, err)
	}
	if lease.Spec.RenewTime == nil {
		return time.Time{}, nil
	}
	return lease.Spec.RenewTime.Time, nil
}

// Node returns the Node with this name.
func (c *Cluster) Node(ctx context.Context, name string) (Node, error) {
	n, err := c.Client.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return Node{}, fmt.Errorf("reading Node %s: %w", name, err)
	}
	return NodeOf(n), nil
}

// AllowSyncerOn adds SyncerNodeLabel to a Node.
func (c *Cluster) AllowSyncerOn(ctx context.Context, name string) error {
	return c.patchNode(ctx, name, "labels", SyncerNodeLabel, "true")
}

// ForbidSyncerOn removes SyncerNodeLabel from a Node.
func (c *Cluster) ForbidSyncerOn(ctx context.Context, name string) error {
	return c.patchNode(ctx, name, "labels", SyncerNodeLabel, "")
}

// MarkNode is like MarkEtcdMember, for the Node of a worker.
func (c *Cluster) MarkNode(ctx context.Context, name, by string) error {
	return c.patchNode(ctx, name, "annotations", DrainAnnotation, by)
}

const restartAnnotation = "kubectl-ha.io/restart"

// MarkForRestart sets Node.AwaitsRestart.
func (c *Cluster) MarkForRestart(ctx context.Context, name string) error {
	return c.patchNode(ctx, name, "annotations", restartAnnotation, "true")
}

// MarkRestarted clears Node.AwaitsRestart.
func (c *Cluster) MarkRestarted(ctx context.Context, name string) error {
	return c.patchNode(ctx, name, "annotations", restartAnnotation, "")
}

// patchNode sets one of a Node's labels or annotations. An empty value removes it.
func (c *Cluster) patchNode(ctx context.Context, name, field, key, value string) error {
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{field: map[string]any{key: orNull(value)}}})
	if err == nil {
		_, err = c.Client.CoreV1().Nodes().Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{})
	}
	if err != nil {
		return fmt.Errorf("changing the %s of Node %s: %w", field, name, err)
	}
	return nil
}

// orNull returns the value for a merge patch, in which null removes a field.
func orNull(value string) any {
	if value == "" {
		return nil
	}
	return value
}

// UpdateNode changes a Node. If someone else does that at the same time, it calls change again.
func (c *Cluster) UpdateNode(ctx context.Context, name string, change func(*corev1.Node)) error {
	nodes := c.Client.CoreV1().Nodes()
	err := retry.RetryOnConflict(retry.DefaultRetry, func() error {
		n, err := nodes.Get(ctx, name, metav1.GetOptions{})
		if err == nil {
			change(n)
			_, err = nodes.Update(ctx, n, metav1.UpdateOptions{})
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("changing Node %s: %w", name, err)
	}
	return nil
}

// NodeOf converts a Node object.
func NodeOf(n *corev1.Node) Node {
	node := Node{
		Name:          n.Name,
		ControlPlane:  n.Labels[ControlPlaneLabel] == ControlPlaneRole,
		MayRunSyncer:  metav1.HasLabel(n.ObjectMeta, SyncerNodeLabel),
		Zone:          n.Labels[corev1.LabelTopologyZone],
		Version:       n.Status.NodeInfo.KubeletVersion,
		MachineID:     n.Status.NodeInfo.MachineID,
		KubeletPort:   uint16(n.Status.DaemonEndpoints.KubeletEndpoint.Port),
		BootID:        n.Status.NodeInfo.BootID,
		Cordoned:      n.Spec.Unschedulable,
		Created:       n.CreationTimestamp.Time,
		CordonedByUs:  n.Spec.Unschedulable && metav1.HasAnnotation(n.ObjectMeta, CordonAnnotation),
		DrainedBy:     drainedBy(n),
		AwaitsRestart: metav1.HasAnnotation(n.ObjectMeta, restartAnnotation),
		Labels:        n.Labels,
		Taints:        n.Spec.Taints,
	}
	for _, a := range n.Status.Addresses {
		if a.Type != corev1.NodeInternalIP {
			continue
		}
		if addr, err := ipaddr.Parse(a.Address); err == nil {
			node.Addresses = append(node.Addresses, addr.Unmap())
		}
	}
	for _, condition := range n.Status.Conditions {
		switch condition.Type {
		case corev1.NodeReady:
			if node.Ready = condition.Status == corev1.ConditionTrue; !node.Ready {
				node.Problem, node.NoNetwork = condition.Message, onlyLacksNetwork(condition.Message)
			}
		case corev1.NodeDiskPressure, corev1.NodeMemoryPressure, corev1.NodePIDPressure, corev1.NodeNetworkUnavailable:
			if condition.Status == corev1.ConditionTrue {
				node.Pressure = append(node.Pressure, string(condition.Type))
			}
		}
	}
	return node
}

// NoNetwork reports whether a cluster with these Nodes has no network plugin. If any Node is ready, there is one, and
// the others get it soon.
func NoNetwork(nodes []Node) bool {
	return slices.ContainsFunc(nodes, func(n Node) bool { return n.NoNetwork }) &&
		!slices.ContainsFunc(nodes, func(n Node) bool { return n.Ready })
}

// onlyLacksNetwork reports whether a kubelet gives a missing network plugin as the only reason why its Node isn't
// ready. It writes several reasons in brackets (kubelet, pkg/kubelet/nodestatus).
func onlyLacksNetwork(message string) bool {
	return strings.HasPrefix(message, "container runtime network not ready") &&
		strings.Contains(message, "NetworkPluginNotReady")
}
