package haupdate

import (
	"context"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

func (o *Options) executor(op *operation.Operation) *execute.Executor {
	return execute.New(op, execute.Inputs{Rollout: execute.RolloutInputs{Drain: o.Drain, Command: o.Command}})
}

// confirm shows the changes and the consequences of a plan, and asks whether the plan may run.
func (o *Options) confirm(ctx context.Context, op *operation.Operation, confirmer *cli.Confirmer, p plan.Plan,
	changes string) error {
	return op.Settings.Report.Prompt(func() error {
		fmt.Fprint(confirmer.Out, changes)
		execute.PrintConsequences(confirmer.Out, p)
		if slices.ContainsFunc(p.Consequences(), func(c plan.Consequence) bool { return c.Risk == plan.EvictsPods }) {
			fmt.Fprint(confirmer.Out, o.Losses())
		}
		return confirmer.Confirm(ctx, "Continue?", "rerun with --yes")
	})
}
