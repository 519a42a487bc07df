package kube

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/selection"
)

// BoundVolumes returns the PersistentVolumes whose node affinity only allows one Node, by the name of that Node. Each
// is given as "NAME", or as "NAME (NAMESPACE/CLAIM)" if it has a claim. BoundVolumes reads the API server's cache, so it
// can also work while etcd has no quorum.
func (c *Cluster) BoundVolumes(ctx context.Context) (map[string][]string, error) {
	cached := metav1.ListOptions{ResourceVersion: "0"}
	volumes, err := c.Client.CoreV1().PersistentVolumes().List(ctx, cached)
	if err != nil {
		return nil, fmt.Errorf("listing PersistentVolumes: %w", err)
	}
	nodes, err := c.Client.CoreV1().Nodes().List(ctx, cached)
	if err != nil {
		return nil, fmt.Errorf("listing nodes: %w", err)
	}
	return boundVolumes(volumes.Items, nodes.Items), nil
}

func boundVolumes(volumes []corev1.PersistentVolume, nodes []corev1.Node) map[string][]string {
	bound := map[string][]string{}
	for _, v := range volumes {
		if v.Spec.NodeAffinity == nil || v.Spec.NodeAffinity.Required == nil {
			continue
		}
		var allowed []string
		for _, n := range nodes {
			if slices.ContainsFunc(v.Spec.NodeAffinity.Required.NodeSelectorTerms, func(t corev1.NodeSelectorTerm) bool {
				return len(t.MatchExpressions)+len(t.MatchFields) > 0 && meetsAll(n.Labels, t.MatchExpressions) &&
					meetsAll(labels.Set{metav1.ObjectNameField: n.Name}, t.MatchFields)
			}) {
				allowed = append(allowed, n.Name)
			}
		}
		if len(allowed) != 1 {
			continue
		}
		name := v.Name
		if claim := v.Spec.ClaimRef; claim != nil {
			name += " (" + claim.Namespace + "/" + claim.Name + ")"
		}
		bound[allowed[0]] = append(bound[allowed[0]], name)
	}
	for _, names := range bound {
		slices.Sort(names)
	}
	return bound
}

// meetsAll reports whether a Node's labels or fields meet the requirements. Nothing meets an invalid one.
func meetsAll(set labels.Set, requirements []corev1.NodeSelectorRequirement) bool {
	operators := map[corev1.NodeSelectorOperator]selection.Operator{
		corev1.NodeSelectorOpIn: selection.In, corev1.NodeSelectorOpNotIn: selection.NotIn,
		corev1.NodeSelectorOpExists: selection.Exists, corev1.NodeSelectorOpDoesNotExist: selection.DoesNotExist,
		corev1.NodeSelectorOpGt: selection.GreaterThan, corev1.NodeSelectorOpLt: selection.LessThan,
	}
	return !slices.ContainsFunc(requirements, func(r corev1.NodeSelectorRequirement) bool {
		parsed, err := labels.NewRequirement(r.Key, operators[r.Operator], r.Values)
		return err != nil || !parsed.Matches(set)
	})
}
