package kube

import (
	"context"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
)

// appliedAnnotation contains the configuration from the cluster file that was last applied to the ClusterConfig object.
const appliedAnnotation = "kubectl-ha.io/last-applied-configuration"

func (c *Cluster) clusterConfigs() dynamic.ResourceInterface {
	resource := schema.GroupVersionResource{Group: "k0s.k0sproject.io", Version: "v1beta1", Resource: "clusterconfigs"}
	return c.Dynamic.Resource(resource).Namespace(metav1.NamespaceSystem)
}

// ClusterConfig returns the object with k0s's dynamic configuration, and the text that UpdateClusterConfig has saved
// with it.
func (c *Cluster) ClusterConfig(ctx context.Context) (object map[string]any, applied string, err error) {
	found, err := c.clusterConfigs().Get(ctx, "k0s", metav1.GetOptions{})
	if err != nil {
		return nil, "", fmt.Errorf("reading ClusterConfig kube-system/k0s: %w", err)
	}
	return found.Object, found.GetAnnotations()[appliedAnnotation], nil
}

// UpdateClusterConfig replaces the object. It returns an error if the object has changed since ClusterConfig read it.
func (c *Cluster) UpdateClusterConfig(ctx context.Context, object map[string]any, applied string) error {
	err := unstructured.SetNestedField(object, applied, "metadata", "annotations", appliedAnnotation)
	if err == nil {
		_, err = c.clusterConfigs().Update(ctx, &unstructured.Unstructured{Object: object}, metav1.UpdateOptions{})
	}
	if err != nil {
		return fmt.Errorf("updating ClusterConfig kube-system/k0s: %w", err)
	}
	return nil
}
