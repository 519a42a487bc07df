package execute

import (
	"context"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
)

// printPlan prints all stages. For the first one, it also asks the hosts what exactly would change.
func (e *Executor) printPlan(ctx context.Context, p plan.Plan) error {
	var steps []step.Step
	for i, stage := range p {
		for _, a := range stage.Actions {
			_, needsAPI := a.(plan.Configure)
			if i == 0 && !(needsAPI && stage.Scope.WithoutAPI) || isKnownInAdvance(a) || isCheckedInAdvance(p, a) {
				steps = append(steps, e.steps([]plan.Action{a})...)
			} else {
				steps = append(steps, step.Step{Title: a.Describe().Title})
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
	return e.op.PrintPlanned(planned)
}

// isKnownInAdvance reports whether the details of an action come from the cluster file or the backup, so that they don't
// depend on earlier stages. The plan has to show what root runs and writes from those two.
func isKnownInAdvance(a plan.Action) bool {
	switch a.(type) {
	case plan.PrepareHosts, plan.RunHooks, plan.RestoreFiles, plan.StageVersion:
		return true
	}
	return false
}
