// Package node drains a Node like `kubectl drain`. It also waits until the evicted workloads have recovered.
package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/kubectl/pkg/drain"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// Options are the options of kubectl drain.
type Options struct {
	GracePeriod        int  // in seconds; if negative, each pod's own grace period applies
	Force              bool // also delete pods that no controller would create again
	IgnoreDaemonSets   bool
	DeleteEmptyDirData bool
	DisableEviction    bool // delete pods instead of evicting them, which ignores PodDisruptionBudgets
	PodSelector        string
	SkipWait           int           // if above 0, don't wait for pods that were deleted more than this many seconds ago
	Timeout            time.Duration // if above 0, it replaces the argument of Drain
	Taint              string        // as KEY=VALUE:EFFECT; the Node has it from Drain until Uncordon
	// WorkloadTimeout limits how long evicted workloads may take to recover. If it's 0, a drain doesn't protect them.
	WorkloadTimeout time.Duration
}

// WithTaint returns the options with another taint.
func (o Options) WithTaint(taint string) Options {
	o.Taint = taint
	return o
}

// Drainer drains one Node.
type Drainer struct {
	Client  kubernetes.Interface
	Name    string
	Options Options
	// Observe receives a line for each pod that was deleted or can't be evicted yet. It may be nil.
	Observe func(text string)
}

func (d *Drainer) observe(text string) {
	if d.Observe != nil {
		d.Observe(text)
	}
}

const (
	// retryEviction is the time that kubectl drain waits before it retries an eviction that a PodDisruptionBudget
	// refused.
	retryEviction = 5 * time.Second
	chunkSize     = 500
)

// helper needs a timeout above 0 for a drain, because kubectl waits forever if it's 0.
func (d *Drainer) helper(ctx context.Context, timeout time.Duration) *drain.Helper {
	return &drain.Helper{
		Ctx: ctx, Client: d.Client, Timeout: timeout, ChunkSize: chunkSize,
		Force: d.Options.Force, GracePeriodSeconds: d.Options.GracePeriod,
		IgnoreAllDaemonSets: d.Options.IgnoreDaemonSets,
		// kubectl's own check allows no exceptions, so protectEmptyDirs replaces it.
		DeleteEmptyDirData: true, AdditionalFilters: []drain.PodFilter{d.protectEmptyDirs},
		DisableEviction: d.Options.DisableEviction,
		PodSelector:     d.Options.PodSelector, SkipWaitForDeleteTimeoutSeconds: d.Options.SkipWait,
		EvictErrorRetryDelay: retryEviction,
		Out:                  io.Discard,
		ErrOut:               lines{d.observe},
		OnPodDeletionOrEvictionFinished: func(pod *corev1.Pod, _ bool, err error) {
			if err == nil {
				d.observe("pod " + pod.Namespace + "/" + pod.Name + " deleted")
			}
		},
	}
}

// protectEmptyDirs refuses to evict pods that would lose data, like kubectl drain without --delete-emptydir-data.
func (d *Drainer) protectEmptyDirs(pod corev1.Pod) drain.PodDeleteStatus {
	finished := pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
	if d.Options.DeleteEmptyDirData || finished || !slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool {
		return v.EmptyDir != nil && !isScratch(&pod, v.Name)
	}) {
		return drain.MakePodDeleteStatusOkay()
	}
	return drain.MakePodDeleteStatusWithError("Pods with local storage (use --delete-emptydir-data to override)")
}

// isScratch reports whether a volume is the emptyDir of k0s's own metrics-server. It only contains a certificate that
// metrics-server creates at every start. The check uses the service account rather than labels: any pod can have those
// labels, but only users who can create pods in kube-system can use that account.
func isScratch(pod *corev1.Pod, volume string) bool {
	isMetricsServer := pod.Namespace == metav1.NamespaceSystem && pod.Spec.ServiceAccountName == "metrics-server"
	return isMetricsServer && volume == "tmp-dir"
}

// lines passes on kubectl's output line by line.
type lines struct{ observe func(text string) }

func (l lines) Write(p []byte) (int, error) {
	for line := range strings.Lines(string(p)) {
		if line = strings.TrimSpace(line); line != "" {
			l.observe(line)
		}
	}
	return len(p), nil
}

// Pods lists the pods that a drain would evict, and the PodDisruptionBudgets that don't allow that now, as
// "namespace/name". If some pods prevent the drain, the error names them and the flag that allows it.
func (d *Drainer) Pods(ctx context.Context) (pods, budgets []string, err error) {
	list, err := d.podsToEvict(ctx)
	if err == nil {
		budgets, err = d.exhaustedBudgets(ctx, list.Pods())
	}
	if err != nil {
		return nil, nil, fmt.Errorf("draining %s: %w", d.Name, err)
	}
	for _, pod := range list.Pods() {
		pods = append(pods, pod.Namespace+"/"+pod.Name)
	}
	return pods, budgets, nil
}

