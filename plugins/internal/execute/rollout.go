package execute

import (
	"context"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/node"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/update"
)

// RolloutInputs are the flags for changing running hosts.
type RolloutInputs struct {
	Drain   node.Options
	Command string // runs on each host before its reboot
	// ConfirmedReleases are the Helm releases that k0s may uninstall or downgrade without a question.
	ConfirmedReleases []string
}

// gate returns what has to be true between two hosts.
func (e *Executor) gate() rollout.Gate {
	return rollout.Gate{WorkloadTimeout: e.Rollout.Drain.WorkloadTimeout, HealthCheck: e.options.HealthCheck}
}

// awaitRemoval waits until a stage may remove its host, because ha apply can remove one after the other. A drain that
// has begun doesn't wait for workloads, because it has to move them first.
func (e *Executor) awaitRemoval(ctx context.Context, stage plan.Stage) error {
	r := stage.Removal
	if _, applies := e.goal.(plan.Apply); r == nil || !applies {
		return nil
	}
	_, drains := plan.Find[plan.DrainTarget](plan.Plan{stage})
	if own, _ := r.NodeIn(e.cp.State.Objects.Nodes); !drains || own.Cordoned {
		return e.gate().AwaitCheck(ctx, e.cp, r.Name)
	}
	return e.gate().Await(ctx, e.cp, r.Name)
}

// observeForGoal adds the facts to the state that only some goals need.
func (e *Executor) observeForGoal(ctx context.Context) error {
	switch goal := e.goal.(type) {
	case plan.Apply:
		e.found.drift = update.Compare(ctx, e.cp, goal, e.observer.Installed)
	case plan.Restart:
		e.cp.State.Admins = e.options.Admins(e.cp.State.PresentCA())
	case plan.FinishRotation, plan.AbortRotation:
		if k, err := e.cp.API(ctx); err == nil { // otherwise, the plan says what's wrong
			observe.AddKeyUsers(ctx, k, e.cp.State.Objects, e.cp.State.Rotation())
		}
	case plan.StartMaintenance, plan.EndMaintenance:
		e.observer.AddServers(ctx)
	case plan.Reboot:
		if e.observer.AddServers(ctx); goal.IfNeeded {
			e.observer.AddNeededReboots(ctx)
		}
	}
	return ctx.Err()
}

func (e *Executor) checkBalancersAreConfigured(ctx context.Context) []error {
	lb := e.lb
	lb.WarnOfDown()
	return slices.Concat(lb.Problems(), lb.CheckConfigured(), lb.CheckNotTaken(ctx, e.cp.State.Identity()))
}
