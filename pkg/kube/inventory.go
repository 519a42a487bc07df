package kube

import (
	"context"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/metadata"
)

// Count is the number of objects of one kind.
type Count struct {
	Kind    string // in the plural, such as "Deployments"
	Objects int
}

// Inventory counts the objects of the main kinds. It only reads one of each.
func (c *Cluster) Inventory(ctx context.Context) ([]Count, error) {
	var counts []Count
	for _, kind := range []struct{ name, group, resource string }{
		{"Namespaces", "", "namespaces"},
		{"Nodes", "", "nodes"},
		{"Deployments", "apps", "deployments"},
		{"StatefulSets", "apps", "statefulsets"},
		{"DaemonSets", "apps", "daemonsets"},
		{"Pods", "", "pods"},
		{"Services", "", "services"},
		{"PersistentVolumes", "", "persistentvolumes"},
		{"ConfigMaps", "", "configmaps"},
		{"Secrets", "", "secrets"},
		{"CustomResourceDefinitions", "apiextensions.k8s.io", "customresourcedefinitions"},
	} {
		list, err := c.listMetadata(ctx, kind.group, kind.resource, metav1.ListOptions{Limit: 1})
		if err != nil {
			return nil, err
		}
		count := Count{kind.name, len(list.Items)}
		if list.RemainingItemCount != nil {
			count.Objects += int(*list.RemainingItemCount)
		}
		counts = append(counts, count)
	}
	return counts, nil
}

// ReadSecrets makes the API server read and decrypt every Secret. It only sends their metadata.
func (c *Cluster) ReadSecrets(ctx context.Context) error {
	for page := (metav1.ListOptions{Limit: 50}); ; { // each one can have a megabyte
		list, err := c.listMetadata(ctx, "", "secrets", page)
		if err != nil || list.Continue == "" {
			return err
		}
		page.Continue = list.Continue
	}
}

func (c *Cluster) listMetadata(ctx context.Context, group, resource string,
	options metav1.ListOptions) (*metav1.PartialObjectMetadataList, error) {
	client, err := metadata.NewForConfigAndClient(c.config, c.web)
	if err != nil {
		return nil, err
	}
	list, err := client.Resource(schema.GroupVersionResource{Group: group, Version: "v1", Resource: resource}).
		List(ctx, options)
	if err != nil {
		return nil, fmt.Errorf("listing %s: %w", resource, err)
	}
	return list, nil
}
