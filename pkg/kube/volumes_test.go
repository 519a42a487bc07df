package kube

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestBoundVolumes(t *testing.T) {
	nodes := []corev1.Node{
		{ObjectMeta: metav1.ObjectMeta{Name: "a", Labels: map[string]string{"host": "A", "zone": "1", "ssd": ""}}},
		{ObjectMeta: metav1.ObjectMeta{Name: "b", Labels: map[string]string{"host": "B", "zone": "1"}}},
	}
	type all = []corev1.NodeSelectorRequirement
	type terms = []corev1.NodeSelectorTerm
	has := func(key string, operator corev1.NodeSelectorOperator, values ...string) all {
		return all{{Key: key, Operator: operator, Values: values}}
	}
	const onA, none = "map[a:[pv (shop/data)]]", "map[]"
	for name, c := range map[string]struct {
		terms terms
		want  string
	}{
		"no affinity":         {nil, none},
		"by label":            {terms{{MatchExpressions: has("host", "In", "A", "gone")}}, onA},
		"by name":             {terms{{MatchFields: has("metadata.name", "In", "a")}}, onA},
		"another Node can":    {terms{{MatchExpressions: has("zone", "In", "1")}}, none},
		"all requirements":    {terms{{MatchExpressions: append(has("zone", "In", "1"), has("ssd", "Exists")...)}}, onA},
		"any term":            {terms{{MatchExpressions: has("host", "In", "A")}, {MatchExpressions: has("host", "NotIn", "A")}}, none},
		"an empty term":       {terms{{}, {MatchExpressions: has("host", "In", "A")}}, onA},
		"an unknown operator": {terms{{MatchExpressions: has("host", "Like", "A")}}, none},
	} {
		volume := corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "pv"}}
		volume.Spec.ClaimRef = &corev1.ObjectReference{Namespace: "shop", Name: "data"}
		if c.terms != nil {
			volume.Spec.NodeAffinity = &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: c.terms}}
		}
		if got := fmt.Sprint(boundVolumes([]corev1.PersistentVolume{volume}, nodes)); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
