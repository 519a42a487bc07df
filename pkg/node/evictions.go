package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// Drains note what they evict in a ConfigMap, until the workloads have recovered. Otherwise, the next run would take a
// workload that this one has harmed for one that was already broken, and evict its remaining pods, too.
const (
	ledgerName = "kubectl-ha-evictions"
	ledgerKey  = "evictions"

	evictionLifetime = 12 * time.Hour // later, missing pods probably have another cause, unless the Node is still drained
	surveyInterval   = time.Second
)

// eviction says that a drain has evicted pods of a workload.
type eviction struct {
	Workload  workload  `json:"workload"`
	Node      string    `json:"node"`
	Available int       `json:"available"` // pods before the drain, on all Nodes
	Time      time.Time `json:"time"`
	// Stuck counts the pods of each revision that already fit on no Node, such as those of a failed update.
	Stuck map[string]int `json:"stuckPods,omitempty"`
}

// unplaced counts the pods that fit on no Node because of the drain.
func (e eviction) unplaced(r replicas) int {
	total := 0
	for revision, count := range r.unschedulable() {
		total += max(0, count-e.Stuck[revision])
	}
	return total
}

// ledger is the ConfigMap with the evictions.
type ledger struct {
	object    *corev1.ConfigMap // nil if it doesn't exist
	evictions []eviction
}

func readLedger(ctx context.Context, client kubernetes.Interface) (*ledger, error) {
	object, err := client.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, ledgerName, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return &ledger{}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading ConfigMap %s: %w", ledgerName, err)
	}
	l := &ledger{object: object}
	if json.Unmarshal([]byte(object.Data[ledgerKey]), &l.evictions) != nil {
		l.evictions = nil
	}
	return l, nil
}

// find returns what the drain of a Node has noted about a workload.
func (l *ledger) find(w workload, node string) (eviction, bool) {
	for _, e := range l.evictions {
		if e.Workload == w && e.Node == node {
			return e, true
		}
	}
	return eviction{}, false
}

// write fails if another drain has changed the ConfigMap since it was read. So drains that run at the same time don't
// overlook each other.
func (l *ledger) write(ctx context.Context, client kubernetes.Interface) error {
	text, err := json.Marshal(l.evictions)
	configMaps, data := client.CoreV1().ConfigMaps(metav1.NamespaceSystem), map[string]string{ledgerKey: string(text)}
	switch {
	case err != nil || l.object == nil && len(l.evictions) == 0:
	case l.object == nil:
		object := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: ledgerName}, Data: data}
		_, err = configMaps.Create(ctx, object, metav1.CreateOptions{})
	case len(l.evictions) == 0:
		unchanged := &metav1.Preconditions{ResourceVersion: &l.object.ResourceVersion}
		err = configMaps.Delete(ctx, ledgerName, metav1.DeleteOptions{Preconditions: unchanged})
	default:
		l.object.Data = data
		_, err = configMaps.Update(ctx, l.object, metav1.UpdateOptions{})
	}
	if err != nil {
		return fmt.Errorf("writing ConfigMap %s: %w", ledgerName, err)
	}
	return nil
}

// checkRecovered returns an error unless a workload is as available as before an eviction. next is the Node whose pods
// are about to be evicted, or empty.
//
// While the drained Node is out of service, pods that fit nowhere else wait for it. That's no error, but complete is
// false. It's only an error if the workload is about to lose the majority of its pods.
func (s *survey) checkRecovered(ctx context.Context, e eviction, next string) (complete bool, err error) {
	r, err := s.replicas(ctx, e.Workload)
	if err != nil {
		return false, err
	}
	want, available, waiting := e.Available, r.available(), 0
	if r.desired != nil {
		want = min(want, int(*r.desired))
	}
	if !s.inService(e.Node) { // its pods may not have been evicted yet
		if available = r.available(e.Node); next == "" || 2*r.available(e.Node, next) > want {
			waiting = e.unplaced(r)
		}
	}
	if available+waiting >= want {
		return available >= want, nil
	}
	return false, fmt.Errorf("%s has %d of %d pods available since the drain of %s: %s", e.Workload, available, want, e.Node,
		s.reason(ctx, e.Workload, r))
}

// noteEvictions waits until the workloads of these pods have recovered from the drains of other Nodes. Then it notes how
// available they are. It leaves out workloads that can only run on this Node, because no other drain can harm them.
//
// It returns one pod of each workload that has several available pods, but none on another Node. See awaitReplacements.
func (d *Drainer) noteEvictions(ctx context.Context, pods []corev1.Pod) (last []corev1.Pod, err error) {
	samples := map[workload]corev1.Pod{}
	for _, pod := range pods {
		if w, found := workloadOf(&pod); found && (replicas{pods: []corev1.Pod{pod}}).available() > 0 {
			samples[w] = pod
		}
	}
	if len(samples) == 0 || d.Options.WorkloadTimeout == 0 {
		return nil, nil
	}
	err = d.awaitSurvey(ctx, func(ctx context.Context, l *ledger, s *survey) error {
		last = nil
		for w, pod := range samples {
			needsOne, err := d.noteEviction(ctx, l, s, w)
			if err != nil {
				return err
			}
			if needsOne {
				last = append(last, pod)
			}
		}
		return l.write(ctx, d.Client)
	})
	return last, err
}

