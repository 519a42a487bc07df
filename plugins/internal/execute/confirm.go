package execute

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

// Consequences returns what the user has to know before the plan runs, as lines.
func Consequences(p plan.Plan) string {
	var text strings.Builder
	for _, c := range p.Consequences() {
		text.WriteString(c.String() + "\n")
	}
	return text.String()
}

// Confirm shows a text about a plan that changes running hosts, and asks whether the plan may run. The text has to
// include the consequences. The conditions can refuse before the question.
func (e *Executor) Confirm(ctx context.Context, confirmer *cli.Confirmer, p plan.Plan, text string,
	conditions ...func() error) error {
	return e.cp.Report.Prompt(func() error {
		if fmt.Fprint(confirmer.Out, text); drains(p) {
			fmt.Fprint(confirmer.Out, options.DrainLosses(e.Rollout.Drain))
		}
		for _, check := range conditions {
			if err := check(); err != nil {
				return err
			}
		}
		if err := confirmLosses(ctx, confirmer, p.Losses(), e.Rollout.ConfirmedReleases); err != nil {
			return err
		}
		return confirmer.Confirm(ctx, "Continue?", "rerun with --yes")
	})
}

// drains reports whether a plan drains Nodes.
func drains(p plan.Plan) bool {
	return slices.ContainsFunc(p.Actions(), func(a plan.Action) bool {
		_, taints := a.(plan.UpdateNodes)
		return !taints && a.Describe().Risk() == plan.EvictsPods
	})
}

// confirmLosses makes the user type the name of each release, unless it's in confirmed. --yes isn't enough, because
// a cluster file can be outdated without its owner's knowledge.
func confirmLosses(ctx context.Context, confirmer *cli.Confirmer, losses []k0s.Loss, confirmed []string) error {
	var names []string
	for _, loss := range losses {
		if !slices.Contains(names, loss.Name) {
			names = append(names, loss.Name)
		}
	}
	const keep = "to keep a Helm release as it is, list its chart and version in spec.extensions.helm.charts in the " +
		"cluster file"
	for _, loss := range losses {
		if slices.Contains(confirmed, loss.Name) {
			continue
		}
		err := confirmer.ConfirmName(ctx, fmt.Sprintf("Type %s to let k0s %s:", loss.Name, loss), loss.Name,
			fmt.Sprintf("k0s would %s: %s. Otherwise, rerun with --confirm-releases=%s", loss, keep, strings.Join(names, ",")))
		if err != nil {
			return err
		}
	}
	return nil
}
