package hareset

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// Options are the command's flags.
type Options struct {
	operation.Options
	DeleteCluster string // the cluster's name, if the user has already confirmed
	SkipBackup    bool
}

func newOptions(streams genericiooptions.IOStreams) *Options {
	o := &Options{Options: operation.NewOptions(streams)}
	o.NotAwaited = func(health.Controller) bool { return true } // the cluster needn't be healthy
	return o
}

func (o *Options) addFlags(flags *pflag.FlagSet) {
	o.AddFlags(flags)
	flags.StringVar(&o.DeleteCluster, "delete-cluster", "",
		"name of the cluster, to confirm in a script; --yes isn't enough")
	flags.BoolVar(&o.SkipBackup, "skip-backup", false, "delete the cluster without a last backup")
}

// Run runs the command.
func (o *Options) Run(ctx context.Context) error {
	if err := o.CheckConfirmed("--delete-cluster", o.DeleteCluster); err != nil {
		return err
	}
	op, err := o.Connect(ctx, commandName)
	if err != nil {
		return err
	}
	defer op.Close()
	r, problems := plan(ctx, op, o.SkipBackup, time.Now())
	if err := op.Preflight(ctx, problems); err != nil {
		return err
	}
	for _, text := range r.warnings() {
		op.Settings.Report.Warn(text)
	}
	op.ControlPlane.WarnOfVolumes(ctx, op.ControlPlane.Seed, machine.KubeletNames(r.hosts())...)
	confirm := func(ctx context.Context, confirmer *cli.Confirmer) error {
		if o.DeleteCluster != "" {
			return nil
		}
		return op.Settings.Report.Prompt(func() error {
			r.announce(confirmer.Out, op.LoadBalancer)
			return confirmer.ConfirmName(ctx, fmt.Sprintf("Type %s to delete this cluster:", r.name), r.name,
				"rerun with --delete-cluster="+shell.Word(r.name))
		})
	}
	err = op.Destroy(ctx, steps(op, r), confirm, func(result step.Result) { r.summary(o.Out, &o.Options, result) })
	if err != nil || o.DryRun != "none" {
		return err
	}
	return r.unfinished()
}
