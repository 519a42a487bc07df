package haeject

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

// dialog has the question and the summary of a run.
type dialog struct {
	plan.Eject
	executor  *execute.Executor
	kubeFlags *options.KubeFlags
}

// confirm prints what the command changes and the resulting strength of the control plane, and asks for confirmation.
func (d dialog) confirm(ctx context.Context, confirmer *cli.Confirmer, p plan.Plan) error {
	question := "Remove " + d.Target.Name + "?"
	if m := d.replacement(); m != nil {
		question = fmt.Sprintf("Replace %s with %s?", d.Target.Name, m.Name())
	}
	return d.executor.Scope().Report.Prompt(func() error {
		d.describe(confirmer.Out, p)
		return confirmer.Confirm(ctx, question, "rerun with --yes")
	})
}

// replacement returns the new controller, or nil.
func (d dialog) replacement() *controlplane.Controller { return d.executor.Scope().Find(d.Replacement) }

func (d dialog) describe(out io.Writer, p plan.Plan) {
	cp := d.executor.Scope()
	d.printIntention(out, p)
	fmt.Fprint(out, execute.Consequences(p))
	if _, resets := plan.Find[plan.ResetTarget](p); resets {
		m := d.executor.TargetHost(d.Target)
		deleted := append([]string{m.Entry.DataDirOrDefault()}, m.CNIDirs()...)
		if n := len(d.executor.RemovalOutcome().Backups); n > 0 {
			deleted = append(deleted, cli.Count(n, "backup")+" in "+k0s.BackupDir)
		}
		fmt.Fprintf(out, "On %s, the command deletes %s.\n", m.Conn.Name(), health.List(deleted))
		for _, hook := range execute.ResetHooks(m) {
			fmt.Fprintf(out, "It runs this reset hook there: %s\n", hook.Text)
		}
	}
	if !p[0].Removal.Reachable() && !d.Target.Gone() {
		fmt.Fprintln(out, "The host is unreachable, so k0s stays on it.")
	}
	if d.Target.Worker {
		return
	}
	path := d.executor.Removal.Snapshot
	if _, takes := plan.Find[plan.TakeSnapshot](p); takes && exists(path) {
		fmt.Fprintf(out, "%s will be overwritten with a new etcd snapshot.\n", path)
	}
	if cp.File.LoadBalancer.None {
		clients := "Kubeconfigs"
		if !cp.Seed.Config.NodeLocalLB() {
			clients = "Kubeconfigs and workers"
		}
		fmt.Fprintf(out, "%s that connect to %s will stop working, because there's no load balancer.\n", clients,
			d.Target.Name)
	}
	voters := etcd.Voters(plan.After(d.executor.State(), p.Actions()...).Etcd.Members)
	fmt.Fprintf(out, "Afterwards, the control plane has %s.\n", execute.DescribeStrength(voters, p[0].Removal.MayBeDown))
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// printIntention says which hosts leave and join, in the order of the plan.
func (d dialog) printIntention(out io.Writer, p plan.Plan) {
	t, place := d.Target, "the control plane at "+d.executor.Scope().File.LoadBalancer.Address
	var lines []string
	switch {
	case t.Worker:
		lines = []string{"Remove the worker " + t.Name + "."}
	case t.Gone():
		lines = []string{t.Name + " is already removed."}
	case len(t.Addresses) > 0:
		lines = []string{fmt.Sprintf("Remove %s (%s) from %s.", t.Name, t.Addresses[0], place)}
	default:
		lines = []string{fmt.Sprintf("Remove %s from %s.", t.Name, place)}
	}
	if m := d.replacement(); m != nil {
		_, joins := plan.Find[plan.JoinControllers](p)
		_, joinsFirst := plan.Find[plan.JoinControllers](p[:1])
		line := fmt.Sprintf("%s (%s) has already joined %s.", m.Name(), m.Address, place)
		if joins {
			line = fmt.Sprintf("Add %s (%s) to %s.", m.Name(), m.Address, place)
		}
		if lines = append(lines, line); joinsFirst || !joins {
			slices.Reverse(lines)
		}
	}
	for _, line := range lines {
		fmt.Fprintln(out, line)
	}
}

// summary prints the outcome: which host was removed or replaced, how many controllers remain, what's left on the host,
// and what to do next.
func (d dialog) summary(out io.Writer, _ plan.Plan, result step.Result) {
	cp, t := d.executor.Scope(), d.Target
	fmt.Fprintf(out, "%s.\n", result)
	if m := d.replacement(); m != nil {
		fmt.Fprintf(out, "Replaced %s with %s.\n", t.Name, m.Name())
	} else {
		fmt.Fprintf(out, "Removed %s.\n", t.Name)
	}
	if t.Worker {
		d.printLeftovers(out)
		return
	}
	last := d.executor.RemovalOutcome().Last
	fmt.Fprintln(out, execute.Outcome(cp, cp.Voters(), last.MayBeDown...))
	if command := d.redirectKubeconfig(); command != "" {
		fmt.Fprintf(out, "Your kubeconfig connects to %s. To use another controller, run:\n  %s\n", t.Name, command)
	}
	if d.executor.RemovalOutcome().SnapshotSaved {
		fmt.Fprint(out, execute.SnapshotHint(d.executor.Removal.Snapshot))
	}
	d.printLeftovers(out)
	fmt.Fprintf(out, "To check the remaining members, run: %s\n", cp.Selection.Suggest("kubectl ha etcd-members"))
}

// entry returns the settings of the target's host, or nil if none is known.
func (d dialog) entry() *config.HostEntry {
	if m := d.executor.TargetHost(d.Target); m != nil {
		return m.Entry
	}
	return nil
}

// redirectKubeconfig returns the command that makes the user's kubeconfig use a remaining controller. It's empty if
// that isn't necessary.
func (d dialog) redirectKubeconfig() string {
	lb, flags := d.executor.Scope().File.LoadBalancer, d.kubeFlags
	if !lb.None || flags == nil {
		return ""
	}
	return flags.Redirect(d.executor.State().PresentCA(), func(host string) bool {
		return d.Target.Listed && config.SameAddress(d.entry().Conn.Address(), host) ||
			slices.ContainsFunc(d.Target.Addresses, func(a netip.Addr) bool { return config.SameAddress(a.String(), host) })
	}, lb.APIServer())
}

// printLeftovers says how to clean a host that wasn't reset.
func (d dialog) printLeftovers(out io.Writer) {
	switch entry := d.entry(); {
	case d.Target.Gone(), d.executor.RemovalOutcome().Last.Reused:
	case !d.executor.RemovalOutcome().Last.Reachable():
		fmt.Fprintf(out, "Its host is unreachable. If it comes back, clean it with: %s\n", machine.CleanCommand(entry))
	case d.KeepData:
		fmt.Fprintf(out, "k0s's data is still on %s. Before the host joins a cluster again, clean it with: %s\n",
			entry.Conn, machine.CleanCommand(entry))
	}
}
