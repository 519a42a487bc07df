package options

import (
	"fmt"
	"os"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

// PrintPlanned prints the result of a dry run. The command is for the heading, such as "kubectl ha init".
func (o *Options) PrintPlanned(command string, planned []step.Planned) error {
	tree, end := planTree(command, planned), "Nothing changed (dry run)."
	if !o.Verbose {
		var hidden []string
		if tree.Below, hidden = shorten(tree.Below, planned); len(hidden) > 0 {
			end += fmt.Sprintf(" To see %s, add -v.", strings.Join(hidden, " and "))
		}
	}
	if err := report.WriteTree(o.Out, os.Getenv, tree); err != nil {
		return err
	}
	_, err := fmt.Fprintln(o.Out, end)
	return err
}

// planTree returns the steps as a tree, with the same numbers as in a real run. Below each step is what it does on each
// host.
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

// shorten removes the branches of skipped steps, and summarizes new HAProxy blocks. It says what it has hidden.
func shorten(steps []report.Branch, planned []step.Planned) (shown []report.Branch, hidden []string) {
	diffs := 0
	for i, s := range steps {
		if planned[i].Reason != "" {
			continue
		}
		for j, detail := range s.Below {
			if summary, ok := summarize(detail.Text); ok {
				s.Below[j].Text = summary
				diffs++
			}
		}
		shown = append(shown, s)
	}
	if skipped := len(steps) - len(shown); skipped > 0 {
		hidden = append(hidden, cli.Count(skipped, "skipped step"))
	}
	if diffs > 0 {
		hidden = append(hidden, cli.Count(diffs, "more diff"))
	}
	return shown, hidden
}

// summarize returns one line for a diff that only adds our block to HAProxy's configuration. Other diffs have no
// summary, because they change or contain something of the user's.
func summarize(diff string) (summary string, ok bool) {
	lines := strings.Split(diff, "\n")
	path, isDiff := strings.CutPrefix(lines[0], "--- ")
	if !isDiff || len(lines) < 2 || strings.Contains(diff, "\n-") {
		return "", false
	}
	var added []byte
	for _, line := range lines[2:] {
		if text, isNew := strings.CutPrefix(line, "+"); isNew {
			added = fmt.Appendln(added, text)
		}
	}
	block, found, err := haproxy.FindBlock(added)
	if err != nil || !found || block.End-block.Start != len(added) {
		return "", false
	}
	return fmt.Sprintf("add the kubectl-ha block to %s (%d lines)", path, block.LastLine), true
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
