package node

import (
	"errors"
	"fmt"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestTaint(t *testing.T) {
	const ours = "evict=true:NoExecute"
	users := []corev1.Taint{{Key: "evict", Value: "mine", Effect: corev1.TaintEffectNoExecute}}
	for name, c := range map[string]struct {
		taints        []corev1.Taint
		annotation    string
		pods          []*corev1.Pod
		during, after string
	}{
		"added and removed":          {nil, "", nil, "[" + ours + "]", "[]"},
		"a pod prevents the drain":   {nil, "", []*corev1.Pod{pod("a", "")}, "[]", "[]"},
		"the user's own":             {users, "", nil, "[evict=mine:NoExecute]", "[evict=mine:NoExecute]"},
		"the kubelet claims a taint": {users, "evict=mine:NoExecute", nil, "[evict=mine:NoExecute]", "[evict=mine:NoExecute]"},
	} {
		client, _ := cluster(c.pods...)
		d := &Drainer{Client: client, Name: "cp3", Options: Options{Taint: ours}}
		var taints []string
		look := func(n *corev1.Node) bool {
			taints = nil
			for _, taint := range n.Spec.Taints {
				taints = append(taints, taint.ToString())
			}
			return false
		}
		err := d.update(t.Context(), "", func(n *corev1.Node) bool {
			n.Spec.Taints = c.taints
			metav1.SetMetaDataAnnotation(&n.ObjectMeta, taintAnnotation, c.annotation)
			return true
		})
		_ = d.Drain(t.Context(), time.Second) // a pod may prevent it
		err = errors.Join(err, d.update(t.Context(), "", look))
		during := fmt.Sprint(taints)
		later := &Drainer{Client: client, Name: "cp3"} // another run, without the option
		err = errors.Join(err, later.Uncordon(t.Context()), d.update(t.Context(), "", look))
		if err != nil || during != c.during || fmt.Sprint(taints) != c.after {
			t.Errorf("%s: got %s, then %s, %v", name, during, taints, err)
		}
	}
}
