// Package harestart implements `kubectl ha restart`. Its plan is in pkg/plan/restart.go.
package harestart

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

const commandName = "kubectl ha restart"

const long = `Restart k0s on the controllers, one after the other.

That renews their certificates, even if those have expired. The command then renews your kubeconfig. Clients use the other
controllers meanwhile, and pods keep running. The hosts keep their settings.`

const example = `  # Renew the certificates
  kubectl ha restart -f cluster.yaml`

// New returns the command. Results go to streams.Out, progress and prompts to streams.ErrOut.
func New(streams genericiooptions.IOStreams) *cobra.Command {
	o := newOptions(streams)
	return cli.NewCommand(o.addFlags, &cobra.Command{
		Use:     "restart [-f FILE]",
		Short:   "Restart k0s on the controllers, which renews their certificates",
		Long:    long,
		Example: example,
		Args:    cli.NoArguments,
		RunE:    func(command *cobra.Command, _ []string) error { return options.Execute(command, o) },
	})
}

// Options are the command's flags.
type Options struct {
	options.Options
	ConfirmedReleases []string
}

func newOptions(streams genericiooptions.IOStreams) *Options {
	return &Options{Options: options.NewOptions(streams)}
}

func (o *Options) addFlags(flags *pflag.FlagSet) {
	o.AddFlags(flags)
	options.AddConfirmReleases(flags, &o.ConfirmedReleases)
}

// Run runs the command.
func (o *Options) Run(ctx context.Context) error {
	goal := plan.Restart{Began: time.Now()}
	o.Cluster.Cluster.Hosts = o.Cluster.Cluster.Controllers()
	hosts, err := observe.Connect(ctx, &o.Options)
	if err != nil {
		return err
	}
	defer hosts.Close()

	e := execute.New(commandName, hosts, execute.Inputs{
		Rollout: execute.RolloutInputs{ConfirmedReleases: o.ConfirmedReleases},
	})
	return e.Run(ctx, execute.Command{
		Goal: goal,
		Confirm: func(ctx context.Context, confirmer *cli.Confirmer, p plan.Plan) error {
			v, err := e.Preview(ctx, p)
			if err != nil {
				return err
			}
			return e.Confirm(ctx, confirmer, p, v.Tables()+v.Effects())
		},
		Summary: func(out io.Writer, _ plan.Plan, result step.Result) { fmt.Fprintf(out, "%s.\n", result) },
	})
}
