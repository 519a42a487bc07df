package habackup

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

// unscheduleOptions are the flags of `kubectl ha backup unschedule`.
type unscheduleOptions struct{ options.Options }

func newUnschedule(streams genericiooptions.IOStreams) *cobra.Command {
	o := &unscheduleOptions{options.NewOptions(streams)}
	command := &cobra.Command{
		Use:   "unschedule [-f FILE]",
		Short: "Stop scheduled backups",
		Long:  "Stop scheduled backups. The existing backups stay on the controllers.",
		Example: `  # Remove the backup timer from each controller
  kubectl ha backup unschedule -f cluster.yaml`,
		Args: cli.NoArguments,
		RunE: func(command *cobra.Command, _ []string) error { return options.Execute(command, o) },
	}
	addChangeFlags(&o.Options, command.Flags())
	return command
}

// Run removes the schedule.
func (o *unscheduleOptions) Run(ctx context.Context) error {
	hosts, err := observe.Connect(ctx, &o.Options)
	if err != nil {
		return err
	}
	defer hosts.Close()
	return execute.New(commandName+" unschedule", hosts, execute.Inputs{}).Run(ctx, execute.Command{
		Goal: plan.Unschedule{},
		Summary: func(out io.Writer, _ plan.Plan, result step.Result) {
			fmt.Fprintf(out, "%s.\nExisting backups stay in %s on each controller. They contain the cluster's keys, so "+
				"delete them when you no longer need them.\n", result, k0s.BackupDir)
		},
	})
}
