package kube

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// Releases lists the Helm releases that come from k0s's configuration.
func (c *Cluster) Releases(ctx context.Context) ([]k0s.Release, error) {
	charts := schema.GroupVersionResource{Group: "helm.k0sproject.io", Version: "v1beta1", Resource: "charts"}
	found, err := listObjects(ctx, c.Dynamic.Resource(charts).Namespace(metav1.NamespaceSystem), "Chart", k0s.ReleaseOf)
	var releases []k0s.Release
	for _, r := range found {
		if r != nil {
			releases = append(releases, *r)
		}
	}
	return releases, err
}

// K0sLeader returns the invocation ID of the k0s process that applies manifests and charts. It's empty if there's none.
func (c *Cluster) K0sLeader(ctx context.Context) (string, error) {
	lease, err := c.Client.CoordinationV1().Leases(corev1.NamespaceNodeLease).Get(ctx, "k0s-endpoint-reconciler",
		metav1.GetOptions{})
	if err != nil || lease.Spec.HolderIdentity == nil {
		return "", err
	}
	return *lease.Spec.HolderIdentity, nil
}
