package harecover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// Options are the command's flags.
type Options struct {
	operation.Options
	PoweredOff []string // unreachable controllers that the user has already confirmed
	FromBackup string   // a file, the name of a backup, or -; empty to use a controller's data

	ReplaceCluster string // the cluster's name, if the user has already confirmed that a backup replaces its data
	KeepVersion    bool   // don't install the backup's k0s version

	setUp SetUp
	now   func() time.Time
}

func newOptions(streams genericiooptions.IOStreams, setUp SetUp) *Options {
	return &Options{Options: operation.NewOptions(streams), setUp: setUp, now: time.Now}
}

func (o *Options) addFlags(flags *pflag.FlagSet) {
	o.AddFlags(flags)
	flags.StringSliceVar(&o.PoweredOff, "powered-off", nil,
		"names of unreachable controllers that are powered off or disconnected, to skip the question about each one")
	flags.StringVar(&o.FromBackup, "from-backup", "",
		"backup to restore: a file, a name from kubectl ha-backup list, or - for standard input")
	flags.StringVar(&o.ReplaceCluster, "replace-cluster", "",
		"name of the cluster, to confirm in a script that the backup replaces its data")
	flags.BoolVar(&o.KeepVersion, "keep-version", false,
		"restore the backup with the k0s version in the cluster file, instead of the backup's")
}

// Validate checks the flags.
func (o *Options) Validate() error {
	var err error
	if o.FromBackup == "" && (o.ReplaceCluster != "" || o.KeepVersion) {
		err = errors.New("--replace-cluster and --keep-version only work with --from-backup")
	}
	return errors.Join(o.Options.Validate(), err)
}

// Run runs the command.
func (o *Options) Run(ctx context.Context) error {
	if o.FromBackup != "" {
		return o.restore(ctx)
	}
	return o.recover(ctx)
}

// recover makes the control plane work again with one controller, and adds the other reachable ones.
func (o *Options) recover(ctx context.Context) error {
	o.ConnectTimeout = o.RequestTimeout
	o.Cluster.Cluster.Hosts = o.Cluster.Cluster.Controllers() // a recovery doesn't work on workers
	op, err := o.Connect(ctx, commandName)
	if err != nil {
		return err
	}
	defer op.Close()
	if len(op.ControlPlane.Controllers()) == 0 {
		return cli.Preflight(op.Problems())
	}
	if err := op.Preflight(ctx, op.ControlPlane.CheckEveryHost(o.Cluster.LoadBalancer)); err != nil {
		return err
	}
	d := situationOf(op.Snapshot, op.ControlPlane.Controllers())
	if d.working() {
		if joining := d.awaited(op.ControlPlane.Controllers()); len(joining) > 0 {
			printKept(o.Out, keptData(ctx, op.ControlPlane.Controllers()))
			return o.join(ctx, op, joining)
		}
		fmt.Fprintln(o.Out, "etcd has its quorum, so there's nothing to recover. Nothing changed.")
		cli.PrintFindings(o.Out, health.Diagnose(op.Snapshot).Findings, report.NewPainter(o.Out))
		op.ReleaseLeftoverLease(ctx)
		return nil
	}
	r, err := d.plan(op.ControlPlane, o.now())
	if err != nil {
		return op.Preflight(ctx, []error{err})
	}
	if err := op.Preflight(ctx, r.check(ctx, op)); err != nil {
		return err
	}
	r.findings = d.describe(ctx, op.ControlPlane, o.now())
	op.ControlPlane.WarnOfVolumes(ctx, r.survivor, machine.KubeletNames(controlplane.Machines(r.stale()))...)
	r.assignParts(op.ControlPlane)
	op.WarnOfWorkloads()
	connector := o.Connector(op.Settings.Report)
	connector.Timeout = time.Second
	confirm := func(ctx context.Context, confirmer *cli.Confirmer) error {
		if err := op.Settings.Report.Prompt(func() error { return r.confirm(ctx, confirmer, o.PoweredOff) }); err != nil {
			return err
		}
		return r.checkLost(ctx, machine.ConnectBy(connector))
	}
	err = op.Run(ctx, steps(op, r), confirm, func(out io.Writer, result step.Result) {
		o.summary(out, r, result, keptData(ctx, append(r.stale(), r.survivor)))
	})
	if err != nil || o.DryRun != "none" || len(r.others) == 0 {
		return err
	}
	return o.join(ctx, op, r.others)
}

