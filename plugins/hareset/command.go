// Package hareset implements `kubectl ha reset`. It removes a cluster from its hosts and load balancers. The goal is
// plan.Reset.
package hareset

import (
	"github.com/spf13/cobra"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

const commandName = "kubectl ha reset"

const long = `Delete a cluster with all its data, after you've typed its name.

The command first writes a backup to the current directory. Then it removes k0s from all hosts in
the cluster file, and its own configuration from HAProxy and keepalived. It refuses to run if a host
belongs to another cluster.

If the command is interrupted, or if hosts are unreachable, run it again in the same directory.`

const example = `  # Show what would be removed
  kubectl ha reset -f cluster.yaml --dry-run

  # Delete the cluster
  kubectl ha reset -f cluster.yaml

  # Delete the cluster prod in a script
  kubectl ha reset -f cluster.yaml --delete-cluster prod`

// New returns the command. Results go to streams.Out, progress and prompts to streams.ErrOut.
func New(streams genericiooptions.IOStreams) *cobra.Command {
	o := newOptions(streams)
	command := cli.NewCommand(o.addFlags, &cobra.Command{
		Use:     "reset -f FILE",
		Short:   "Delete the cluster, and clean up its hosts",
		Long:    long,
		Example: example,
		Args:    cli.NoArguments,
		RunE:    func(command *cobra.Command, _ []string) error { return options.Execute(command, o) },
	})
	command.AddCommand(newScript(streams))
	return command
}
