package execute

import (
	"context"
	"errors"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
)

// survey reports whether a plan has nothing to do, so that the command needs no lock. That's the case if the plan
// changes nothing in the state, all its steps can be skipped, and the cluster is healthy. survey then returns steps
// that only print those results. If anything is uncertain, idle is false.
func (e *Executor) survey(ctx context.Context, p plan.Plan) (skipped []step.Step, idle bool) {
	stage, objects := p[0], e.cp.State.Objects
	if len(p) > 1 || stage.Scope.WithoutAPI || len(e.cp.OtherVoters()) > 0 || !stage.ChangesNothing(e.cp.State) {
		return nil, false
	}
	if objects.Held != nil || objects.Interrupted != "" { // only a run that locks reports or releases that Lease
		return nil, false
	}
	if stage.Removal != nil { // the checks below would expect the removed host to work
		return nil, false
	}
	var checks []verification
	if !e.options.ControllersOnly { // otherwise, the load balancer is unknown, and the plan doesn't verify the cluster
		checks = e.verifications()
	}
	return e.askSteps(ctx, e.steps(stage.Actions), checks)
}

// askSteps asks all steps at the same time whether they can be skipped, and runs the checks of plan.VerifyCluster.
func (e *Executor) askSteps(ctx context.Context, steps []step.Step,
	checks []verification) (skipped []step.Step, idle bool) {
	skipped = slices.Clone(steps)
	var questions []func() error
	for i, c := range checks {
		questions = append(questions, func() error {
			text, err := c.Run(ctx)
			checks[i].Run = func(context.Context) (string, error) { return text, nil }
			return err
		})
	}
	for i, s := range steps {
		switch {
		case s.ID == plan.VerifyCluster{}.Describe().ID:
			skipped[i].Run = verify(e.cp.Settings, checks...).Run
		case s.Skip == nil:
			return nil, false
		default:
			questions = append(questions, func() error {
				reason, err := s.Skip(ctx)
				skipped[i] = s.SkipIf(func() string { return reason })
				if reason == "" {
					return errDue
				}
				return err
			})
		}
	}
	return skipped, host.Each(ctx, questions, 0, func(_ context.Context, ask func() error) error { return ask() }) == nil
}

var errDue = errors.New("a step has something to do")
