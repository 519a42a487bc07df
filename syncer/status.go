package syncer

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/record"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// StatusConfigMap has the status of every load balancer, one per key.
const StatusConfigMap = kube.SyncerStatusName

// statusTimeout limits how long it takes to write a status, so that an unavailable API doesn't delay load balancers.
const statusTimeout = 3 * time.Second

// Status is the status of one load balancer in the ConfigMap.
type Status = kube.SyncerStatus

// ServerStatus is the status of one server.
type ServerStatus = kube.ServerStatus

// statusOf summarizes the result of a sync.
func statusOf(lb LoadBalancer, controllers []Controller, o outcome) Status {
	status := Status{LoadBalancer: lb.Address, Result: string(o.result), Message: o.message()}
	for _, c := range o.waiting {
		status.Waiting = append(status.Waiting, c.Name)
	}
	if o.report == nil {
		return status
	}
	if o.report.Process != nil {
		status.HAProxy = o.report.Process.Version
	}
	order := []string{kube.ServerUp, kube.ServerDown, kube.ServerDrain, kube.ServerMaint}
	for _, s := range o.report.Servers {
		if s.Unused {
			continue
		}
		address := s.Address.String()
		i := slices.IndexFunc(status.Servers, func(have ServerStatus) bool { return have.Address == address })
		if i < 0 {
			name := cmp.Or(nameAt(controllers, s.Address), s.Slot)
			status.Servers = append(status.Servers, ServerStatus{Name: name, Address: address, State: stateOf(s)})
			continue
		}
		if slices.Index(order, stateOf(s)) > slices.Index(order, status.Servers[i].State) {
			status.Servers[i].State = stateOf(s)
		}
	}
	byName := func(a, b ServerStatus) int { return strings.Compare(a.Name+a.Address, b.Name+b.Address) }
	slices.SortFunc(status.Servers, byName)
	return status
}

// reporter reports changes in the status of load balancers, in the API and in the log.
type reporter struct {
	balancers  []LoadBalancer
	configMaps corev1client.ConfigMapInterface
	events     record.EventRecorder
	namespace  string
	log        *slog.Logger
	now        func() time.Time

	mu        sync.Mutex
	published map[string]Status
	// unwritten are the load balancers whose status couldn't be written.
	unwritten map[string]bool
}

func newReporter(configMaps corev1client.ConfigMapInterface, events record.EventRecorder, o Options) *reporter {
	return &reporter{
		balancers: o.LoadBalancers, configMaps: configMaps, events: events, namespace: o.Namespace, log: o.Log,
		now:       time.Now,
		published: map[string]Status{}, unwritten: map[string]bool{},
	}
}

// reset resets everything after this replica has lost the leadership, because the new leader will report other changes.
func (t *reporter) reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	clear(t.published)
	clear(t.unwritten)
}

