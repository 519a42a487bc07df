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

	evictionLifetime = 12 * time.Hour // later, missing pods probably have another cause
	surveyInterval   = time.Second
)

// eviction says that a drain has evicted pods of a workload.
type eviction struct {
	Workload  workload  `json:"workload"`
	Node      string    `json:"node"`
	Available int       `json:"available"` // pods before the drain, on all Nodes
	Time      time.Time `json:"time"`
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
	l.evictions = slices.DeleteFunc(l.evictions, func(e eviction) bool { return time.Since(e.Time) > evictionLifetime })
	return l, nil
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
// While the drained Node is out of service, pods that fit nowhere else wait for it. That's fine, unless the workload is
// about to lose its last pod.
func (s *survey) checkRecovered(ctx context.Context, e eviction, next string) error {
	r, err := s.replicas(ctx, e.Workload)
	if err != nil {
		return err
	}
	want, available, waiting := e.Available, r.available(), 0
	if r.desired != nil {
		want = min(want, int(*r.desired))
	}
	if !s.inService(e.Node) { // its pods may not have been evicted yet
		if available = r.available(e.Node); next == "" || r.available(e.Node, next) > 0 {
			waiting = r.unschedulable()
		}
	}
	if available+waiting >= want {
		return nil
	}
	reason := strings.Join(strings.Fields(s.reason(ctx, e.Workload, r)), " ") // a kubelet could imitate a fix
	return fmt.Errorf("%s has %d of %d pods available since the drain of %s: %s", e.Workload, available, want, e.Node, reason)
}

// noteEvictions waits until the workloads of these pods have recovered from the drains of other Nodes. Then it notes how
// available they are. It leaves out workloads that can only run on this Node, because no other drain can harm them.
func (d *Drainer) noteEvictions(ctx context.Context, pods []corev1.Pod) error {
	var workloads []workload
	for _, pod := range pods {
		w, found := workloadOf(&pod)
		if found && !slices.Contains(workloads, w) && (replicas{pods: []corev1.Pod{pod}}).available() > 0 {
			workloads = append(workloads, w)
		}
	}
	if len(workloads) == 0 || d.Options.WorkloadTimeout == 0 {
		return nil
	}
	return awaitSurvey(ctx, d.Client, d.Options.WorkloadTimeout, d.observe, func(ctx context.Context, l *ledger, s *survey) error {
		for _, w := range workloads {
			if err := d.noteEviction(ctx, l, s, w); err != nil {
				return err
			}
		}
		return nil
	})
}

func (d *Drainer) noteEviction(ctx context.Context, l *ledger, s *survey, w workload) error {
	var errs []error
	isNoted := false // by an interrupted run
	for _, e := range l.evictions {
		if e.Workload == w && e.Node != d.Name {
			errs = append(errs, s.checkRecovered(ctx, e, d.Name))
		}
		isNoted = isNoted || e.Workload == w && e.Node == d.Name
	}
	r, err := s.replicas(ctx, w)
	if err := errors.Join(append(errs, err)...); err != nil || isNoted {
		return err
	}
	bound, err := s.isBound(ctx, r, d.Name)
	if err == nil && !bound {
		l.evictions = append(l.evictions, eviction{Workload: w, Node: d.Name, Available: r.available(), Time: time.Now()})
	}
	return err
}

// AwaitWorkloads waits until the workloads that drains have evicted are as available as before, also those of earlier
// runs. If the timeout is 0, it only forgets them. observe receives a line for what it waits for.
func AwaitWorkloads(ctx context.Context, client kubernetes.Interface, timeout time.Duration, observe func(string)) error {
	l, err := readLedger(ctx, client)
	switch {
	case err == nil && (timeout == 0 || len(l.evictions) == 0):
		l.evictions = nil
		return l.write(ctx, client)
	case timeout == 0:
		return err
	}
	return awaitSurvey(ctx, client, timeout, observe, func(ctx context.Context, l *ledger, s *survey) error {
		var errs []error
		for _, e := range l.evictions {
			errs = append(errs, s.checkRecovered(ctx, e, ""))
		}
		l.evictions = nil
		return errors.Join(errs...)
	})
}

// awaitSurvey calls a function with the present state until it succeeds, and saves its changes to the ledger.
func awaitSurvey(ctx context.Context, client kubernetes.Interface, timeout time.Duration, observe func(string),
	check func(context.Context, *ledger, *survey) error) error {
	limited, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("timed out after %s", timeout))
	defer cancel()
	err := kube.Wait(limited, surveyInterval, func(ctx context.Context) error {
		l, err := readLedger(ctx, client)
		if err != nil {
			return err
		}
		s, err := newSurvey(ctx, client)
		if err != nil {
			return err
		}
		if err := check(ctx, l, s); err != nil {
			what, _, _ := strings.Cut(err.Error(), ":")
			observe("waiting: " + what)
			return err
		}
		return l.write(ctx, client)
	})
	if err == nil || ctx.Err() != nil {
		return err
	}
	return fmt.Errorf("stopped to protect a workload: %w\nRepair it, or raise --workload-timeout, and run the same command "+
		"again. With --workload-timeout=0, the workload can lose its remaining pods", err)
}
