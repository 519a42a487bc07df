package harecover

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
)

// recover makes the control plane work again with one controller, and adds the other reachable ones.
func (o *Options) recover(ctx context.Context) error {
	o.ConnectTimeout = o.RequestTimeout
	o.Cluster.Cluster.Hosts = o.Cluster.Cluster.Controllers() // a recovery doesn't work on workers
	hosts, err := observe.Connect(ctx, &o.Options)
	if err != nil {
		return err
	}
	defer hosts.Close()
	e := execute.New(commandName, hosts, execute.Inputs{})
	var before *health.Snapshot
	err = e.Run(ctx, execute.Command{
		Goal: plan.Recover{Began: o.now()},
		Warn: func(ctx context.Context, p plan.Plan) {
			reset, _ := plan.Find[plan.ResetControllers](p)
			cp := e.Scope()
			execute.WarnOfVolumes(ctx, cp, machine.KubeletNames(controlplane.Machines(cp.FindAll(reset.Hosts)))...)
		},
		Confirm: func(ctx context.Context, confirmer *cli.Confirmer, p plan.Plan) error {
			before = e.State()
			findings := describe(ctx, e.Scope(), o.now())
			return hosts.Settings.Report.Prompt(func() error { return confirm(ctx, confirmer, p, findings, o.PoweredOff) })
		},
		Summary: func(out io.Writer, p plan.Plan, result step.Result) {
			if p == nil || before == nil {
				fmt.Fprintln(out, "etcd has its quorum, so there's nothing to recover. Nothing changed.")
				cli.PrintFindings(out, health.Diagnose(e.State()).Findings, report.NewPainter(out))
				return
			}
			fmt.Fprintf(out, "%s.\n", result)
			fmt.Fprintf(out, "The control plane works again, with the data of %s.\n", p[0].Scope.Seed.Name)
			cp := e.Scope()
			fmt.Fprintln(out, execute.Outcome(cp, cp.Voters()))
			printKept(out, keptData(ctx, cp.Controllers()))
			o.printLeftovers(out, p, before)
		},
	})
	if err != nil && e.HasChanged() {
		return fmt.Errorf("the control plane works again, but adding the other controllers failed: %w\n"+
			"To try again, run: %s", err, o.WithClusterFlags(commandName))
	}
	return err
}

// takesOver reports whether the plan has the stage in which the survivor replaces the previous members.
func takesOver(p plan.Plan) bool {
	_, found := plan.Find[plan.DeleteStaleObjects](p)
	return found
}

// describe returns a line for each controller. It asks the members that respond how old their data is.
func describe(ctx context.Context, cp *controlplane.Scope, now time.Time) []string {
	s := cp.State
	var lines []string
	for _, c := range plan.Candidates(s) {
		text := map[plan.Data]string{
			plan.Missing: "no etcd data",
			plan.Stopped: "k0s is stopped",
			plan.Broken:  "etcd doesn't respond, so the age of its data is unknown",
			plan.Stored:  fmt.Sprintf("etcd can't start, and its data ends at raft index %d", c.View.Status.Index),
			plan.Halted:  "an interrupted recovery has stopped k0s, and its data hasn't changed since",
		}[c.Data]
		if c.Data == plan.Available {
			text = "etcd data " + age(ctx, cp.Find(c.ID), now)
		}
		if c.MovedFrom.IsValid() {
			text += "; its previous address is " + c.MovedFrom.String()
		}
		lines = append(lines, fmt.Sprintf("%s (%s): %s", c.Name, c.Address, text))
	}
	for _, c := range s.Controllers {
		if c.Listed && c.SSH != nil {
			lines = append(lines, c.ID+": unreachable")
		}
	}
	return lines
}

// age says how recent a member's data is, such as "from 2026-01-02 15:04:05, 12s ago".
func age(ctx context.Context, m *controlplane.Controller, now time.Time) string {
	var leases [][]byte
	client, err := m.Etcd(ctx)
	if err == nil {
		leases, err = client.Values(ctx, kube.LeasePrefix)
	}
	last := kube.LastRenewal(leases)
	if err != nil || last.IsZero() {
		return "of unknown age"
	}
	return fmt.Sprintf("from %s, %s ago", last.Local().Format(time.DateTime), now.Sub(last).Round(time.Second))
}

// confirm shows the findings and the plan's consequences, and asks for confirmation. For each unreachable controller
// that could be part of another control plane, the user has to type its name, unless it's in poweredOff.
func confirm(ctx context.Context, confirmer *cli.Confirmer, p plan.Plan, findings, poweredOff []string) error {
	if !takesOver(p) { // the other controllers only have to join
		fmt.Fprint(confirmer.Out, execute.Consequences(p))
		return nil
	}
	heading := "A recovery was interrupted:"
	force, forces := plan.Find[plan.ForceNewCluster](p)
	if forces {
		heading = "etcd has lost its quorum:"
	}
	fmt.Fprintln(confirmer.Out, heading)
	for _, line := range findings {
		fmt.Fprintln(confirmer.Out, "  "+line)
	}
	fmt.Fprint(confirmer.Out, execute.Consequences(p))
	if force.LostMayHaveQuorum() {
		fmt.Fprintln(confirmer.Out, "If an unreachable controller still runs, it could continue as a second control "+
			"plane with different data.")
		lost := arguments(force.Lost)
		for _, name := range lost {
			if slices.Contains(poweredOff, name) {
				continue
			}
			question := fmt.Sprintf("Type %s to confirm that it's powered off or disconnected:", name)
			if err := confirmer.ConfirmName(ctx, question, name, "rerun with --powered-off="+strings.Join(lost, ",")); err != nil {
				return err
			}
		}
	}
	return confirmer.Confirm(ctx, "Recover the control plane from "+p[0].Scope.Seed.Name+"?", "rerun with --yes")
}

// arguments returns what users call the members on the command line.
func arguments(members []etcd.Member) []string {
	names := make([]string, len(members))
	for i, m := range members {
		names[i] = m.Argument()
	}
	return names
}

// printLeftovers says what to do with the controllers that the recovery has left out.
func (o *Options) printLeftovers(out io.Writer, p plan.Plan, before *health.Snapshot) {
	if !takesOver(p) {
		return
	}
	survivor := p[0].Scope.Seed
	reset, _ := plan.Find[plan.ResetControllers](p)
	var lost []string
	var lostEntry *config.HostEntry
	for _, h := range o.Cluster.Cluster.Controllers() {
		i := slices.IndexFunc(before.Controllers, func(c health.Controller) bool { return c.ID == h.Conn.ID() })
		switch c := before.Controllers[i]; {
		case c.SSH != nil:
			member, _ := c.Member(before.Etcd.Members)
			lost, lostEntry = append(lost, cmp.Or(member.Name, c.Name)), h
		case c.EtcdData && c.ID != survivor.ID && !plan.HostOf(c.Host).In(reset.Hosts):
			fmt.Fprintf(out, "%s wasn't changed, because its etcd data may have changes that %s lacks. If you don't need "+
				"them, clean the host:\n  %s\n", c.Name, survivor.Name, machine.CleanCommand(h))
		}
	}
	if force, found := plan.Find[plan.ForceNewCluster](p); found {
		lost = arguments(force.Lost)
	}
	if len(lost) > 0 {
		fmt.Fprintf(out, "%s: if one of these controllers comes back, its etcd data may have changes that are lost "+
			"now. Copy it if you need them.\nClean the host:\n  %s\nThen add it again:\n  %s HOST\n",
			strings.Join(lost, ", "), machine.CleanCommand(lostEntry), o.WithClusterFlags("kubectl ha join"))
	}
}
