package execute

import (
	"context"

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
		e.cp.State.Admins = e.options.Admins(e.cp.State.CA())
		e.found.drift = update.Compare(ctx, e.cp)
	case plan.StartMaintenance, plan.EndMaintenance:
		e.observer.AddServers(ctx)
	case plan.Reboot:
		if e.observer.AddServers(ctx); goal.IfNeeded {
			e.observer.AddNeededReboots(ctx)
		}
	}
	return ctx.Err()
}

// DescribeUpdate lists what the plan of a plan.Update repairs and changes.
func (e *Executor) DescribeUpdate(p plan.Plan) string { return e.updater.Describe(p) }

func (e *Executor) checkBalancersAreConfigured() []error {
	lb := e.lb
	lb.WarnOfDown()
	return append(lb.Problems(), lb.CheckConfigured()...)
}
