package operation

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// In a large cluster, a worker is often down. That mustn't keep a command from working on all other hosts.

// nodeOf returns the host's Node. If it doesn't exist, the result only has the name.
func nodeOf(nodes []kube.Node, m *machine.Machine) kube.Node {
	if n := m.Node(nodes); n != nil {
		return *n
	}
	return kube.Node{Name: m.NodeName()}
}

// hasNode reports whether an unreachable worker is already in the cluster.
func hasNode(m *machine.Machine, nodes []kube.Node) bool {
	return slices.ContainsFunc(nodes, func(n kube.Node) bool { return machine.IsNodeOf(n, m.Entry) })
}

// restartTimeout limits how long to wait for the Node of a known worker, which is usually ready seconds after a
// restart.
const restartTimeout = time.Minute

// AwaitWorkers waits until the Nodes of all workers are ready, except those that weren't before the run.
func (op *Operation) AwaitWorkers(title string) step.Step {
	// problem says why a worker's Node isn't ready. A Node that waits for the user's network plugin is fine.
	problem := func(nodes []kube.Node, m *machine.Machine) error {
		n := nodeOf(nodes, m)
		if n.NoNetwork && op.ControlPlane.NeedsNetwork(nodes) {
			return nil
		}
		return health.Nodes([]kube.Node{n}, op.Options.Selection()).Err()
	}
	awaited := func() []*machine.Machine {
		return machine.Filter(op.Workers, func(m *machine.Machine) bool { return m.Works() && m.Part == machine.Included })
	}
	return step.Step{
		ID:       "await-workers",
		Title:    title,
		ReadOnly: true,
		Skip: func(ctx context.Context) (string, error) {
			if len(awaited()) == 0 {
				return "there are none to wait for", nil
			}
			nodes, err := op.ControlPlane.Nodes(ctx)
			if errors.Is(err, controlplane.ErrNotRunning) {
				return "", nil // a dry run
			}
			if err != nil || slices.ContainsFunc(awaited(), func(m *machine.Machine) bool { return problem(nodes, m) != nil }) {
				return "", err
			}
			return "all are ready", nil
		},
		Run: func(ctx context.Context) error {
			return op.Settings.EachHost(ctx, awaited(), func(ctx context.Context, m *machine.Machine) error {
				if !m.New {
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, restartTimeout)
					defer cancel()
				}
				line := op.Settings.Report.Host(m.Name())
				line.Update("waiting for its Node")
				err := op.Settings.AwaitStart(ctx, m, m.Name()+" is ready", func(ctx context.Context) error {
					nodes, err := op.ControlPlane.Nodes(ctx)
					if err == nil {
						err = problem(nodes, m)
					}
					return err
				})
				if err == nil {
					line.Done("ready")
				}
				return err
			})
		},
	}
}

// leftToDo lists what the user has to do after the run, although it succeeded.
func (op *Operation) leftToDo(nodes []kube.Node, needsNetwork bool) []string {
	var list []string
	for _, m := range op.Workers {
		switch {
		case !m.Inspected && hasNode(m, nodes):
			list = append(list, fmt.Sprintf("%v\nOnce this worker is back, run the same command again.", m.Problem))
		case m.Part == machine.Failed && wasDown(m):
			list = append(list, fmt.Sprintf("%v\nOnce that's fixed, run the same command again.", m.Problem))
		case m.Works():
			if n := nodeOf(nodes, m); !n.Ready && !(n.NoNetwork && needsNetwork) {
				list = append(list, health.Nodes([]kube.Node{n}, op.Options.Selection()).Err().Error())
			}
		}
	}
	if needsNetwork {
		list = append(list, "the Nodes aren't ready yet, because they have no network plugin\nIf nothing installs "+
			"one automatically, install it now, for example Cilium.")
	}
	return list
}

// wasDown reports whether k0s wasn't running on a known worker before the run.
func wasDown(m *machine.Machine) bool { return m.Inspected && !m.New && !m.Active() }

// Failures returns an error for the workers on which this run failed. A worker that was already down isn't one, because
// scripts should only stop if something went wrong.
func (op *Operation) Failures() error {
	var lines []string
	for _, m := range op.Workers {
		if m.Part == machine.Failed && !wasDown(m) {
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

// CheckWorkers is for commands without a plan. It returns an error for each worker that isn't one of this cluster.
func CheckWorkers(ctx context.Context, cp *controlplane.ControlPlane, workers []*machine.Machine) []error {
	id := cp.Identity(cp.File.LoadBalancer)
	problems := ProbeWorkers(ctx, cp, id, workers)
	for _, m := range machine.Working(workers) {
		problems = append(problems, id.CheckWorkers(m.ObservedWorker(nil, cp.File.LoadBalancer))...)
	}
	return problems
}

// ProbeWorkers returns an error for each worker that runs a controller, or uses a restored copy of the control plane.
func ProbeWorkers(ctx context.Context, cp *controlplane.ControlPlane, id health.Identity,
	workers []*machine.Machine) []error {
	problems := cp.CheckServers(ctx, id, machine.Working(workers))
	for _, m := range machine.Working(workers) {
		if m.Facts.Services[k0s.ControllerService] == "active" {
			problems = append(problems, m.At(fmt.Errorf("k0s runs as a controller, not as a worker: correct the host's "+
				"role, or reset it with `%s`", machine.ResetCommand(m.Entry))))
		}
	}
	return problems
}
