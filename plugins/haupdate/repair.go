package haupdate

import (
	"context"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// repair is what has to happen before the update, because that needs an API that accepts changes. It only takes the
// settings from the cluster file that it can't do without.
type repair struct {
	plan   string // for people
	steps  []step.Step
	renews []string // the controllers that get new certificates
	losses []k0s.Loss
}

// repeats reports whether an earlier repair should have made this one unnecessary.
func (r *repair) repeats(earlier *repair) bool { return slices.Equal(r.renews, earlier.renews) }

// planRepair returns the first repair that the control plane needs, or nil.
func planRepair(ctx context.Context, op *operation.Operation, restart bool) (*repair, error) {
	s := op.Snapshot
	if slices.ContainsFunc(op.ControlPlane.Controllers(), (*controlplane.Controller).Isolated) {
		return nil, nil // the update refuses, too
	}
	if names := withoutCertificates(s); restart && len(names) > 0 {
		return renewExpired(op.ControlPlane, names), nil
	}
	if r := findMoves(op.ControlPlane, s.Etcd); len(r.moves) > 0 {
		return r.plan(ctx, op, s)
	}
	if s.Etcd.Full() {
		return raiseQuota(ctx, op, s.Etcd)
	}
	return restartFailed(ctx, op, s, restart)
}

// withSettings returns the change of a restart that copies fields from the cluster file to k0s.yaml. If they're the
// same, it's empty.
func withSettings(cp *controlplane.ControlPlane, m *controlplane.Controller, paths ...string) (step.Step, []string) {
	object := m.Config.WithFieldsOf(cp.File.Cluster.K0s.Config, paths...)
	var lines []string
	for _, c := range cp.File.Cluster.K0s.Changes(object, m.Config, nil) {
		lines = append(lines, fmt.Sprintf("%s: k0s.yaml: %s", m.Name(), c))
	}
	if len(lines) == 0 {
		return step.Step{}, nil
	}
	return m.ChangeConfig(object), lines
}

// fixed returns a Detail function.
func fixed(lines []string) func(context.Context) ([]string, error) {
	return func(context.Context) ([]string, error) { return lines, nil }
}
