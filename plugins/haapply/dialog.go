package haapply

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/preview"
)

// dialog has what a run shows and asks.
type dialog struct {
	*Options
	Executor *execute.Executor
	removed  map[string]string // what to say about the hosts that the confirmed plan removes, by ID
}

// warn names the volumes that only exist on a Node that leaves.
func (d *dialog) warn(ctx context.Context, p plan.Plan) {
	execute.WarnOfVolumes(ctx, d.Executor.Scope(), d.Executor.FormerNodes(p)...)
	for _, r := range removals(p) {
		if node, found := r.NodeIn(d.Executor.State().Objects.Nodes); found {
			execute.WarnOfVolumes(ctx, d.Executor.Scope(), node.Name)
		}
	}
}

func removals(p plan.Plan) []plan.Removal {
	var all []plan.Removal
	for _, stage := range p {
		if stage.Removal != nil {
			all = append(all, *stage.Removal)
		}
	}
	return all
}

// preview returns the short form of a plan, or an error if the reviewed plan doesn't cover it.
func (d *dialog) preview(ctx context.Context, p plan.Plan) (*preview.Preview, error) {
	v, err := d.Executor.Preview(ctx, p)
	if err != nil || d.reviewed == nil {
		return v, err
	}
	return v, checkReviewed(v, d.reviewed, func(text string) string { return report.Message(d.Out, text) })
}

func (d *dialog) dryRun(ctx context.Context, p plan.Plan) error {
	v, err := d.preview(ctx, p)
	switch {
	case err != nil:
	case d.Output != "":
		err = cli.PrintObject(d.Out, d.Output, v)
	case d.Verbose:
		err = d.Executor.PrintSteps(ctx, p)
	case v.Empty() && len(v.LeftOut) == 0:
		fmt.Fprintln(d.Out, matches)
	default:
		fmt.Fprint(d.Out, v.Tables(), v.Effects(), "Nothing changed (dry run). To see every step, add -v.\n")
	}
	if err == nil && d.ExitCode && (!v.Empty() || len(v.LeftOut) > 0) {
		return cli.ErrPending
	}
	return err
}

const matches = "The cluster matches the cluster file."

func (d *dialog) confirm(ctx context.Context, confirmer *cli.Confirmer, p plan.Plan) error {
	v, err := d.preview(ctx, p)
	if err != nil || v.Empty() {
		return err
	}
	var names []string
	d.removed = map[string]string{}
	for _, r := range removals(p) {
		names = append(names, r.Name)
		d.removed[r.HostID] = d.describeRemoved(r)
	}
	return d.Executor.Confirm(ctx, confirmer, p, v.Tables()+v.Effects(), func() error {
		if len(names) == 0 || d.DeleteData || confirmer.Terminal && !confirmer.Yes {
			return nil
		}
		return cli.Refuse("removing %s deletes data: to allow that, rerun with --yes --delete-data", health.List(names))
	})
}

func (d *dialog) describeRemoved(r plan.Removal) string {
	text := fmt.Sprintf("Removed %s. You can delete its entry from the cluster file.\n", r.Name)
	if !r.Reachable() && !r.Reused {
		text += fmt.Sprintf("Its host is unreachable. If it comes back, clean it with: %s\n",
			machine.CleanCommand(d.Executor.TargetHost(r.Target).Entry))
	}
	return text
}

// summary prints the outcome, and what to do next.
func (d *dialog) summary(ctx context.Context, out io.Writer, p plan.Plan, result step.Result) {
	e, cp := d.Executor, d.Executor.Scope()
	fmt.Fprintf(out, "%s.\n", result)
	if result.Changed == 0 {
		return
	}
	for _, r := range removals(p) {
		if !slices.ContainsFunc(cp.State.Hosts(), func(h health.Host) bool { return h.ID == r.HostID }) {
			fmt.Fprint(out, d.removed[r.HostID])
		}
	}
	for _, a := range p.Actions() {
		if a, removes := a.(plan.TakeOutBalancer); removes {
			fmt.Fprintf(out, "Removed the load balancer %s. You can delete its entry from the cluster file.\n", a.Hosts[0].Name)
		}
	}
	if e.RemovalOutcome().SnapshotSaved {
		fmt.Fprint(out, execute.SnapshotHint(d.Snapshot))
	}
	if _, upgraded := plan.Find[plan.StageK0s](p); upgraded {
		fmt.Fprint(out, backup.RollbackHint(ctx, cp, backup.BeforeUpgrade, d.WithClusterFlags("kubectl ha recover")))
	}
	fmt.Fprintf(out, "The control plane at %s has %s.\n", cp.File.LoadBalancer.Address,
		execute.DescribeStrength(cp.Voters(), nil))
	d.printPrevious(out, p)
	if _, created := plan.Find[plan.CreateCluster](p); created {
		fmt.Fprint(out, d.KubeconfigHint(e.Kubeconfig))
	} else if len(d.Admins(cp.State.PresentCA())) == 0 {
		fmt.Fprintf(out, "To get a kubeconfig, run: %s\n", d.WithClusterFlags("kubectl ha kubeconfig"))
	}
}

// printPrevious says what to do about the control plane's previous addresses.
func (d *dialog) printPrevious(out io.Writer, p plan.Plan) {
	address := d.Executor.State().Address
	change, _ := plan.Find[plan.AwaitNewAddress](p)
	release, _ := plan.Find[plan.ReleasePrevious](p)
	for _, previous := range change.From {
		switch {
		case slices.Contains(release.Addresses, previous):
		case slices.Contains(address.Kept, previous) && net.ParseIP(address.Host) != nil:
			fmt.Fprintf(out, "%s keeps working. Once all other kubeconfigs use %s, run: %s\n", previous, address.Host,
				d.WithClusterFlags("kubectl ha apply --release-address "+previous))
		default:
			fmt.Fprintf(out, "The controllers still accept %s. Keep it working until all other kubeconfigs use %s.\n",
				previous, address.Host)
		}
	}
	if len(release.Addresses) > 0 {
		fmt.Fprintf(out, "Released %s.\n", health.List(release.Addresses))
	}
}
