// Package hamaintenance implements `kubectl ha maintenance`. Its plans are in pkg/plan/maintenance.go.
package hamaintenance

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/completion"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

const commandName = "kubectl ha maintenance"

const example = `  # Take a host out of service, and put it back later
  kubectl ha maintenance start cp2 -f cluster.yaml
  kubectl ha maintenance end cp2 -f cluster.yaml`

// New returns the command. Results go to streams.Out, progress and prompts to streams.ErrOut.
func New(streams genericiooptions.IOStreams) *cobra.Command {
	command := cli.NewCommand(func(*pflag.FlagSet) {}, &cobra.Command{
		Use:     "maintenance start|end HOST [-f FILE]",
		Short:   "Take a host out of service, or put it back",
		Long:    "Take a controller, load balancer or worker out of service for work by hand, or put it back.",
		Example: example,
		Args:    cobra.ArbitraryArgs,
		RunE: func(*cobra.Command, []string) error {
			return &cli.UsageError{Err: errors.New("no subcommand specified: use start or end")}
		},
	})
	start, end := &startOptions{Options: options.NewOptions(streams), DrainFlags: options.NewDrainFlags()},
		&endOptions{Options: options.NewOptions(streams)}
	command.AddCommand(
		subcommand("start", "Move a host's clients and pods to the others, and stop k0s there", &start.host, start),
		subcommand("end", "Start k0s on a host, and put it back in service", &end.host, end))
	cli.DeclareSubcommandFlags(command)
	return command
}

type subcommandOptions interface {
	options.Command
	addFlags(*pflag.FlagSet)
}

func subcommand(name, text string, host *string, o subcommandOptions) *cobra.Command {
	command := &cobra.Command{
		Use: name + " HOST [-f FILE]", Short: text, Long: text + ".",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return &cli.UsageError{Err: errors.New("specify one host, by its name or address")}
			}
			*host = args[0]
			return nil
		},
		RunE: func(command *cobra.Command, _ []string) error { return options.Execute(command, o) },
	}
	o.addFlags(command.Flags())
	return completion.AnyHost(command)
}

type startOptions struct {
	options.Options
	options.DrainFlags
	host string
}

func (o *startOptions) addFlags(flags *pflag.FlagSet) {
	o.AddFlags(flags)
	o.AddDrainFlags(flags)
}

// Validate checks the flags.
func (o *startOptions) Validate() error {
	return errors.Join(o.Options.Validate(), o.DrainFlags.Validate())
}

// Run takes the host out of service.
func (o *startOptions) Run(ctx context.Context) error {
	o.UseDrainOptions(&o.DrainFlags)
	hosts, err := observe.Connect(ctx, &o.Options)
	if err != nil {
		return err
	}
	defer hosts.Close()

	e := execute.New(commandName, hosts, execute.Inputs{Rollout: execute.RolloutInputs{Drain: o.Drain}})
	return e.Run(ctx, execute.Command{
		Goal: plan.StartMaintenance{Host: o.host, SkipDrain: o.SkipDrain},
		Confirm: func(ctx context.Context, confirmer *cli.Confirmer, p plan.Plan) error {
			return e.Confirm(ctx, confirmer, p, execute.Consequences(p))
		},
		Summary: func(out io.Writer, p plan.Plan, _ step.Result) {
			a, _ := plan.Find[plan.TakeOut](p)
			fmt.Fprintf(out, "%s is out of service, and you can shut it down. To put it back, run:\n  %s\n", a.Server.Name,
				o.WithClusterFlags(commandName+" end "+shell.Word(a.Server.Name)))
		},
	})
}

type endOptions struct {
	options.Options
	host string
}

func (o *endOptions) addFlags(flags *pflag.FlagSet) { o.AddFlags(flags) }

// Run puts the host back in service.
func (o *endOptions) Run(ctx context.Context) error {
	hosts, err := observe.Connect(ctx, &o.Options)
	if err != nil {
		return err
	}
	defer hosts.Close()

	return execute.New(commandName, hosts, execute.Inputs{}).Run(ctx, execute.Command{
		Goal: plan.EndMaintenance{Host: o.host},
		Summary: func(out io.Writer, p plan.Plan, _ step.Result) {
			if p == nil {
				fmt.Fprintf(out, "%s is in service.\n", o.host)
			} else {
				fmt.Fprintf(out, "%s is in service again.\n", o.host)
			}
		},
	})
}
