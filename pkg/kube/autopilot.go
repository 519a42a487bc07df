package kube

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
)

func plansResource() schema.GroupVersionResource {
	return schema.GroupVersionResource{Group: "autopilot.k0sproject.io", Version: "v1beta2", Resource: "plans"}
}

// autopilotPlan is the name of the only Plan that k0s executes (k0s v1.36.3, pkg/autopilot/controller/plans).
const autopilotPlan = "autopilot"

// UpgradeError means that k0s's autopilot is upgrading the cluster.
type UpgradeError struct {
	State   string
	Version string // of k0s that the Plan installs, or "" if it's unknown
}

func (e *UpgradeError) Error() string {
	return fmt.Sprintf("a k0s upgrade is in progress (%s): wait until it's done, or delete its Plan", e.State)
}

// CheckUpgrade returns an UpgradeError during a k0s upgrade. Don't add or remove controllers at that time.
func (c *Cluster) CheckUpgrade(ctx context.Context) error {
	plan, err := c.Dynamic.Resource(plansResource()).Get(ctx, autopilotPlan, metav1.GetOptions{})
	if apierrors.IsNotFound(err) { // there's no Plan, or the cluster doesn't have that kind
		return nil
	}
	if err != nil {
		return fmt.Errorf("reading the autopilot Plan: %w", err)
	}
	// If the field has an unexpected type, treat it as missing.
	state, _, _ := unstructured.NestedString(plan.Object, "status", "state")
	if planEnded(state) {
		return nil
	}
	upgrade := &UpgradeError{State: cmp.Or(state, "not started yet")}
	commands, _, _ := unstructured.NestedSlice(plan.Object, "spec", "commands")
	for _, c := range commands {
		if command, ok := c.(map[string]any); ok && upgrade.Version == "" {
			upgrade.Version, _, _ = unstructured.NestedString(command, "k0supdate", "version")
		}
	}
	return upgrade
}

// CancelUpgrade deletes a Plan that isn't finished, and what it has asked the hosts to do. A host that has already
// replaced its binary keeps it.
func (c *Cluster) CancelUpgrade(ctx context.Context) error {
	var upgrade *UpgradeError
	if err := c.CheckUpgrade(ctx); !errors.As(err, &upgrade) {
		return err
	}
	// The Plan goes last, so that a rerun still finds it.
	if err := errors.Join(c.dropSignals(ctx, ControlNodesResource()), c.dropSignals(ctx, nodesResource())); err != nil {
		return err
	}
	err := c.Dynamic.Resource(plansResource()).Delete(ctx, autopilotPlan, metav1.DeleteOptions{})
	return deleteError("Plan", autopilotPlan, err)
}

func nodesResource() schema.GroupVersionResource {
	return schema.GroupVersionResource{Version: "v1", Resource: "nodes"}
}

// dropSignals removes autopilot's instructions from all objects of a resource.
func (c *Cluster) dropSignals(ctx context.Context, resource schema.GroupVersionResource) error {
	objects := c.Dynamic.Resource(resource)
	list, err := objects.List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("listing %s: %w", resource.Resource, err)
	}
	patch := fmt.Appendf(nil, `{"metadata": {"annotations": {%q: null}}}`, upgradeSignal)
	for _, object := range list.Items {
		if _, found := object.GetAnnotations()[upgradeSignal]; !found {
			continue
		}
		if _, err := objects.Patch(ctx, object.GetName(), types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
			return fmt.Errorf("canceling the upgrade of %s: %w", object.GetName(), err)
		}
	}
	return nil
}

// planEnded reports whether a Plan in this state is finished (k0s v1.36.3, pkg/autopilot/controller/plans/core). It
// isn't in the states "" (new), SchedulableWait (upgrading hosts) and Schedulable (selecting the next host). A state
// that we don't know counts as in progress.
func planEnded(state string) bool {
	switch state {
	case "Completed", "Warning", "IncompleteTargets", "Restricted", "ApplyFailed":
		return true
	}
	return false
}
