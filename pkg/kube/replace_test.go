package kube

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
)

func readyReplica(name string) *corev1.Pod {
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: "shop", Name: name, OwnerReferences: []metav1.OwnerReference{{Kind: "ReplicaSet", UID: "web", Controller: new(true)}},
		},
		Status: corev1.PodStatus{
			Phase: corev1.PodRunning, Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}},
		},
	}
}

func TestOnlyReplicasCountAsReplaceable(t *testing.T) {
	for kind, want := range map[string]bool{"StatefulSet": true, "Job": false, "Workflow": false, "Node": false} {
		pod := readyReplica("a")
		pod.OwnerReferences[0].Kind = kind
		if got := outdatedPod(pod).Owner != ""; got != want {
			t.Errorf("%s: got %t", kind, got)
		}
	}
}

func TestReplacePods(t *testing.T) {
	for name, c := range map[string]struct {
		blockedFor time.Duration // by a PodDisruptionBudget
		replaced   bool
		evicted    []string
		err        string
	}{
		"the budget allows it later":  {30 * time.Second, true, []string{"a", "b"}, ""},
		"the budget never allows it":  {time.Hour, true, nil, "disruption budget"},
		"the first replacement fails": {0, false, []string{"a"}, "isn't ready"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var evicted, reasons []string
			a, b, start := readyReplica("a"), readyReplica("b"), time.Now()
			client := fake.NewClientset(a, b)
			client.PrependReactor("create", "pods", func(action clienttesting.Action) (bool, runtime.Object, error) {
				if time.Since(start) < c.blockedFor {
					return true, nil, apierrors.NewTooManyRequests("it would violate the pod's disruption budget", 0)
				}
				pod := action.(clienttesting.CreateAction).GetObject().(*policyv1.Eviction).Name
				evicted = append(evicted, pod)
				err := client.Tracker().Delete(action.GetResource(), "shop", pod)
				if err == nil && c.replaced {
					err = client.Tracker().Add(readyReplica("new-" + pod))
				}
				return true, nil, err
			})
			err := (&Cluster{Client: client}).ReplacePods(t.Context(), []OutdatedPod{outdatedPod(a), outdatedPod(b)}, time.Minute,
				func(reason string) { reasons = append(reasons, reason) })
			if (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
				t.Errorf("%s: got %v, want %q", name, err, c.err)
			}
			if !slices.Equal(evicted, c.evicted) || len(slices.Compact(reasons)) != 1 {
				t.Errorf("%s: evicted %q, want %q; its reasons to wait were %q, want one", name, evicted, c.evicted, reasons)
			}
		})
	}
}

func TestReplacePodsWaitsForAnEarlierReplacement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, starting, start := readyReplica("old"), readyReplica("starting"), time.Now()
		starting.Status = corev1.PodStatus{Phase: corev1.PodPending}
		client := fake.NewClientset(old, starting)
		var evictedAfter time.Duration
		client.PrependReactor("create", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
			evictedAfter = time.Since(start)
			return true, nil, nil
		})
		err := (&Cluster{Client: client}).ReplacePods(t.Context(), []OutdatedPod{outdatedPod(old)}, time.Minute, func(string) {})
		if err != nil || evictedAfter != startingTime {
			t.Errorf("evicted the last ready pod after %s: %v", evictedAfter, err)
		}
	})
}
