package execute

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/k0sconfig"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// This file has what a command says at its end.

// Outcome describes how many controllers the control plane has, and how many failures it tolerates. The members in down
// are among the voters. If no member is down and the control plane can't tolerate a failure, the text ends with the
// command that adds a controller.
func Outcome(cp *controlplane.Scope, voters int, down ...etcd.Member) string {
	text := fmt.Sprintf("The control plane at %s has %s", cp.File.LoadBalancer.Address, DescribeStrength(voters, down))
	switch {
	case len(down) > 0:
	case etcd.Tolerates(voters) == 0:
		return text + ".\nTo add a controller, run: " + cp.Selection.Suggest("kubectl ha join") + " HOST"
	case voters%2 == 0:
		text += fmt.Sprintf(", the same as with %d", voters-1)
	}
	return text + "."
}

// DescribeStrength describes the number of voters and how many failures they tolerate. The members in down are among
// the voters.
func DescribeStrength(voters int, down []etcd.Member) string {
	text := cli.Count(voters, "controller")
	if n := (etcd.Strength{Voters: voters, Healthy: voters - len(down)}).MayFail(); n > 0 {
		if len(down) > 0 {
			return fmt.Sprintf("%s, of which %d more can fail", text, n)
		}
		return fmt.Sprintf("%s, of which %d can fail", text, n)
	}
	text += " and can't tolerate a failure"
	if len(down) == 0 {
		return text
	}
	names := make([]string, len(down))
	for i, m := range down {
		names[i] = m.String()
	}
	return text + " while " + strings.Join(names, ", ") + " is down"
}

// SnapshotHint returns a line about the file from plan.TakeSnapshot.
func SnapshotHint(path string) string {
	return "The etcd snapshot is in " + path + ". It contains every Secret of the cluster, so store it safely.\n"
}

// finish prints the summary, and what's left to do. It returns an error if the run has left out a part of the goal.
func (e *Executor) finish(c Command, p plan.Plan) error {
	result, err := e.options.Finish(e.cp.Report, e.done.result)
	if err != nil {
		return err
	}
	c.Summary(e.options.Out, p, result)
	printRemaining(e.options.Out, e.leftToDo())
	return errors.Join(slices.Concat([]error{e.failures()}, e.done.failedWorkers, e.done.incomplete)...)
}

// hasNode reports whether an unreachable worker is already in the cluster.
func hasNode(m *machine.Machine, nodes []kube.Node) bool {
	return slices.ContainsFunc(nodes, func(n kube.Node) bool { return machine.IsNodeOf(n, m.Entry) })
}

// leftToDo lists what the user has to do after the run, although it succeeded.
func (e *Executor) leftToDo() []string {
	if e.done.verified == nil {
		return nil
	}
	nodes := e.done.verified.Nodes
	needsNetwork := k0sconfig.NeedsNetwork(e.cp, nodes)
	var list []string
	for _, m := range e.cp.All.Workers {
		switch {
		case !m.Inspected && hasNode(m, nodes):
			list = append(list, fmt.Sprintf("%v\nOnce this worker is back, run: %s", m.Problem,
				e.cp.Selection.Suggest("kubectl ha apply")))
		case m.Failed() && e.mayStayDown(m):
			list = append(list, fmt.Sprintf("%v\nOnce that's fixed, run the same command again.", m.Problem))
		case slices.Contains(e.cp.Workers(), m):
			if n := nodeOf(nodes, m); !n.Ready && !(n.NoNetwork && needsNetwork) {
				list = append(list, health.Nodes([]kube.Node{n}, e.cp.Selection).Err().Error())
			}
		}
	}
	if needsNetwork {
		list = append(list, "the Nodes aren't ready yet, because they have no network plugin\nIf nothing installs "+
			"one automatically, install it now, for example Cilium.")
	}
	return list
}

// mayStayDown reports whether k0s wasn't running on a known worker before the run, and the goal doesn't need it. Scripts
// should only stop if something went wrong.
func (e *Executor) mayStayDown(m *machine.Machine) bool {
	_, needsAll := e.goal.(plan.Apply)
	return !needsAll && m.Inspected && !m.New && !m.Active()
}

// failures returns an error for the workers on which this run failed.
func (e *Executor) failures() error {
	var lines []string
	for _, m := range e.cp.All.Workers {
		// Before the API was up, it wasn't known whether an unreachable worker is new.
		isMissing := !m.Inspected && e.cp.Tolerates(m) && e.done.verified != nil && !hasNode(m, e.done.verified.Nodes)
		if isMissing || m.Failed() && !e.mayStayDown(m) {
			lines = append(lines, indented(m.Problem.Error()))
		}
	}
	if len(lines) == 0 {
		return nil
	}
	return fmt.Errorf("the command continued without %s that failed:\n%s\nFix the problem, and run the same command again",
		cli.Count(len(lines), "worker"), strings.Join(lines, "\n"))
}

// printRemaining prints what's left to do.
func printRemaining(out io.Writer, remaining []string) {
	if len(remaining) == 0 {
		return
	}
	fmt.Fprintln(out, "Left to do:")
	for _, text := range remaining {
		fmt.Fprintln(out, indented(text))
	}
}

// indented returns a text as an item of a list.
func indented(text string) string { return "  - " + strings.ReplaceAll(text, "\n", "\n    ") }
