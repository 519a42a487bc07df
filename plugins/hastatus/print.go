package hastatus

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

// controlPlaneStatus is the result with -o json and -o yaml.
type controlPlaneStatus struct {
	APIVersion string          `json:"apiVersion"`
	Kind       string          `json:"kind"`
	Healthy    bool            `json:"healthy"` // no problems, and everything could be checked
	Findings   health.Findings `json:"findings"`
	Checks     []health.Row    `json:"checks"`
}

// print writes the diagnosis in the output format. Findings come first.
func (o *Options) print(out io.Writer, s *health.Snapshot, paint report.Painter) error {
	d := health.Diagnose(s)
	switch o.Output {
	case "snapshot":
		return cli.PrintJSON(out, s)
	case "json", "yaml":
		return cli.PrintObject(out, o.Output, &controlPlaneStatus{
			APIVersion: "kubectl-ha.io/v1alpha1", Kind: "ControlPlaneStatus", Healthy: verdict(d.Findings) == nil,
			Findings: respelled(o.Out, d.Findings), Checks: d.Rows,
		})
	}
	cli.PrintFindings(out, d.Findings, paint)
	if len(d.Findings) > 0 {
		fmt.Fprintln(out)
	}
	width := 0
	for _, r := range d.Rows {
		width = max(width, utf8.RuneCountInString(r.Title))
	}
	for _, r := range d.Rows {
		color := paint.Good
		switch {
		case r.Degraded:
			color = paint.Bad
		case strings.HasPrefix(r.Summary, health.UnknownSummary):
			color = paint.Doubtful
		}
		fmt.Fprintf(out, "%-*s  %s\n", width, r.Title, color(report.Printable(r.Summary)))
	}
	return nil
}

// respelled returns the findings with their commands in the spelling of a stream. It's never nil.
func respelled(out io.Writer, findings health.Findings) health.Findings {
	respell := func(actions []health.Action) []health.Action {
		actions = slices.Clone(actions)
		for i, a := range actions {
			actions[i].Command = report.Command(out, a.Command)
		}
		return actions
	}
	all := health.Findings{}
	for _, f := range findings {
		f.Fix, f.Otherwise = respell(f.Fix), respell(f.Otherwise)
		all = append(all, f)
	}
	return all
}

// verdict returns nil if everything is healthy. The error decides about the exit code.
func verdict(findings health.Findings) error {
	if problems := findings.Of(health.Problem); len(problems) > 0 {
		return errors.New("found " + cli.Count(len(problems), "problem"))
	}
	if len(findings.Of(health.Unknown)) > 0 {
		return &cli.UncheckedError{Err: errors.New("found no problem, but couldn't check everything")}
	}
	return nil
}
