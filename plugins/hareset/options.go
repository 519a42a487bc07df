package hareset

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

// Options are the command's flags.
type Options struct {
	options.Options
	DeleteCluster string // the cluster's name, if the user has already confirmed
	SkipBackup    bool
}

func newOptions(streams genericiooptions.IOStreams) *Options {
	o := &Options{Options: options.NewOptions(streams)}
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
	hosts, err := observe.Connect(ctx, &o.Options)
	if err != nil {
		return err
	}
	defer hosts.Close()
	return o.reset(ctx, hosts)
}

// reset deletes the cluster on the observed hosts.
func (o *Options) reset(ctx context.Context, hosts *observe.Observer) error {
	backups, err := findBackups(ctx, hosts.Scope())
	if err != nil {
		return cmp.Or(ctx.Err(), cli.Preflight(machine.Problems(err)))
	}
	var confirmed bool
	err = execute.New(commandName, hosts, execute.Inputs{}).Run(ctx, execute.Command{
		Goal: plan.Reset{Began: time.Now(), SkipBackup: o.SkipBackup, Backups: backups},
		Confirm: func(ctx context.Context, confirmer *cli.Confirmer, p plan.Plan) error {
			err := o.confirm(ctx, hosts, confirmer, p)
			confirmed = err == nil
			return err
		},
		Summary: o.summary,
	})
	if _, incomplete := errors.AsType[*plan.NotResetError](err); incomplete {
		return &cli.UncheckedError{Err: err}
	}
	_, refused := errors.AsType[*cli.RefusedError](err)
	if err != nil && confirmed && !refused && !errors.Is(err, host.ErrDisconnected) { // such an error has its own advice
		return fmt.Errorf("%w\nTo continue, run the same command again", err)
	}
	return err
}

// confirm makes the user type the cluster's name, unless it's in --delete-cluster.
func (o *Options) confirm(ctx context.Context, hosts *observe.Observer, confirmer *cli.Confirmer, p plan.Plan) error {
	if o.DeleteCluster != "" {
		return nil
	}
	name := o.Cluster.Cluster.Name
	return hosts.Settings.Report.Prompt(func() error {
		cp := hosts.Scope()
		announce(confirmer.Out, cp, hosts.LoadBalancer(cp), p)
		return confirmer.ConfirmName(ctx, fmt.Sprintf("Type %s to delete this cluster:", name), name,
			"rerun with --delete-cluster="+shell.Word(name))
	})
}