// join adds controllers to the recovered control plane, which completes the recovery.
func (o *Options) join(ctx context.Context, recovered *operation.Operation, joining []*controlplane.Controller) error {
	err := recovered.Continue(ctx, func(ctx context.Context, op *operation.Operation) error {
		var growth operation.Growth
		for _, m := range joining {
			growth.Wanted = append(growth.Wanted, m.Entry)
		}
		return op.Grow(ctx, growth, operation.Entries{})
	})
	if err != nil {
		return fmt.Errorf("the control plane works again, but adding the other controllers failed: %w\n"+
			"To try again, run: %s", err, o.WithClusterFlags(commandName))
	}
	return nil
}

// confirm shows the findings and what the command is going to do, and asks for confirmation. For each unreachable
// controller that could be part of another control plane, the user has to type its name, unless it's in poweredOff.
func (r *recovery) confirm(ctx context.Context, confirmer *cli.Confirmer, poweredOff []string) error {
	heading := "etcd has lost its quorum:"
	if r.formed {
		heading = "A recovery was interrupted:"
	}
	fmt.Fprintln(confirmer.Out, heading)
	for _, line := range r.findings {
		fmt.Fprintln(confirmer.Out, "  "+line)
	}
	fmt.Fprintf(confirmer.Out, "%s will become the only etcd member. Changes that it doesn't have are lost.\n",
		r.survivor.Name())
	for _, m := range r.stale() {
		fmt.Fprintf(confirmer.Out, "%s will be reset and join again. It keeps a copy of its etcd data.\n", m.Name())
	}
	if r.mayHaveQuorum() {
		fmt.Fprintln(confirmer.Out, "If an unreachable controller still runs, it could continue as a second control "+
			"plane with different data.")
		for _, name := range r.lostNames() {
			if slices.Contains(poweredOff, name) {
				continue
			}
			question := fmt.Sprintf("Type %s to confirm that it's powered off or disconnected:", name)
			if err := confirmer.ConfirmName(ctx, question, name,
				"rerun with --powered-off="+strings.Join(r.lostNames(), ",")); err != nil {
				return err
			}
		}
	}
	return confirmer.Confirm(ctx, "Recover the control plane from "+r.survivor.Name()+"?", "rerun with --yes")
}

// summary prints the outcome and what to do with the lost controllers.
func (o *Options) summary(out io.Writer, r *recovery, result step.Result, kept map[string][]string) {
	fmt.Fprintf(out, "%s.\n", result)
	fmt.Fprintf(out, "The control plane works again, with the data of %s.\n", r.survivor.Name())
	printKept(out, kept)
	for _, m := range r.leftAlone {
		fmt.Fprintf(out, "%s wasn't changed, because its etcd data may have changes that %s lacks. If you don't need them, "+
			"clean the host:\n  %s\n", m.Name(), r.survivor.Name(), machine.CleanCommand(m.Entry))
	}
	if len(r.lost) > 0 {
		fmt.Fprintf(out, "%s: if one of these controllers comes back, its etcd data may have changes that are lost "+
			"now. Copy it if you need them.\nClean the host:\n  %s\nThen add it again:\n  %s HOST\n",
			strings.Join(r.lostNames(), ", "), machine.CleanCommand(r.lostEntry()), o.WithClusterFlags("kubectl ha-join"))
	}
}

// keptData returns the folders with etcd data from before recoveries, by the name of their host.
func keptData(ctx context.Context, controllers []*controlplane.Controller) map[string][]string {
	kept := map[string][]string{}
	for _, m := range controllers {
		if folders, _ := m.K0s.KeptData(ctx); len(folders) > 0 { // the data is safe, even if it isn't listed
			kept[m.Name()] = folders
		}
	}
	return kept
}

// printKept prints where the previous etcd data is, and how to delete it.
func printKept(out io.Writer, kept map[string][]string) {
	if len(kept) == 0 {
		return
	}
	fmt.Fprintln(out, "These hosts keep their previous etcd data, which contains every Secret. Once everything works, "+
		"delete it:")
	for _, name := range slices.Sorted(maps.Keys(kept)) {
		fmt.Fprintf(out, "  on %s: rm -r %s\n", name, shell.Join(kept[name]))
	}
}
