// Package hastatus implements `kubectl ha status`. It shows whether the control plane is healthy, and how to fix what
// isn't. The rules are in pkg/health.
package hastatus

import (
	"github.com/spf13/cobra"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

const long = `Show whether the control plane is healthy. For each problem, the command names the cause and the fix.

It checks the hosts, certificates, etcd, k0s's components, the load balancers, the Nodes and the syncer. With -f, it
also works while the API is down, and compares the settings of all hosts with the file. Without -f, it finds the hosts
through your kubeconfig.

The exit code is 0 if everything is healthy, 1 if there are problems, and 4 if something couldn't be checked. Warnings
don't change it. For a bug report, attach the output of -o snapshot.`

const example = `  # Check the current kubeconfig's cluster
  kubectl ha status

  # Use a cluster file, which also works if the API is down
  kubectl ha status -f cluster.yaml

  # Wait until everything is healthy, for example after a reboot
  kubectl ha status --wait=10m

  # Refresh until interrupted
  kubectl ha status --watch`

// New returns the command. Results go to streams.Out, warnings and prompts to streams.ErrOut.
func New(streams genericiooptions.IOStreams) *cobra.Command {
	o := newOptions(streams)
	command := cli.NewCommand(o.addFlags, &cobra.Command{
		Use:     "status [-f FILE]",
		Short:   "Show whether the control plane is healthy",
		Long:    long,
		Example: example,
		Args:    cli.NoArguments,
		RunE: func(command *cobra.Command, _ []string) error {
			if err := o.Validate(); err != nil {
				return &cli.UsageError{Err: err}
			}
			command.SilenceUsage = true // later errors aren't about the command line
			if err := o.SelectOptionalFile(); err != nil {
				return err
			}
			return o.Run(command.Context())
		},
	})
	cli.AddOutput(command, &o.Output, outputs())
	return command
}
