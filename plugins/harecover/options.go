package harecover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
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
	FromBackup string   // path of a backup; empty to use a controller's data

	run RunFunc
	now func() time.Time
}

func newOptions(streams genericiooptions.IOStreams, run RunFunc) *Options {
	return &Options{Options: operation.NewOptions(streams), run: run, now: time.Now}
}

func (o *Options) addFlags(flags *pflag.FlagSet) {
	o.AddFlags(flags)
	flags.StringSliceVar(&o.PoweredOff, "powered-off", nil,
		"names of unreachable controllers that are powered off or disconnected, to skip the question about each one")
	flags.StringVar(&o.FromBackup, "from-backup", "", "backup file to restore if no controller has data")
}

// Complete reads the cluster file.
func (o *Options) Complete() error {
	if err := o.Options.Complete(); err != nil {
		return err
	}
	// This command doesn't work on workers.
	o.Cluster.Cluster.Hosts = o.Cluster.Cluster.Controllers()
	return nil
}

// Run runs the command.
func (o *Options) Run(ctx context.Context) error {
	if o.FromBackup != "" {
		if err := o.restore(ctx); err != nil || o.DryRun != "none" {
			return err
		}
		// The kubeconfig that the user has still works, unless the address has changed.
		return o.run(ctx, "ha-init", append(o.forward(), "--yes", "--write-kubeconfig=")...)
	}
	return o.recover(ctx)
}

// forward returns the flags that also apply to the other commands that this one runs.
func (o *Options) forward() []string {
	args := []string{"--filename", o.File, "--progress", o.Progress.String(), "--parallel", strconv.Itoa(o.Parallel), "--timeout", o.Timeout.String()}
	for _, lb := range o.LoadBalancers {
		args = append(args, "--lb", lb)
	}
	if o.Verbose {
		args = append(args, "--verbose")
	}
	return args
}

// recover makes the control plane work again with one controller, and adds the other reachable ones.
func (o *Options) recover(ctx context.Context) error {
	o.ConnectTimeout = 5 * time.Second
	op, err := o.Connect(ctx, commandName)
	if err != nil {
		return err
	}
	defer op.Close()
	if len(op.ControlPlane.Controllers) == 0 {
		return cli.Preflight(op.Problems())
	}
	d, err := awaitDiagnosis(ctx, op.ControlPlane, o.now())
	if err != nil {
		return err
	}
	if d.working() {
		if joining := d.awaited(op.ControlPlane.Controllers); len(joining) > 0 {
			return o.join(ctx, op, joining)
		}
		o.explain(op, d)
		op.ReleaseLeftoverLease(ctx)
		return nil
	}
	r, err := d.plan(ctx, op, o.now())
	if err != nil {
		return err
	}
	connector := o.Connector(op.Settings.Report)
	connector.Timeout = time.Second
	confirm := func(ctx context.Context, confirmer *cli.Confirmer) error {
		if err := op.Settings.Report.Prompt(func() error { return r.confirm(ctx, confirmer, o.PoweredOff) }); err != nil {
			return err
		}
		return r.checkLost(ctx, machine.ConnectBy(connector))
	}
	err = op.Run(ctx, steps(op, r), confirm, func(out io.Writer, result step.Result) { o.summary(out, r, result) })
	if err != nil || o.DryRun != "none" || len(r.others) == 0 {
		return err
	}
	return o.join(ctx, op, r.others)
}

// join adds controllers to the recovered control plane, which completes the recovery.
func (o *Options) join(ctx context.Context, op *operation.Operation, joining []*controlplane.Controller) error {
	if err := op.Settings.Report.Close(); err != nil { // ha-join shows its own progress
		return err
	}
	addresses := sshAddresses(joining)
	if o.DryRun != "none" {
		return o.run(ctx, "ha-join", slices.Concat(o.forward(), addresses, []string{"--dry-run=" + o.DryRun})...)
	}
	fmt.Fprintf(o.ErrOut, "Adding %s.\n", strings.Join(addresses, ", "))
	if err := o.run(ctx, "ha-join", append(o.forward(), addresses...)...); err != nil {
		return fmt.Errorf("the control plane works again, but adding the other controllers failed: %w\nTo try again, run: %s", err,
			o.WithClusterFlags(commandName))
	}
	return markAll(ctx, op.ControlPlane, "")
}

// explain prints why there's nothing to recover, and what to do instead.
func (o *Options) explain(op *operation.Operation, d diagnosis) {
	fmt.Fprintln(o.Out, "etcd has its quorum, so there's nothing to recover. Nothing changed.")
	members := health.Members{State: d.state, ObjectsErr: errors.New("not needed"), Flags: o.WithClusterFlags("")}
	for _, problem := range members.Problems() {
		fmt.Fprintln(o.Out, problem)
	}
	for _, m := range op.ControlPlane.Controllers {
		if !slices.ContainsFunc(d.state.Members, m.Runs) {
			fmt.Fprintf(o.Out, "%s isn't a member. To add it, run:\n  %s\n", m.Name(), o.WithClusterFlags("kubectl ha-join"))
		}
	}
}

// confirm shows the findings and what the command is going to do, and asks for confirmation. For each unreachable controller that could be part
// of another control plane, the user has to type its name, unless it's in poweredOff.
func (r *recovery) confirm(ctx context.Context, confirmer *cli.Confirmer, poweredOff []string) error {
	fmt.Fprintln(confirmer.Out, "etcd has lost its quorum:")
	for _, line := range r.findings {
		fmt.Fprintln(confirmer.Out, "  "+line)
	}
	fmt.Fprintf(confirmer.Out, "%s will become the only etcd member. Changes that it doesn't have are lost.\n", r.survivor.Name())
	for _, m := range r.stale() {
		fmt.Fprintf(confirmer.Out, "%s will lose its k0s data and join again.\n", m.Name())
	}
	if r.mayHaveQuorum() {
		fmt.Fprintln(confirmer.Out, "If an unreachable controller still runs, it could continue as a second control plane with different data.")
		for _, name := range r.lostNames() {
			if slices.Contains(poweredOff, name) {
				continue
			}
			question := fmt.Sprintf("Type %s to confirm that it's powered off or disconnected:", name)
			if err := confirmer.ConfirmName(ctx, question, name, "rerun with --powered-off="+strings.Join(r.lostNames(), ",")); err != nil {
				return err
			}
		}
	}
	return confirmer.Confirm(ctx, "Recover the control plane from "+r.survivor.Name()+"?", "rerun with --yes")
}

// summary prints the outcome and what to do with the lost controllers.
func (o *Options) summary(out io.Writer, r *recovery, result step.Result) {
	fmt.Fprintf(out, "%s.\n", result)
	fmt.Fprintf(out, "The control plane works again, with the data of %s.\n", r.survivor.Name())
	if r.copy != "" {
		fmt.Fprintf(out, "A copy of its data from before is in %s on that host. You can delete it once everything works.\n", shell.Word(r.copy))
	}
	if len(r.lost) > 0 {
		fmt.Fprintf(out, "%s: if one of these controllers comes back, run this on it:\n  %s\nThen add it again:\n  %s HOST\n",
			strings.Join(r.lostNames(), ", "), machine.CleanCommand, o.WithClusterFlags("kubectl ha-join"))
	}
}
