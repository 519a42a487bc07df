package kube

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// These functions delete the objects of a removed controller. If an object no longer exists, that's not an error.

// DeleteNode deletes a Node. Kubernetes deletes its pods up to a minute later (Kubernetes v1.36, pkg/controller/podgc),
// and only then replaces them. So this deletes the syncer's pods at once. That's safe even if they still run, because
// they elect a leader.
func (c *Cluster) DeleteNode(ctx context.Context, name string) error {
	err := c.Client.CoreV1().Nodes().Delete(ctx, name, metav1.DeleteOptions{})
	if err := deleteError("Node", name, err); err != nil {
		return err
	}
	pods := metav1.ListOptions{
		LabelSelector: "app.kubernetes.io/name=" + SyncerName, FieldSelector: "spec.nodeName=" + name,
	}
	err = c.Client.CoreV1().Pods(SyncerNamespace).DeleteCollection(ctx, *metav1.NewDeleteOptions(0), pods)
	return deleteError("the syncer's pods on", name, err)
}

// DeleteControlNode deletes a ControlNode, k0s's object for a controller.
func (c *Cluster) DeleteControlNode(ctx context.Context, name string) error {
	err := c.Dynamic.Resource(ControlNodesResource()).Delete(ctx, name, metav1.DeleteOptions{})
	return deleteError("ControlNode", name, err)
}

// DeleteEtcdMember deletes an EtcdMember, k0s's object for an etcd member. Remove the member itself first, because this
// doesn't.
func (c *Cluster) DeleteEtcdMember(ctx context.Context, name string) error {
	err := c.Dynamic.Resource(EtcdMembersResource()).Delete(ctx, name, metav1.DeleteOptions{})
	return deleteError("EtcdMember", name, err)
}

// DeleteController deletes all objects of a controller that's no longer an etcd member. The EtcdMember goes last,
// because after an interruption, the next run finds the controller by it.
func (c *Cluster) DeleteController(ctx context.Context, member EtcdMember) error {
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return err
	}
	name := member.Node()
	if slices.ContainsFunc(nodes, func(n Node) bool { return n.Name == name && n.ControlPlane }) {
		err = c.DeleteNode(ctx, name)
	}
	if err := errors.Join(err, c.DeleteControlNode(ctx, member.Name), c.DeleteControllerLease(ctx, name)); err != nil {
		return err
	}
	return c.DeleteEtcdMember(ctx, member.Name)
}

// Each k0s controller renews a Lease with this name. k0s counts these Leases for konnectivity.
const (
	controllerLeaseNamespace = "kube-node-lease"
	controllerLeasePrefix    = "k0s-ctrl-"
)

// DeleteControllerLease deletes a controller's own Lease.
func (c *Cluster) DeleteControllerLease(ctx context.Context, name string) error {
	leases := c.Client.CoordinationV1().Leases(controllerLeaseNamespace)
	own := controllerLeasePrefix + name
	return deleteError("Lease", own, leases.Delete(ctx, own, metav1.DeleteOptions{}))
}

// DeleteLeaderLeases deletes the Leases with which k0s, kube-controller-manager and kube-scheduler elect their leaders.
// After all holders were lost, others would otherwise wait up to a minute before they take over. A holder that still
// runs creates its Lease again.
func (c *Cluster) DeleteLeaderLeases(ctx context.Context) error {
	for _, namespace := range []string{controllerLeaseNamespace, metav1.NamespaceSystem, "k0s-autopilot"} {
		leases := c.Client.CoordinationV1().Leases(namespace)
		list, err := leases.List(ctx, metav1.ListOptions{})
		if err != nil {
			return fmt.Errorf("listing the Leases in %s: %w", namespace, err)
		}
		for _, lease := range list.Items {
			if !isLeaderLease(lease) {
				continue
			}
			err := leases.Delete(ctx, lease.Name, metav1.DeleteOptions{})
			if err := deleteError("Lease", lease.Name, err); err != nil {
				return err
			}
		}
	}
	return nil
}

// isLeaderLease tells the control plane's Leases from those of Nodes, which have owners and can have any name.
func isLeaderLease(lease coordinationv1.Lease) bool {
	return len(lease.OwnerReferences) == 0 &&
		(strings.HasPrefix(lease.Name, "k0s-") ||
			lease.Name == "kube-controller-manager" || lease.Name == "kube-scheduler")
}

func deleteError(kind, name string, err error) error {
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("deleting %s %s: %w", kind, name, err)
	}
	return nil
}

// DeleteSyncer deletes the syncer's SSH key, its Deployment and its status.
func (c *Cluster) DeleteSyncer(ctx context.Context, secret string) error {
	options := metav1.DeleteOptions{}
	secrets, deployments := c.Client.CoreV1().Secrets(SyncerNamespace), c.Client.AppsV1().Deployments(SyncerNamespace)
	if err := deleteError("Secret", secret, secrets.Delete(ctx, secret, options)); err != nil {
		return err
	}
	if err := deleteError("Deployment", SyncerName, deployments.Delete(ctx, SyncerName, options)); err != nil {
		return err
	}
	err := c.Client.CoreV1().ConfigMaps(SyncerNamespace).Delete(ctx, SyncerStatusName, options)
	return deleteError("ConfigMap", SyncerStatusName, err)
}

// Delete deletes objects, in the given order.
func (c *Cluster) Delete(ctx context.Context, objects ...*unstructured.Unstructured) error {
	for _, o := range objects {
		err := c.Dynamic.Resource(resourceOf(o)).Namespace(o.GetNamespace()).Delete(ctx, o.GetName(), metav1.DeleteOptions{})
		if err := deleteError(o.GetKind(), o.GetName(), err); err != nil {
			return err
		}
	}
	return nil
}
