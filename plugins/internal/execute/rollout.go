package execute

import (
	"cmp"
	"context"

	"github.com/kubectl-ha/kubectl-ha/pkg/loop"
	"github.com/kubectl-ha/kubectl-ha/pkg/node"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/update"
)

// RolloutInputs are the flags for changing running hosts.
type RolloutInputs struct {
	Drain   node.Options
	Command string // runs on each host before its reboot
}

// observeForGoal adds the facts to the state that only some goals need.
func (e *Executor) observeForGoal(ctx context.Context) error {
	switch goal := e.goal.(type) {
	case plan.Update:
		e.observeRestarts()
		return cmp.Or(e.observeDrift(ctx), ctx.Err())
	case plan.OfflineDefrag:
		e.observeRestarts()
	case plan.StartMaintenance, plan.EndMaintenance:
		e.observeServers(ctx, e.state)
	case plan.Reboot:
		if e.observeServers(ctx, e.state); goal.IfNeeded {
			e.observeNeededReboots(ctx, e.state)
		}
	}
	return ctx.Err()
}

// observeRestarts adds to the state when the command has restarted k0s on the controllers.
func (e *Executor) observeRestarts() {
	for i, c := range e.state.Controllers {
		if m := e.op.ControlPlane.Find(c.ID); !m.Restarted.IsZero() {
			e.state.Controllers[i].Restarted = m.Restarted.Add(-m.Facts.ClockOffset)
		}
	}
}

// observeDrift compares the hosts with the cluster file. If the update is about to begin, and has more to change than
// the user has seen, it returns a *loop.ChangedError. After a repair, other changes are expected.
func (e *Executor) observeDrift(ctx context.Context) error {
	e.includeAll()
	if e.found.update == nil {
		e.found.update = update.New(e.op, e.Rollout.Drain)
	}
	seen := e.found.update.Drift
	e.found.update.Compare(ctx, e.state)
	if seen == nil || !e.locks.lease || e.HasChanged() {
		return nil
	}
	unseen := plan.Consequence{Risk: plan.Restarts, Format: "Other settings would change on %s."}
	for _, name := range e.found.update.Drift.Since(seen) {
		unseen.Subjects = append(unseen.Subjects, plan.Host{ID: name, Name: name})
	}
	if len(unseen.Subjects) == 0 {
		return nil
	}
	return &loop.ChangedError{Unseen: []plan.Consequence{unseen}}
}

// DescribeUpdate lists what the plan of a plan.Update repairs and changes.
func (e *Executor) DescribeUpdate(p plan.Plan) string { return e.found.update.Describe(p) }

func (e *Executor) checkBalancersAreConfigured(ctx context.Context) []error {
	lb := e.op.LoadBalancer
	lb.TolerateFailed(ctx)
	return append(lb.Problems(), lb.CheckConfigured()...)
}
