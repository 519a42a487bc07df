package kube

import (
	"context"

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
