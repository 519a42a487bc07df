package node

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/kubectl/pkg/util/podutils"
)

// exhaustedBudgets returns the PodDisruptionBudgets that allow no eviction of these pods now, as "namespace/name".
func (d *Drainer) exhaustedBudgets(ctx context.Context, pods []corev1.Pod) ([]string, error) {
	if len(pods) == 0 || d.Options.DisableEviction {
		return nil, nil
	}
	budgets, err := d.Client.PolicyV1().PodDisruptionBudgets(metav1.NamespaceAll).List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("listing PodDisruptionBudgets: %w", err)
	}
	var names []string
	for _, b := range budgets.Items {
		selector, err := metav1.LabelSelectorAsSelector(b.Spec.Selector)
		if err == nil && b.Status.DisruptionsAllowed == 0 && slices.ContainsFunc(pods, func(pod corev1.Pod) bool {
			return pod.Namespace == b.Namespace && selector.Matches(labels.Set(pod.Labels)) && podutils.IsPodReady(&pod) &&
				!isSyncer(pod)
		}) {
			names = append(names, b.Namespace+"/"+b.Name)
		}
	}
	return names, nil
}
