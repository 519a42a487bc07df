package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/kubectl/pkg/util/podutils"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// workload is an object that replaces its pods, such as a Deployment, a StatefulSet, or an operator's own kind.
type workload struct {
	Namespace string `json:"namespace"`
	Kind      string `json:"kind"`
	Name      string `json:"name"`
}

func (w workload) String() string { return w.Kind + " " + w.Namespace + "/" + w.Name }

// workloadOf returns the workload of a pod. Pods that end by themselves don't count, such as those of Jobs.
func workloadOf(pod *corev1.Pod) (workload, bool) {
	owner, policy := metav1.GetControllerOf(pod), pod.Spec.RestartPolicy
	if owner == nil || policy == corev1.RestartPolicyNever || policy == corev1.RestartPolicyOnFailure {
		return workload{}, false
	}
	w := workload{pod.Namespace, owner.Kind, owner.Name}
	// A Deployment names its ReplicaSets like this, and replaces them in an update.
	if name, found := strings.CutSuffix(w.Name, "-"+pod.Labels[appsv1.DefaultDeploymentUniqueLabelKey]); found {
		w.Kind, w.Name = "Deployment", name
	}
	return w, true
}

// replicas is the state of a workload.
type replicas struct {
	pods     []corev1.Pod // without those that are being deleted
	desired  *int32       // nil for an operator's kind
	minReady int32        // seconds for which a pod has to be ready until it's available
	pinned   bool         // its template names a Node
	failure  string       // why it can't create pods
}

// available counts the available pods, except for those on some Nodes.
func (r replicas) available(except ...string) int {
	count := 0
	for _, pod := range r.pods {
		if podutils.IsPodAvailable(&pod, r.minReady, metav1.Now()) && !slices.Contains(except, pod.Spec.NodeName) {
			count++
		}
	}
	return count
}

// startsElsewhere reports whether a pod has found room on another Node than this one, and hasn't ended.
func (r replicas) startsElsewhere(node string) bool {
	return slices.ContainsFunc(r.pods, func(pod corev1.Pod) bool {
		ended := pod.Status.Phase == corev1.PodFailed || pod.Status.Phase == corev1.PodSucceeded
		return pod.Spec.NodeName != "" && pod.Spec.NodeName != node && !ended
	})
}

// unschedulable counts the pods of each revision for which no Node has room, or the right labels.
func (r replicas) unschedulable() map[string]int {
	counts := map[string]int{}
	for _, pod := range r.pods {
		if slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
			return c.Type == corev1.PodScheduled && c.Reason == corev1.PodReasonUnschedulable
		}) {
			counts[pod.Labels[appsv1.DefaultDeploymentUniqueLabelKey]+pod.Labels[appsv1.StatefulSetRevisionLabel]]++
		}
	}
	return counts
}

// survey reads workloads. It lists the pods of each namespace, and the Nodes, only once.
type survey struct {
	client kubernetes.Interface
	pods   map[string][]corev1.Pod
	nodes  []corev1.Node
}

func newSurvey(ctx context.Context, client kubernetes.Interface) (*survey, error) {
	nodes, err := client.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("listing Nodes: %w", err)
	}
	return &survey{client: client, pods: map[string][]corev1.Pod{}, nodes: nodes.Items}, nil
}

// inService reports whether a Node exists, and accepts pods.
func (s *survey) inService(name string) bool {
	return slices.ContainsFunc(s.nodes, func(n corev1.Node) bool { return n.Name == name && !n.Spec.Unschedulable })
}

// isDrained reports whether one of our commands has cordoned a Node.
func (s *survey) isDrained(name string) bool {
	return slices.ContainsFunc(s.nodes, func(n corev1.Node) bool { return n.Name == name && kube.NodeOf(&n).CordonedByUs })
}

func (s *survey) replicas(ctx context.Context, w workload) (replicas, error) {
	if _, listed := s.pods[w.Namespace]; !listed {
		list, err := s.client.CoreV1().Pods(w.Namespace).List(ctx, metav1.ListOptions{})
		if err != nil {
			return replicas{}, fmt.Errorf("listing the pods of %s: %w", w, err)
		}
		s.pods[w.Namespace] = list.Items
	}
	r, err := s.specOf(ctx, w)
	if apierrors.IsNotFound(err) { // the user has deleted it, or it's an operator's kind with the same name
		return replicas{desired: new(int32(0))}, nil
	}
	if err != nil {
		return r, fmt.Errorf("reading %s: %w", w, err)
	}
	for _, pod := range s.pods[w.Namespace] {
		if owner, _ := workloadOf(&pod); owner == w && pod.DeletionTimestamp == nil {
			r.pods = append(r.pods, pod)
		}
	}
	return r, nil
}

func specified(desired *int32, minReady int32, template *corev1.PodTemplateSpec) replicas {
	return replicas{desired: desired, minReady: minReady, pinned: template.Spec.NodeName != ""}
}

