package kube

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// This file defines how the plugins and the syncer communicate. They also share OperationLease.

const (
	// DrainAnnotation on a controller's EtcdMember drains the controller in all load balancers.
	DrainAnnotation = "kubectl-ha.io/drain"
	// SyncerNamespace is the syncer's namespace.
	SyncerNamespace = "kubectl-ha"
	// SyncerName is the name of the syncer's Deployment, and the label app.kubernetes.io/name of its pods.
	SyncerName = "ha-syncer"
	// SyncerStatusName is the syncer's ConfigMap with the status of each load balancer: one entry each, with a
	// SyncerStatus in JSON.
	SyncerStatusName = "ha-syncer-status"
	// SyncerLease is the Lease that the active replica holds, in the syncer's namespace. Only this replica changes load
	// balancers.
	SyncerLease = "ha-syncer"
)

// Results of a SyncerStatus that the plugins distinguish.
const (
	SyncerSuccess   = "success"
	SyncerPostponed = "postponed" // a command is changing the control plane
	SyncerBusy      = "busy"      // another process is changing this HAProxy
	SyncerUnchecked = "unchecked" // a server fails its health check
)

// States of a ServerStatus.
const (
	ServerUp    = "up"
	ServerDown  = "down" // it fails its health check
	ServerDrain = "drain"
	ServerMaint = "maint"
)

// SyncerStatus is the syncer's status for one load balancer.
type SyncerStatus struct {
	LoadBalancer string `json:"loadBalancer"`
	// Result of the last sync: success, postponed, refused, unchecked, stopped, busy or error.
	Result  string `json:"result"`
	Message string `json:"message,omitempty"`
	// HAProxy is the version that ran at the last successful check.
	HAProxy string         `json:"haproxy,omitempty"`
	Servers []ServerStatus `json:"servers,omitempty"`
	// Waiting lists controllers that don't receive traffic yet.
	Waiting []string `json:"waiting,omitempty"`
	// Since is the time of the last change to this status, by the syncer's clock.
	Since metav1.Time `json:"since"`
}

// Blocked reports whether the syncer waits for a lock on the control plane or on this load balancer.
func (s SyncerStatus) Blocked() bool { return s.Result == SyncerPostponed || s.Result == SyncerBusy }

// ServerStatus is the status of a server. If it differs between backends, State is the worst one.
type ServerStatus struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	State   string `json:"state"`
}

// SyncerStatuses returns the syncer's status for each load balancer, sorted by address. Without a syncer, it returns
// nil. An invalid entry isn't an error, so that whoever can write it can't block a command.
func (c *Cluster) SyncerStatuses(ctx context.Context) ([]SyncerStatus, error) {
	object, err := c.Client.CoreV1().ConfigMaps(SyncerNamespace).Get(ctx, SyncerStatusName, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading ConfigMap %s/%s: %w", SyncerNamespace, SyncerStatusName, err)
	}
	var statuses []SyncerStatus
	for key, text := range object.Data {
		var status SyncerStatus
		if err := json.Unmarshal([]byte(text), &status); err != nil {
			status = SyncerStatus{LoadBalancer: key, Result: "error", Message: "its status is invalid: " + err.Error()}
		}
		statuses = append(statuses, status)
	}
	slices.SortFunc(statuses, func(a, b SyncerStatus) int { return cmp.Compare(a.LoadBalancer, b.LoadBalancer) })
	return statuses, nil
}

// SyncerRenewal returns when the syncer last renewed its Lease, by its own clock. Without a Lease, it returns the zero
// time.
func (c *Cluster) SyncerRenewal(ctx context.Context) (time.Time, error) {
	lease, err := c.Client.CoordinationV1().Leases(SyncerNamespace).Get(ctx, SyncerLease, metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return time.Time{}, fmt.Errorf("reading Lease %s/%s: %w", SyncerNamespace, SyncerLease, err)
	}
	if err != nil || lease.Spec.RenewTime == nil {
		return time.Time{}, nil
	}
	return lease.Spec.RenewTime.Time, nil
}

// MarkEtcdMember sets DrainAnnotation, so that the syncer drains the member's host. The value is the command or user
// that wants this. An empty value removes the annotation. If the object no longer exists, that's not an error.
func (c *Cluster) MarkEtcdMember(ctx context.Context, name, by string) error {
	return c.annotateEtcdMember(ctx, name, map[string]any{DrainAnnotation: orNull(by)})
}

// drainedBy returns the value of DrainAnnotation. If the annotation is empty, it still counts, so the result is "true".
func drainedBy(object metav1.Object) string {
	by, found := object.GetAnnotations()[DrainAnnotation]
	if found && by == "" {
		return "true"
	}
	return by
}

// HasSyncer reports whether the syncer's Deployment exists.
func (c *Cluster) HasSyncer(ctx context.Context) (bool, error) {
	_, err := c.Client.AppsV1().Deployments(SyncerNamespace).Get(ctx, SyncerName, metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return false, fmt.Errorf("reading Deployment %s/%s: %w", SyncerNamespace, SyncerName, err)
	}
	return err == nil, nil
}

// OwnsSyncer reports whether Apply has created the syncer's namespace, rather than the user's own tools.
func (c *Cluster) OwnsSyncer(ctx context.Context) (bool, error) {
	namespace, err := c.Client.CoreV1().Namespaces().Get(ctx, SyncerNamespace, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("reading Namespace %s: %w", SyncerNamespace, err)
	}
	isOurs := func(f metav1.ManagedFieldsEntry) bool { return f.Manager == fieldManager }
	return namespace.DeletionTimestamp == nil && slices.ContainsFunc(namespace.ManagedFields, isOurs), nil
}
