package kube

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// SystemPod is a pod of one of k0s's own components that isn't ready.
type SystemPod struct {
	Name     string    // empty if a Deployment has no pod
	Node     string    // empty if it has none
	Problem  string    // see PodProblem
	Since    time.Time // when it was last ready, or was created
	Crashing bool      `json:",omitempty"` // it may be ready for a moment after each start
}

// systemPods selects the pods that k0s deploys (k0s v1.36.3, pkg/component/controller and static/manifests).
const systemPods = "k8s-app in (kube-dns,kube-proxy,kube-router,calico-node,calico-kube-controllers,metrics-server," +
	agents + ")"

// FailingSystemPods returns the pods of k0s's own components that aren't ready. A pod without a Node only counts
// if its component has no ready one, because replicas avoid each other.
func (c *Cluster) FailingSystemPods(ctx context.Context) ([]SystemPod, error) {
	selector := metav1.ListOptions{LabelSelector: systemPods}
	var list *corev1.PodList
	var deployments *appsv1.DeploymentList
	var listing errgroup.Group
	listing.Go(func() (err error) {
		list, err = c.Client.CoreV1().Pods(metav1.NamespaceSystem).List(ctx, selector)
		return err
	})
	listing.Go(func() (err error) {
		deployments, err = c.Client.AppsV1().Deployments(metav1.NamespaceSystem).List(ctx, selector)
		return err
	})
	if err := listing.Wait(); err != nil {
		return nil, fmt.Errorf("listing k0s's pods: %w", err)
	}
	failing := missingPods(deployments.Items, list.Items)
	for _, pod := range list.Items {
		p := SystemPod{Name: pod.Name, Node: pod.Spec.NodeName, Problem: PodProblem(&pod, nil), Since: pod.CreationTimestamp.Time}
		if p.Problem == "" {
			continue
		}
		for _, condition := range pod.Status.Conditions {
			if condition.Type == corev1.PodReady {
				p.Since = condition.LastTransitionTime.Time
			}
		}
		for _, status := range pod.Status.ContainerStatuses {
			p.Crashing = p.Crashing || status.State.Waiting != nil && status.State.Waiting.Reason == "CrashLoopBackOff"
		}
		hasReadyReplica := slices.ContainsFunc(list.Items, func(other corev1.Pod) bool {
			return other.Labels["k8s-app"] == pod.Labels["k8s-app"] && PodProblem(&other, nil) == ""
		})
		if p.Node != "" || !hasReadyReplica {
			failing = append(failing, p)
		}
	}
	return failing, nil
}

// missingPods returns an entry for each Deployment whose component has no pod. Users may scale one down, unless it's DNS.
func missingPods(deployments []appsv1.Deployment, pods []corev1.Pod) (missing []SystemPod) {
	for _, d := range deployments {
		component, reason := d.Labels["k8s-app"], ""
		for _, condition := range d.Status.Conditions {
			if condition.Type == appsv1.DeploymentReplicaFailure {
				reason = condition.Message
			}
		}
		if component == "kube-dns" && d.Spec.Replicas != nil && *d.Spec.Replicas == 0 {
			reason = "it's scaled to 0"
		}
		if reason != "" && !slices.ContainsFunc(pods, func(pod corev1.Pod) bool { return pod.Labels["k8s-app"] == component }) {
			missing = append(missing, SystemPod{Problem: "Deployment " + d.Name + " has no pod: " + reason, Since: d.CreationTimestamp.Time})
		}
	}
	return missing
}

// PodProblem returns the pod's name and node, and the reason why it isn't ready. It returns "" for a pod that's ready,
// and for one that has finished or is being deleted, because another pod replaces it.
func PodProblem(pod *corev1.Pod, events []corev1.Event) string {
	if pod.DeletionTimestamp != nil || pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed {
		return ""
	}
	for _, condition := range pod.Status.Conditions {
		if condition.Type == corev1.PodReady && condition.Status == corev1.ConditionTrue {
			return ""
		}
	}
	name := "pod " + pod.Name
	if pod.Spec.NodeName != "" {
		name += " on " + pod.Spec.NodeName
	}
	return name + ": " + notReadyReason(pod, events)
}

// notReadyReason gets the reason from the pod's status. While a pod waits for its network or volumes, only its events
// contain the reason, so it uses the latest one.
func notReadyReason(pod *corev1.Pod, events []corev1.Event) string {
	for _, condition := range pod.Status.Conditions {
		if condition.Type == corev1.PodScheduled && condition.Status == corev1.ConditionFalse {
			return withMessage(condition.Reason, condition.Message)
		}
	}
	for _, container := range pod.Status.ContainerStatuses {
		waiting, last := container.State.Waiting, container.LastTerminationState.Terminated
		switch {
		case container.State.Terminated != nil:
			return exitReason(container.State.Terminated)
		case waiting == nil || waiting.Reason == "ContainerCreating" || waiting.Reason == "PodInitializing":
		case waiting.Reason == "CrashLoopBackOff" && last != nil:
			return waiting.Reason + ": " + exitReason(last)
		default:
			return withMessage(waiting.Reason, waiting.Message)
		}
	}
	var latest *corev1.Event
	for i := range events {
		e := &events[i]
		// The kubelet repeats SandboxChanged after every FailedCreatePodSandBox, which has the cause.
		if e.InvolvedObject.Kind == "Pod" && e.InvolvedObject.Name == pod.Name && e.Reason != "SandboxChanged" &&
			(latest == nil || !e.LastTimestamp.Before(&latest.LastTimestamp)) {
			latest = e
		}
	}
	if latest == nil {
		return "not ready yet"
	}
	return withMessage(latest.Reason, latest.Message)
}

// exitReason includes the last line of the container's termination message, because that's usually the error.
func exitReason(ended *corev1.ContainerStateTerminated) string {
	lines := strings.Split(strings.TrimSpace(ended.Message), "\n")
	return withMessage(fmt.Sprintf("%s (exit code %d)", ended.Reason, ended.ExitCode), lines[len(lines)-1])
}

func withMessage(reason, message string) string {
	return strings.TrimSuffix(reason+": "+message, ": ")
}
