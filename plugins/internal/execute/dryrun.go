package execute

import (
	"context"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
)

// PrintSteps prints all stages. For the first one, it also asks the hosts what exactly would change.
func (e *Executor) PrintSteps(ctx context.Context, p plan.Plan) error {
	var steps []step.Step
	for i, stage := range p {
		for _, a := range stage.Actions {
			_, needsAPI := a.(plan.Configure)
			if i == 0 && !(needsAPI && stage.Scope.WithoutAPI) || isCheckedInAdvance(p, a) {
				steps = append(steps, named(e.step(a), a))
			} else {
				steps = append(steps, named(e.laterStep(a), a))
			}
		}
	}
	planned, err := step.Plan(ctx, steps)
	if err != nil {
		return err
	}
	for i, a := range p.Actions() {
		d := a.Describe()
		for _, c := range (plan.Plan{{Actions: []plan.Action{a}}}).Consequences() {
			planned[i].Detail = append(planned[i].Detail, c.String())
		}
		if len(planned[i].Detail) == 0 && len(d.Hosts) > 0 {
			planned[i].Detail = []string{strings.Join(plan.Names(d.Hosts), ", ")}
		}
	}
	return e.options.PrintPlanned(e.command, planned)
}

// laterStep describes an action that can't ask the hosts yet. The plan has to show everything from the cluster file
// that runs as root, even on hosts that only an earlier stage makes new.
func (e *Executor) laterStep(action plan.Action) step.Step {
	switch action.(type) {
	case plan.PrepareHosts, plan.RunHooks, plan.UpdateControllers, plan.UpdateWorkers,
		plan.RestoreFiles, plan.StageVersion: // the first stage's checks have found the files and the version
		return e.step(action)
	}
	return step.Step{}
}
