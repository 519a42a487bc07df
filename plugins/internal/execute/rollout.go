package execute

import (
	"context"

	"github.com/kubectl-ha/kubectl-ha/pkg/node"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
)

// RolloutInputs are the flags for changing running hosts.
type RolloutInputs struct {
	Drain   node.Options
	Command string // runs on each host before its reboot
}

// observeForGoal adds the facts to the state that only some goals need.
func (e *Executor) observeForGoal(ctx context.Context) error {
	switch goal := e.goal.(type) {
	case plan.StartMaintenance, plan.EndMaintenance:
		e.observeServers(ctx, e.state)
	case plan.Reboot:
		if e.observeServers(ctx, e.state); goal.IfNeeded {
			e.observeNeededReboots(ctx, e.state)
		}
	}
	return ctx.Err()
}

func (e *Executor) checkBalancersAreConfigured(ctx context.Context) []error {
	lb := e.op.LoadBalancer
	lb.TolerateFailed(ctx)
	return append(lb.Problems(), lb.CheckConfigured()...)
}
