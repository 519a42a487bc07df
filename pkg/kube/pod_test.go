package kube

import (
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestPodProblem(t *testing.T) {
	start := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	event := func(pod, reason, message string, after time.Duration) corev1.Event {
		return corev1.Event{
			InvolvedObject: corev1.ObjectReference{Kind: "Pod", Name: pod}, Reason: reason, Message: message,
			LastTimestamp: metav1.NewTime(start.Add(after)),
		}
	}
	condition := func(kind corev1.PodConditionType, status corev1.ConditionStatus, reason, message string) corev1.PodStatus {
		return corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: kind, Status: status, Reason: reason, Message: message}}}
	}
	container := func(state, last corev1.ContainerState) corev1.PodStatus {
		return corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{{State: state, LastTerminationState: last}}}
	}
	waiting := func(reason, message string) corev1.ContainerState {
		return corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason, Message: message}}
	}
	exited := func(reason string, code int32, message string) corev1.ContainerState {
		return corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{Reason: reason, ExitCode: code, Message: message}}
	}
	none := corev1.ContainerState{}
	creating := container(waiting("ContainerCreating", ""), none)
	now := metav1.NewTime(start)
	for name, c := range map[string]struct {
		pod    corev1.Pod
		events []corev1.Event
		want   string
	}{
		"ready":         {pod: corev1.Pod{Status: condition(corev1.PodReady, corev1.ConditionTrue, "", "")}},
		"being deleted": {pod: corev1.Pod{ObjectMeta: metav1.ObjectMeta{DeletionTimestamp: &now}, Status: creating}},
		"evicted":       {pod: corev1.Pod{Status: corev1.PodStatus{Phase: corev1.PodFailed, Reason: "Evicted"}}},
		"no node": {
			pod:  corev1.Pod{Status: condition(corev1.PodScheduled, corev1.ConditionFalse, "Unschedulable", "0/1 nodes are available")},
			want: "pod a: Unschedulable: 0/1 nodes are available",
		},
		"no image": {
			pod:  corev1.Pod{Spec: corev1.PodSpec{NodeName: "cp2"}, Status: container(waiting("ImagePullBackOff", "no such host"), none)},
			want: "pod a on cp2: ImagePullBackOff: no such host",
		},
		"reason without a message": {
			pod: corev1.Pod{Status: container(waiting("CreateContainerError", ""), none)}, want: "pod a: CreateContainerError",
		},
		"container that keeps exiting": {
			pod: corev1.Pod{Status: container(waiting("CrashLoopBackOff", "back-off 10s"),
				exited("Error", 1, "starting\nha-syncer: reading the SSH key: no such file\n"))},
			want: "pod a: CrashLoopBackOff: Error (exit code 1): ha-syncer: reading the SSH key: no such file",
		},
		"container that has just exited": {
			pod: corev1.Pod{Status: container(exited("OOMKilled", 137, ""), none)}, want: "pod a: OOMKilled (exit code 137)",
		},
		"missing image after an earlier exit": {
			pod: corev1.Pod{Status: container(waiting("ErrImagePull", "no such host"), exited("Error", 1, ""))}, want: "pod a: ErrImagePull: no such host",
		},
		"no network, reason only in events": {
			pod: corev1.Pod{Status: creating},
			events: []corev1.Event{
				event("a", "SandboxChanged", "it will be killed", 3*time.Second),
				event("a", "FailedCreatePodSandBox", "no CNI configuration", 2*time.Second),
				event("b", "FailedMount", "another pod's", 4*time.Second),
				event("a", "Scheduled", "assigned to cp2", 0),
			},
			want: "pod a: FailedCreatePodSandBox: no CNI configuration",
		},
		"event after an earlier failure": {
			pod: corev1.Pod{Status: creating},
			events: []corev1.Event{
				event("a", "FailedCreatePodSandBox", "no CNI configuration", 0), event("a", "Pulling", "pulling image x", time.Second),
			},
			want: "pod a: Pulling: pulling image x",
		},
		"no reason known": {pod: corev1.Pod{Status: creating}, want: "pod a: not ready yet"},
	} {
		t.Run(name, func(t *testing.T) {
			c.pod.Name = "a"
			if got := PodProblem(&c.pod, c.events); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestMissingPods(t *testing.T) {
	refused := []appsv1.DeploymentCondition{{Type: appsv1.DeploymentReplicaFailure, Message: "exceeded quota"}}
	for name, c := range map[string]struct {
		component  string
		replicas   int32
		conditions []appsv1.DeploymentCondition
		pods, want int
	}{
		"DNS is scaled down":               {"kube-dns", 0, nil, 0, 1},
		"the user has other pods for DNS":  {"kube-dns", 0, nil, 1, 0},
		"its pods are about to be created": {"kube-dns", 2, nil, 0, 0},
		"another component is scaled down": {"metrics-server", 0, nil, 0, 0},
		"its pods are refused":             {"metrics-server", 1, refused, 0, 1},
	} {
		meta := metav1.ObjectMeta{Labels: map[string]string{"k8s-app": c.component}}
		d := appsv1.Deployment{ObjectMeta: meta}
		d.Spec.Replicas, d.Status.Conditions = &c.replicas, c.conditions
		if got := missingPods([]appsv1.Deployment{d}, []corev1.Pod{{ObjectMeta: meta}}[:c.pods]); len(got) != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
