package node

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
)

// site has the Nodes cp3, w1 and w2, and the StatefulSet owner with two replicas. Nothing replaces its pods but the test.
type site struct {
	*testing.T
	client *fake.Clientset
}

func newSite(t *testing.T) site {
	client, _ := cluster()
	s := site{t, client}
	for _, name := range []string{"w1", "w2"} {
		s.add(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"name": name}}})
	}
	s.add(&appsv1.StatefulSet{
		ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "owner"}, Spec: appsv1.StatefulSetSpec{Replicas: new(int32(2))},
	})
	return s
}

func (s site) add(objects ...runtime.Object) {
	for _, o := range objects {
		s.expect(s.client.Tracker().Add(o), "")
	}
}

// expect fails unless the error has this text. An empty text stands for no error.
func (s site) expect(err error, text string) {
	s.Helper()
	if (err == nil) != (text == "") || !strings.Contains(fmt.Sprint(err), text) {
		s.Fatalf("got %v, want %q", err, text)
	}
}

func (s site) drainer(node string) *Drainer {
	return &Drainer{Client: s.client, Name: node, Options: Options{GracePeriod: -1, WorkloadTimeout: time.Minute, PodSelector: "on=" + node}}
}

func (s site) drain(node string) error {
	s.expect(s.drainer(node).Cordon(s.Context()), "")
	return s.drainer(node).Drain(s.Context(), time.Minute)
}

func (s site) uncordon(node string) { s.expect(s.drainer(node).Uncordon(s.Context()), "") }

func (s site) await(timeout time.Duration) error {
	return AwaitWorkloads(s.Context(), s.client, timeout, func(string) {})
}

// replica returns a pod on a Node. It also has a label for that, because the fake API ignores field selectors.
func replica(name, node string, condition corev1.PodCondition, change ...func(*corev1.Pod)) *corev1.Pod {
	p := pod(name, "StatefulSet", change...)
	p.Labels, p.Spec.NodeName, p.Status.Conditions = map[string]string{"on": node}, node, []corev1.PodCondition{condition}
	return p
}