// podsToEvict ignores the selector if the taint evicts all pods anyway. Otherwise, nothing would protect the others.
func (d *Drainer) podsToEvict(ctx context.Context) (*drain.PodDeleteList, error) {
	helper := d.helper(ctx, 0)
	if strings.HasSuffix(d.Options.Taint, ":"+string(corev1.TaintEffectNoExecute)) {
		helper.PodSelector = ""
	}
	list, errs := helper.GetPodsForDeletion(d.Name)
	return list, errors.Join(errs...)
}

// Cordon marks the Node as unschedulable. If the Node doesn't exist, that's not an error.
func (d *Drainer) Cordon(ctx context.Context) error {
	return d.patchIf(ctx, "cordoning", func(n *corev1.Node) bool { return !n.Spec.Unschedulable },
		`{"metadata":{"annotations":{"`+kube.CordonAnnotation+`":"true"}},"spec":{"unschedulable":true}}`)
}

// Uncordon undoes Cordon and the taint of Drain, also those of an earlier run. A Node that the user has cordoned stays
// unschedulable.
func (d *Drainer) Uncordon(ctx context.Context) error {
	if err := d.update(ctx, "removing the taint from", removeTaint); err != nil {
		return err
	}
	return d.patchIf(ctx, "uncordoning", func(n *corev1.Node) bool { return n.Annotations[kube.CordonAnnotation] != "" },
		`{"metadata":{"annotations":{"`+kube.CordonAnnotation+`":null}},"spec":{"unschedulable":null}}`)
}

func (d *Drainer) patchIf(ctx context.Context, action string, needed func(*corev1.Node) bool, patch string) error {
	nodes := d.Client.CoreV1().Nodes()
	node, err := nodes.Get(ctx, d.Name, metav1.GetOptions{})
	if err == nil && needed(node) {
		_, err = nodes.Patch(ctx, d.Name, types.MergePatchType, []byte(patch), metav1.PatchOptions{})
	}
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("%s %s: %w", action, d.Name, err)
	}
	return nil
}

// Drain evicts the pods, and waits until they're deleted. It first waits until their workloads have recovered from other
// drains. If all replicas of a workload are on this Node, one of them stays until another Node has one.
func (d *Drainer) Drain(ctx context.Context, timeout time.Duration) error {
	if err := d.drain(ctx, timeout); err != nil {
		return fmt.Errorf("draining %s: %w", d.Name, err)
	}
	return nil
}

func (d *Drainer) drain(ctx context.Context, timeout time.Duration) error {
	list, err := d.podsToEvict(ctx)
	if err != nil {
		return err
	}
	pods := list.Pods()
	last, err := d.noteEvictions(ctx, pods)
	if err != nil {
		return err
	}
	if len(last) > 0 {
		first := slices.DeleteFunc(pods, func(pod corev1.Pod) bool {
			return slices.ContainsFunc(last, func(kept corev1.Pod) bool {
				return kept.Namespace == pod.Namespace && kept.Name == pod.Name
			})
		})
		if err := d.evict(ctx, first, timeout); err != nil {
			return err
		}
		if err := d.awaitReplacements(ctx, last); err != nil {
			return err
		}
		pods = last
	}
	if d.Options.Taint != "" { // only now, because it would also evict the pods that have to stay
		if err := d.update(ctx, "tainting", d.addTaint); err != nil {
			return err
		}
	}
	return d.evict(ctx, pods, timeout)
}

func (d *Drainer) evict(ctx context.Context, pods []corev1.Pod, timeout time.Duration) error {
	helper := d.helper(ctx, cmp.Or(d.Options.Timeout, timeout))
	deleter := *helper
	deleter.DisableEviction = true
	syncers := slices.DeleteFunc(slices.Clone(pods), func(pod corev1.Pod) bool { return !isSyncer(pod) })
	if err := deleter.DeleteOrEvictPods(syncers); err != nil {
		return err
	}
	if err := helper.DeleteOrEvictPods(slices.DeleteFunc(slices.Clone(pods), isSyncer)); err != nil {
		return fmt.Errorf("%w\nIf a PodDisruptionBudget is in the way, start more replicas, or raise --timeout. "+
			"--disable-eviction and --skip-drain ignore it, which can take an application down or cost a database its quorum", err)
	}
	return nil
}

// isSyncer reports whether a pod is the syncer's. Drains ignore its PodDisruptionBudget, which would block for good if only
// one Node may run it. Meanwhile, the command updates HAProxy itself.
func isSyncer(pod corev1.Pod) bool {
	return pod.Namespace == kube.SyncerNamespace && pod.Labels["app.kubernetes.io/name"] == kube.SyncerName
}
