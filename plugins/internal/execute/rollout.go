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
		return cmp.Or(e.observeDrift(ctx), ctx.Err())
	case plan.StartMaintenance, plan.EndMaintenance:
		e.observer.AddServers(ctx)
	case plan.Reboot:
		if e.observer.AddServers(ctx); goal.IfNeeded {
			e.observer.AddNeededReboots(ctx)
		}
	}
	return ctx.Err()
}

// observeDrift compares the hosts with the cluster file. If the update is about to begin, and has more to change than
// the user has seen, it returns a *loop.ChangedError. After a repair, other changes are expected.
func (e *Executor) observeDrift(ctx context.Context) error {
	seen := e.found.drift
	e.cp.State.Admins = e.options.Admins(e.cp.State.CA())
	e.found.drift = update.Compare(ctx, e.cp)
	if seen == nil || !e.locks.lease || e.HasChanged() {
		return nil
	}
	unseen := plan.Consequence{Risk: plan.Restarts, Format: "Other settings would change on %s."}
	for _, name := range e.found.drift.Since(seen) {
		unseen.Subjects = append(unseen.Subjects, plan.Host{ID: name, Name: name})
	}
	if len(unseen.Subjects) == 0 {
		return nil
	}
	return &loop.ChangedError{Unseen: []plan.Consequence{unseen}}
}

// DescribeUpdate lists what the plan of a plan.Update repairs and changes.
func (e *Executor) DescribeUpdate(p plan.Plan) string { return e.updater.Describe(p) }

func (e *Executor) checkBalancersAreConfigured() []error {
	lb := e.lb
	lb.WarnOfDown()
	return append(lb.Problems(), lb.CheckConfigured()...)
}