func TestDrainsProtectWorkloads(t *testing.T) {
	ready := corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionTrue}
	unready := corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionFalse}
	noRoom := corev1.PodCondition{
		Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: corev1.PodReasonUnschedulable, Message: "no room",
	}
	drainFirst := func(s site) {
		s.add(replica("a", "w1", ready), replica("b", "w2", ready))
		s.expect(s.drain("w1"), "")
	}
	withoutRoom := func(s site) {
		s.add(replica("a", "w1", ready), replica("b", "w1", ready))
		time.AfterFunc(10*time.Second, func() { s.add(replica("c", "", noRoom)) })
	}
	for name, run := range map[string]func(site){
		"the next host waits for a new pod": func(s site) {
			drainFirst(s)
			time.AfterFunc(30*time.Second, func() { s.add(replica("c", "cp3", ready)) })
			began := time.Now()
			if s.expect(s.drain("w2"), ""); time.Since(began) < 30*time.Second {
				s.Error("it hasn't waited")
			}
		},
		"every later run stops if no pod starts": func(s site) {
			drainFirst(s)
			s.uncordon("w1")
			s.add(replica("c", "", noRoom))
			for range 2 {
				s.expect(s.await(time.Minute), "StatefulSet default/owner has 1 of 2 pods")
			}
			s.expect(s.drain("w2"), "no room")
		},
		"a pod may wait for the drained Node, unless the last one is next": func(s site) {
			drainFirst(s)
			s.add(replica("c", "", noRoom))
			s.expect(s.await(time.Minute), "")
			s.expect(s.drain("w2"), "1 of 2 pods")
		},
		"the last replica on a Node stays until another Node has one": func(s site) {
			s.add(replica("a", "w1", ready), replica("b", "w1", ready))
			for range 2 {
				s.expect(s.drain("w1"), "only has an available pod on w1")
			}
			s.add(replica("c", "w2", ready))
			s.expect(s.drain("w1"), "")
		},
		"unless it fits nowhere else": func(s site) {
			withoutRoom(s)
			s.expect(s.drain("w1"), "")
		},
		"one of its pods has found room": func(s site) {
			withoutRoom(s)
			time.AfterFunc(time.Second, func() { s.add(replica("d", "w2", unready)) })
			s.expect(s.drain("w1"), "only has an available pod on w1")
		},
		"its template names the Node": func(s site) {
			set := &appsv1.StatefulSet{ObjectMeta: metav1.ObjectMeta{Name: "owner"}}
			set.Spec.Template.Spec.NodeName = "w1"
			_, err := s.client.AppsV1().StatefulSets("default").Update(s.Context(), set, metav1.UpdateOptions{})
			s.expect(err, "")
			s.add(replica("a", "w1", ready), replica("b", "w1", ready))
			s.expect(s.drain("w1"), "")
		},
		"it only lacks room because of another drain": func(s site) {
			s.expect(s.drain("w2"), "")
			withoutRoom(s)
			s.expect(s.drain("w1"), "while w2 is drained")
		},
		"the other drained Node wouldn't accept it": func(s site) {
			taints := []corev1.Taint{{Key: "gpu", Effect: corev1.TaintEffectNoSchedule}}
			s.add(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "w3"}, Spec: corev1.NodeSpec{Taints: taints}})
			s.expect(s.drain("w3"), "")
			withoutRoom(s)
			s.expect(s.drain("w1"), "")
		},
		"a pod that had no room before proves nothing": func(s site) {
			s.add(replica("a", "w1", ready), replica("b", "w1", ready), replica("c", "", noRoom))
			s.expect(s.drain("w1"), "only has an available pod on w1")
		},
		"nor does it count once its update is undone": func(s site) {
			stuck := replica("stuck", "", noRoom)
			stuck.Labels[appsv1.StatefulSetRevisionLabel] = "2"
			s.add(stuck)
			withoutRoom(s)
			time.AfterFunc(time.Second, func() { _ = s.client.CoreV1().Pods("default").Delete(s.Context(), "stuck", metav1.DeleteOptions{}) })
			s.expect(s.drain("w1"), "")
		},
		"a workload that has recovered may break for another reason": func(s site) {
			drainFirst(s)
			s.expect(s.drainer("w2").AwaitEvicted(s.Context()), "")
			s.expect(s.drainer("w1").AwaitEvicted(s.Context()), "1 of 2 pods")
			s.add(replica("c", "cp3", ready))
			s.expect(s.drainer("w1").AwaitEvicted(s.Context()), "")
			s.expect(s.client.CoreV1().Pods("default").Delete(s.Context(), "c", metav1.DeleteOptions{}), "")
			s.expect(s.await(time.Minute), "")
		},
		"replicas that share a disk move together": func(s site) {
			mount := func(p *corev1.Pod) {
				claim := &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}
				p.Spec.Volumes = []corev1.Volume{{VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: claim}}}
			}
			s.add(replica("a", "w1", ready, mount), replica("b", "w1", ready, mount), &corev1.PersistentVolumeClaim{
				ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "data"}, Spec: corev1.PersistentVolumeClaimSpec{VolumeName: "disk"},
			}, &corev1.PersistentVolume{
				ObjectMeta: metav1.ObjectMeta{Name: "disk"},
				Spec:       corev1.PersistentVolumeSpec{AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce}},
			})
			s.expect(s.drain("w1"), "")
		},
		"it only runs once": func(s site) {
			s.add(replica("a", "w1", ready, func(p *corev1.Pod) { p.Spec.RestartPolicy = corev1.RestartPolicyNever }))
			s.expect(s.drain("w1"), "")
			s.expect(s.await(time.Minute), "")
		},
		"the user doesn't want to wait": func(s site) {
			drainFirst(s)
			s.expect(s.await(0), "")
			s.expect(s.drain("w2"), "")
		},
		"a day later, the cause is another one, unless the Node is still drained": func(s site) {
			drainFirst(s)
			time.Sleep(24 * time.Hour)
			s.expect(s.drain("w2"), "1 of 2 pods")
			s.uncordon("w1")
			s.expect(s.await(time.Minute), "")
		},
		"the user has deleted the workload": func(s site) {
			drainFirst(s)
			s.expect(s.client.AppsV1().StatefulSets("default").Delete(s.Context(), "owner", metav1.DeleteOptions{}), "")
			s.expect(s.await(time.Minute), "")
		},
		"it was already broken": func(s site) {
			s.add(replica("a", "w1", unready), replica("b", "w2", ready))
			s.expect(s.drain("w1"), "")
			s.expect(s.await(time.Minute), "")
		},
		"it can only run on this host": func(s site) {
			s.add(replica("a", "w1", ready, func(p *corev1.Pod) { p.Spec.NodeSelector = map[string]string{"name": "w1"} }))
			s.expect(s.drain("w1"), "")
			s.expect(s.await(time.Minute), "")
		},
		"a budget that allows no eviction is only listed": func(s site) {
			for node, allowed := range map[string]int32{"w1": 0, "w2": 1} {
				s.add(replica(node, node, ready), &policyv1.PodDisruptionBudget{
					ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: node},
					Spec:       policyv1.PodDisruptionBudgetSpec{Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"on": node}}},
					Status:     policyv1.PodDisruptionBudgetStatus{DisruptionsAllowed: allowed},
				})
			}
			for node, want := range map[string]string{"w1": "[default/w1]", "w2": "[]"} {
				if _, budgets, err := s.drainer(node).Pods(s.Context()); err != nil || fmt.Sprint(budgets) != want {
					s.Errorf("%s: got %v, %v", node, budgets, err)
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { run(newSite(t)) }) })
	}
}