// publish reports the result of a sync.
func (t *reporter) publish(ctx context.Context, lb LoadBalancer, controllers []Controller, o outcome) {
	status := statusOf(lb, controllers, o)
	t.mu.Lock()
	before, known := t.published[lb.key()]
	changed := !known || !same(before, status)
	status.Since = before.Since
	if changed {
		status.Since = metav1.NewTime(t.now().UTC().Truncate(time.Second))
	}
	write := changed || t.unwritten[lb.key()]
	t.published[lb.key()] = status
	t.mu.Unlock()
	for _, action := range o.actions {
		t.log.Info("changed HAProxy", "loadBalancer", lb.Address, "action", action)
	}
	if changed {
		t.announce(lb, controllers, before, status, o)
	}
	if !write {
		return
	}
	err := t.write(ctx, lb, status)
	if err != nil {
		t.log.Warn("can't write the status", "loadBalancer", lb.Address, "err", err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unwritten[lb.key()] = err != nil
}

func same(a, b Status) bool {
	a.Since, b.Since = metav1.Time{}, metav1.Time{}
	one, errA := json.Marshal(a)
	two, errB := json.Marshal(b)
	return errors.Join(errA, errB) == nil && string(one) == string(two)
}

// announce logs a new status and creates Events for what changed.
func (t *reporter) announce(lb LoadBalancer, controllers []Controller, before, status Status, o outcome) {
	level := slog.LevelInfo
	if o.result != success && o.result != postponed {
		level = slog.LevelWarn
	}
	message := respell(status.Message)
	t.log.Log(context.Background(), level, "load balancer status changed",
		"loadBalancer", lb.Address, "result", status.Result, "message", message)
	if (status.Result != before.Result || status.Message != before.Message) && o.err != nil && o.result != postponed {
		t.events.Event(t.about(), corev1.EventTypeWarning, reasonOf(o.result), lb.Address+": "+message)
	}
	if o.report == nil {
		return
	}
	for _, c := range controllers {
		was, is := stateIn(before, c), stateIn(status, c)
		switch {
		case was == is:
		case is == kube.ServerUp:
			t.events.Event(nodeReference(c), corev1.EventTypeNormal, "LoadBalancerServing",
				"HAProxy on "+lb.Address+" sends traffic to this controller")
		case was == kube.ServerUp && is != kube.ServerDown:
			t.events.Event(nodeReference(c), corev1.EventTypeNormal, "LoadBalancerDrained",
				"HAProxy on "+lb.Address+" sends no new connections to this controller")
		case was == kube.ServerUp:
			t.events.Event(nodeReference(c), corev1.EventTypeWarning, "LoadBalancerCheckFailed",
				"HAProxy on "+lb.Address+" reports that this controller is unhealthy")
		}
	}
}

// respell translates the commands in a text that people read without our plugins: logs, Events and the page. Messages
// name the separate plugins, but most users only have the one with all commands. The Status stays as it is, because
// the plugins translate it for each user.
func respell(text string) string { return strings.ReplaceAll(text, "kubectl ha-", "kubectl ha ") }

func reasonOf(r result) string {
	switch r {
	case refused:
		return "ChangeRefused"
	case unchecked:
		return "HealthCheckFailed"
	case stopped:
		return "HAProxyStopped"
	case busy:
		return "HAProxyBusy"
	}
	return "SyncFailed"
}

func stateIn(s Status, c Controller) string {
	for _, server := range s.Servers {
		if server.Address == c.Address.String() {
			return server.State
		}
	}
	return ""
}

// nodeReference returns the same reference to the Node as the kubelet, so that kubectl describe finds the Events. A
// controller without a kubelet has no Node, but kubectl get events still lists its Events.
func nodeReference(c Controller) *corev1.ObjectReference {
	return &corev1.ObjectReference{Kind: "Node", APIVersion: "v1", Name: c.Name, UID: types.UID(c.Name)}
}

// about is the object for Events that don't concern a Node.
func (t *reporter) about() *corev1.ObjectReference {
	return &corev1.ObjectReference{Kind: "ConfigMap", APIVersion: "v1", Namespace: t.namespace, Name: StatusConfigMap}
}

// write updates the status of one load balancer in the ConfigMap, which the manifests create.
func (t *reporter) write(ctx context.Context, lb LoadBalancer, status Status) error {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	text, err := json.MarshalIndent(status, "", "  ")
	if err != nil {
		return err
	}
	written, err := t.patch(ctx, map[string]any{lb.key(): string(text)})
	if err != nil {
		return err
	}
	// Delete the status of load balancers that no longer exist. Nothing else would do that.
	previous := map[string]any{}
	for key := range written.Data {
		if !slices.ContainsFunc(t.balancers, func(lb LoadBalancer) bool { return lb.key() == key }) {
			previous[key] = nil
		}
	}
	if len(previous) > 0 {
		_, err = t.patch(ctx, previous)
	}
	return err
}

func (t *reporter) patch(ctx context.Context, data map[string]any) (*corev1.ConfigMap, error) {
	patch, err := json.Marshal(map[string]any{"data": data})
	if err != nil {
		return nil, err
	}
	return t.configMaps.Patch(ctx, StatusConfigMap, types.MergePatchType, patch, metav1.PatchOptions{})
}
