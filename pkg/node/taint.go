package node

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/retry"
	scheduling "k8s.io/component-helpers/scheduling/corev1"
)

// taintAnnotation names the taint that Drain has added. So Uncordon finds it after an interruption, even if the cluster
// file has another one by then.
const taintAnnotation = "kubectl-ha.io/tainted"

// addTaint replaces the taint of an earlier run. A taint that the user has added stays theirs.
func (d *Drainer) addTaint(n *corev1.Node) (changed bool) {
	pair, effect, _ := strings.Cut(d.Options.Taint, ":")
	key, value, _ := strings.Cut(pair, "=")
	taint := corev1.Taint{Key: key, Value: value, Effect: corev1.TaintEffect(effect), TimeAdded: new(metav1.Now())}
	changed = removeTaint(n)
	if slices.ContainsFunc(n.Spec.Taints, func(t corev1.Taint) bool { return t.MatchTaint(&taint) }) {
		return changed
	}
	n.Spec.Taints = append(n.Spec.Taints, taint)
	metav1.SetMetaDataAnnotation(&n.ObjectMeta, taintAnnotation, taint.ToString())
	return true
}

// removeTaint also requires a time, which the user's own taints don't have. A kubelet can write its Node's annotations,
// and must not get rid of a taint that way.
func removeTaint(n *corev1.Node) (changed bool) {
	added, found := n.Annotations[taintAnnotation]
	delete(n.Annotations, taintAnnotation)
	n.Spec.Taints = slices.DeleteFunc(n.Spec.Taints, func(t corev1.Taint) bool {
		return t.ToString() == added && t.TimeAdded != nil
	})
	return found
}

// tolerates reports whether a pod tolerates the taints that a Node has while it's healthy and in service.
func tolerates(pod *corev1.Pod, n *corev1.Node) bool {
	n = n.DeepCopy()
	removeTaint(n)
	_, repels := scheduling.FindMatchingUntoleratedTaint(logr.Discard(), n.Spec.Taints, pod.Spec.Tolerations,
		func(t *corev1.Taint) bool {
			return t.Effect != corev1.TaintEffectPreferNoSchedule && !strings.HasPrefix(t.Key, "node.kubernetes.io/")
		}, true)
	return !repels
}

// update changes the Node, if it exists. Unlike a patch, that keeps the taints that others add at the same time.
func (d *Drainer) update(ctx context.Context, action string, change func(*corev1.Node) bool) error {
	nodes := d.Client.CoreV1().Nodes()
	err := retry.RetryOnConflict(retry.DefaultRetry, func() error {
		n, err := nodes.Get(ctx, d.Name, metav1.GetOptions{})
		if err == nil && change(n) {
			_, err = nodes.Update(ctx, n, metav1.UpdateOptions{})
		}
		return err
	})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("%s %s: %w", action, d.Name, err)
	}
	return nil
}