// noteEviction also reports whether one of the workload's pods has to stay until another one is available elsewhere.
func (d *Drainer) noteEviction(ctx context.Context, l *ledger, s *survey, w workload) (needsOne bool, err error) {
	r, err := s.replicas(ctx, w)
	if err != nil {
		return false, err
	}
	for _, e := range l.evictions {
		if e.Workload == w && e.Node != d.Name {
			if _, err := s.checkRecovered(ctx, e, d.Name); err != nil {
				return false, err
			}
		}
	}
	own, isNoted := l.find(w, d.Name) // by an interrupted run
	if !isNoted {
		if bound, err := s.isBound(ctx, r, d.Name); err != nil || bound {
			return false, err
		}
		own = eviction{Workload: w, Node: d.Name, Available: r.available(), Stuck: r.unschedulable(), Time: time.Now()}
		l.evictions = append(l.evictions, own)
	}
	if own.Available < 2 || r.available(d.Name) > 0 {
		return false, nil
	}
	together, err := s.needOneNode(ctx, r)
	return !together, err
}

// awaitReplacements waits until the workloads of these pods are available on other Nodes, unless they fit nowhere else.
// A Node that another drain has cordoned counts as a place for them, because it will return.
func (d *Drainer) awaitReplacements(ctx context.Context, last []corev1.Pod) error {
	return d.awaitSurvey(ctx, func(ctx context.Context, l *ledger, s *survey) error {
		for _, pod := range last {
			w, _ := workloadOf(&pod)
			r, err := s.replicas(ctx, w)
			if err != nil {
				return err
			}
			if r.available(d.Name) > 0 || r.available() == 0 || r.desired != nil && *r.desired < 2 {
				continue
			}
			if own, _ := l.find(w, d.Name); own.unplaced(r) == 0 || r.startsElsewhere(d.Name) {
				return fmt.Errorf("%s only has an available pod on %s: %s", w, d.Name, s.reason(ctx, w, r))
			}
			others, err := s.otherNodes(ctx, &pod)
			if err != nil {
				return err
			}
			if i := slices.IndexFunc(others, func(n corev1.Node) bool { return kube.NodeOf(&n).CordonedByUs }); i >= 0 {
				return fmt.Errorf("%s has no room while %s is drained, too: put that host back first, or use --batch-size=1", w,
					others[i].Name)
			}
		}
		return nil
	})
}

// AwaitWorkloads waits until the workloads that drains have evicted are as available as before, also those of earlier
// runs. If the timeout is 0, it only forgets them. observe receives a line for what it waits for.
func AwaitWorkloads(ctx context.Context, client kubernetes.Interface, timeout time.Duration, observe func(string)) error {
	return protected(ctx, awaitRecovered(ctx, client, timeout, observe, func(eviction) bool { return true }))
}

// AwaitEvicted is like AwaitWorkloads, but only for the drain of this Node. Its error only describes the workloads.
func (d *Drainer) AwaitEvicted(ctx context.Context) error {
	return awaitRecovered(ctx, d.Client, d.Options.WorkloadTimeout, d.observe, func(e eviction) bool { return e.Node == d.Name })
}

// awaitRecovered waits for the selected evictions, and forgets each one as soon as its workload has recovered.
func awaitRecovered(ctx context.Context, client kubernetes.Interface, timeout time.Duration, observe func(string),
	selected func(eviction) bool) error {
	l, err := readLedger(ctx, client)
	switch {
	case err == nil && !slices.ContainsFunc(l.evictions, selected):
		return nil
	case err == nil && timeout == 0:
		l.evictions = slices.DeleteFunc(l.evictions, selected)
		return l.write(ctx, client)
	case timeout == 0:
		return err
	}
	return awaitSurvey(ctx, client, timeout, observe, func(ctx context.Context, l *ledger, s *survey) error {
		var errs []error
		l.evictions = slices.DeleteFunc(l.evictions, func(e eviction) bool {
			if !selected(e) {
				return false
			}
			complete, err := s.checkRecovered(ctx, e, "")
			errs = append(errs, err)
			return complete
		})
		return errors.Join(append(errs, l.write(ctx, client))...)
	})
}

func (d *Drainer) awaitSurvey(ctx context.Context, check func(context.Context, *ledger, *survey) error) error {
	return protected(ctx, awaitSurvey(ctx, d.Client, d.Options.WorkloadTimeout, d.observe, check))
}

// awaitSurvey calls a function with the present state until it succeeds.
func awaitSurvey(ctx context.Context, client kubernetes.Interface, timeout time.Duration, observe func(string),
	check func(context.Context, *ledger, *survey) error) error {
	limited, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("timed out after %s", timeout))
	defer cancel()
	return kube.Wait(limited, surveyInterval, func(ctx context.Context) error {
		l, err := readLedger(ctx, client)
		if err != nil {
			return err
		}
		s, err := newSurvey(ctx, client)
		if err != nil {
			return err
		}
		l.evictions = slices.DeleteFunc(l.evictions, func(e eviction) bool {
			return time.Since(e.Time) > evictionLifetime && !s.isDrained(e.Node)
		})
		if err := check(ctx, l, s); err != nil {
			what, _, _ := strings.Cut(err.Error(), ":")
			observe("waiting: " + what)
			return err
		}
		return nil
	})
}

// protected adds the ways out to an error of awaitSurvey.
func protected(ctx context.Context, err error) error {
	if err == nil || ctx.Err() != nil {
		return err
	}
	return fmt.Errorf("stopped to protect a workload: %w\nRepair it, or raise --workload-timeout, and run the same command "+
		"again. With --workload-timeout=0, the workload can lose its remaining pods", err)
}