// specOf returns what a workload's own object says.
func (s *survey) specOf(ctx context.Context, w workload) (replicas, error) {
	apps, options := s.client.AppsV1(), metav1.GetOptions{}
	switch w.Kind {
	case "Deployment":
		d, err := apps.Deployments(w.Namespace).Get(ctx, w.Name, options)
		if err != nil {
			return replicas{}, err
		}
		r := specified(d.Spec.Replicas, d.Spec.MinReadySeconds, &d.Spec.Template)
		for _, c := range d.Status.Conditions {
			if c.Type == appsv1.DeploymentReplicaFailure {
				r.failure = c.Message
			}
		}
		return r, nil
	case "StatefulSet":
		set, err := apps.StatefulSets(w.Namespace).Get(ctx, w.Name, options)
		if err != nil {
			return replicas{}, err
		}
		return specified(set.Spec.Replicas, set.Spec.MinReadySeconds, &set.Spec.Template), nil
	case "ReplicaSet":
		set, err := apps.ReplicaSets(w.Namespace).Get(ctx, w.Name, options)
		if err != nil {
			return replicas{}, err
		}
		return specified(set.Spec.Replicas, set.Spec.MinReadySeconds, &set.Spec.Template), nil
	}
	return replicas{}, nil
}

// isBound reports whether no other Node could run a workload, because of its own affinity or that of its volumes.
func (s *survey) isBound(ctx context.Context, r replicas, node string) (bool, error) {
	for _, pod := range r.pods {
		if pod.Spec.NodeName != node {
			return false, nil
		}
		if others, err := s.otherNodes(ctx, &pod); err != nil || len(others) > 0 && !r.pinned {
			return false, err
		}
	}
	return true, nil
}

// otherNodes returns the Nodes that a pod could move to, according to taints, its own affinity and that of its volumes.
func (s *survey) otherNodes(ctx context.Context, pod *corev1.Pod) (nodes []corev1.Node, err error) {
	volumes, err := s.volumes(ctx, pod)
	if err != nil {
		return nil, err
	}
	own := nodeaffinity.GetRequiredNodeAffinity(pod)
	for _, n := range s.nodes {
		fits, _ := own.Match(&n) // the scheduler doesn't use a Node after an error either
		for _, volume := range volumes {
			if affinity := volume.Spec.NodeAffinity; fits && affinity != nil && affinity.Required != nil {
				fits, _ = nodeaffinity.NewLazyErrorNodeSelector(affinity.Required).Match(&n)
			}
		}
		if fits && n.Name != pod.Spec.NodeName && tolerates(pod, &n) {
			nodes = append(nodes, n)
		}
	}
	return nodes, nil
}

// needOneNode reports whether pods share a volume that only one Node can use at a time. They can only move together.
func (s *survey) needOneNode(ctx context.Context, r replicas) (bool, error) {
	users := map[string]string{}
	for _, pod := range r.pods {
		volumes, err := s.volumes(ctx, &pod)
		if err != nil {
			return false, err
		}
		for _, volume := range volumes {
			modes := volume.Spec.AccessModes
			manyNodes := slices.Contains(modes, corev1.ReadWriteMany) || slices.Contains(modes, corev1.ReadOnlyMany)
			if user, used := users[volume.Name]; used && user != pod.Name && !manyNodes {
				return true, nil
			}
			users[volume.Name] = pod.Name
		}
	}
	return false, nil
}

// volumes returns the PersistentVolumes that a pod's claims are bound to.
func (s *survey) volumes(ctx context.Context, pod *corev1.Pod) ([]*corev1.PersistentVolume, error) {
	var volumes []*corev1.PersistentVolume
	core := s.client.CoreV1()
	for _, v := range pod.Spec.Volumes {
		if v.PersistentVolumeClaim == nil {
			continue
		}
		claim, err := core.PersistentVolumeClaims(pod.Namespace).Get(ctx, v.PersistentVolumeClaim.ClaimName, metav1.GetOptions{})
		var volume *corev1.PersistentVolume
		if err == nil && claim.Spec.VolumeName != "" {
			volume, err = core.PersistentVolumes().Get(ctx, claim.Spec.VolumeName, metav1.GetOptions{})
		}
		switch {
		case apierrors.IsNotFound(err):
		case err != nil:
			return nil, fmt.Errorf("reading the volumes of pod %s/%s: %w", pod.Namespace, pod.Name, err)
		case volume != nil:
			volumes = append(volumes, volume)
		}
	}
	return volumes, nil
}

// reason says why a workload lacks pods.
func (s *survey) reason(ctx context.Context, w workload, r replicas) string {
	events, err := s.client.CoreV1().Events(w.Namespace).List(ctx, metav1.ListOptions{FieldSelector: "type=Warning"})
	if err != nil { // the pods still have a status
		events = &corev1.EventList{}
	}
	for _, pod := range r.pods {
		if problem := kube.PodProblem(&pod, events.Items); problem != "" {
			return strings.Join(strings.Fields(problem), " ") // with lines of its own, a kubelet could imitate a fix
		}
	}
	for _, e := range events.Items {
		if e.InvolvedObject.Kind == w.Kind && e.InvolvedObject.Name == w.Name && e.Reason == "FailedCreate" {
			r.failure = e.Message
		}
	}
	if r.failure != "" {
		return r.failure
	}
	if r.minReady > 0 {
		return fmt.Sprint("its pods have to be ready for ", time.Duration(r.minReady)*time.Second)
	}
	return "it hasn't replaced them yet"
}
