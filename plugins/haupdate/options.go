package haupdate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// Options are the command's flags.
type Options struct {
	operation.Options
	operation.DrainFlags
	Restart bool // also restart controllers whose settings haven't changed
}

func newOptions(streams genericiooptions.IOStreams) *Options {
	return &Options{Options: operation.NewOptions(streams), DrainFlags: operation.NewDrainFlags()}
}

func (o *Options) addFlags(flags *pflag.FlagSet) {
	o.AddFlags(flags)
	o.AddDrainFlags(flags)
	flags.BoolVar(&o.Restart, "restart", false, "also restart k0s on controllers whose settings haven't changed, which renews their certificates")
}

// Validate checks the flags.
func (o *Options) Validate() error { return errors.Join(o.Options.Validate(), o.DrainFlags.Validate()) }

// Run runs the command.
func (o *Options) Run(ctx context.Context) error {
	op, err := o.Connect(ctx, commandName)
	if err != nil {
		return err
	}
	defer op.Close()
	if o.DryRun == "none" {
		if err := reviveAPI(ctx, op.ControlPlane); err != nil {
			return err
		}
	}
	d, err := check(ctx, op)
	if err != nil {
		return err
	}
	for _, u := range d.Controllers {
		if o.Restart && len(u.Changes) == 0 {
			u.Changes = []drift.Change{{Where: "k0s", Text: "restart"}}
		}
	}
	if d.String() == "" {
		fmt.Fprintf(o.Out, "Nothing to change on %s.\n", cli.Count(len(d.Hosts()), "host"))
		op.ReleaseLeftoverLease(ctx)
		return nil
	}
	release, err := plan(ctx, op, d)
	if err != nil {
		return err
	}
	confirm := func(ctx context.Context, confirmer *cli.Confirmer) error {
		return op.Settings.Report.Prompt(func() error {
			fmt.Fprintf(confirmer.Out, "%s\n%s", d, consequences(d, op.LoadBalancer, o.DrainFlags))
			return confirmer.Confirm(ctx, "Continue?", "rerun with --yes")
		})
	}
	return op.Run(ctx, steps(op, d, release, o.DrainFlags), confirm, func(out io.Writer, result step.Result) {
		fmt.Fprintf(out, "%s.\n", result)
		if changesWorkerConfig(d) && slices.ContainsFunc(d.Controllers, func(u *drift.Update) bool { return u.Entry.RunsKubelet() }) {
			fmt.Fprintf(out, "The controllers' own kubelets need another restart to read the new settings. Run: %s --restart\n", o.WithClusterFlags(commandName))
		}
	})
}

// consequences describes what restarts, and what clients notice.
func consequences(d *drift.Drift, lb loadbalancer.Kind, drain operation.DrainFlags) string {
	const each = "This restarts k0s on one controller after the other"
	var text string
	switch {
	case len(drift.Changed(d.Controllers)) == 0:
	case etcd.Tolerates(len(d.Controllers)) == 0:
		text = "This restarts k0s. With " + cli.Count(len(d.Controllers), "controller") + ", the API is down for a few seconds at each restart.\n"
	case lb.RestartEffect() != "":
		text = each + ". " + lb.RestartEffect() + "\n"
	default:
		text = each + ", while clients use the others.\n"
	}
	if len(drift.Changed(d.Workers)) == 0 {
		return text
	}
	pods := "Their pods keep running."
	if !drain.SkipDrain && len(upgraded(d.Workers)) > 0 {
		pods = "For a new version, it drains their Nodes first."
	}
	return text + fmt.Sprintf("The command restarts k0s on %s at a time. %s\n", cli.Count(batchSize(len(d.Workers)), "worker"), pods)
}
