package operation

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

// printPlan prints the steps that the command would run.
func (op *Operation) printPlan(ctx context.Context, steps []step.Step) error {
	planned, err := step.Plan(ctx, steps)
	if err != nil {
		return err
	}
	shown := planned
	if !op.Options.Verbose {
		shown = slices.DeleteFunc(slices.Clone(planned), func(p step.Planned) bool { return p.Reason != "" })
	}
	if err := report.WriteTree(op.Options.Out, os.Getenv, planTree(op.command, shown)); err != nil {
		return err
	}
	end := "Nothing changed (dry run)."
	if hidden := len(planned) - len(shown); hidden > 0 {
		end += fmt.Sprintf(" To see %s, add -v.", cli.Count(hidden, "skipped step"))
	}
	_, err = fmt.Fprintln(op.Options.Out, end)
	return err
}

// planTree returns the steps as a tree. Below each step is what it does on each host.
func planTree(command string, planned []step.Planned) report.Branch {
	tree := report.Branch{Text: command}
	for i, p := range planned {
		b := report.Branch{Text: fmt.Sprintf("%2d. run   %s", i+1, p.Title), Below: branches(p.Detail)}
		if p.Reason != "" {
			b.Text = fmt.Sprintf("%2d. skip  %s: %s", i+1, p.Title, p.Reason)
		}
		tree.Below = append(tree.Below, b)
	}
	return tree
}

// branches returns one branch for each line, and one for each diff.
func branches(lines []string) []report.Branch {
	var all []report.Branch
	inDiff := false
	for i, line := range lines {
		line = strings.TrimRight(line, "\n")
		begins := strings.HasPrefix(line, "--- ") && i+1 < len(lines) && strings.HasPrefix(lines[i+1], "+++ ")
		if inDiff && !begins && strings.ContainsAny(line[:min(1, len(line))], "+-@ \\") {
			all[len(all)-1].Text += "\n" + line
			continue
		}
		inDiff = begins
		all = append(all, report.Branch{Text: line})
	}
	return all
}
