// Package harecover implements `kubectl ha recover`. It makes a control plane work again after etcd has lost its
// quorum, or restores a backup. Its plans are in pkg/plan/recover.go and restore.go.
package harecover

import (
	"github.com/spf13/cobra"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

const commandName = "kubectl ha recover"

const long = `Make a control plane work again after etcd has lost its quorum, or take it back to a backup.

The command first shows which controllers respond, and how recent their data is. It changes nothing if etcd still has its
quorum. Otherwise, it makes the controller with the most recent data the only etcd member, and then adds the other
controllers in the cluster file that it can reach. Each of them keeps a copy of its etcd data.

If an unreachable controller still runs, there could be two control planes with different data. So you have to confirm for
each one that it's powered off or disconnected.

With --from-backup, it restores a backup from kubectl ha backup or k0s backup, with its k0s version. That works on new
hosts, and on the cluster that the backup comes from. There, it first backs up the present state, so you can undo the
restore. No host is reset, so pods keep running.

If the command is interrupted, run it again to finish.`

const example = `  # Recover from the loss of two of three controllers
  kubectl ha recover -f cluster.yaml

  # Show the steps without running them
  kubectl ha recover -f cluster.yaml --dry-run

  # Go back to a backup, or rebuild the control plane on new hosts
  kubectl ha recover -f cluster.yaml --from-backup backup.tar.gz

  # Restore an encrypted backup in a script
  age -d -i key.txt prod.age |
    kubectl ha recover -f cluster.yaml --from-backup - --replace-cluster prod`

// New returns the command. Results go to streams.Out, progress and prompts to streams.ErrOut.
func New(streams genericiooptions.IOStreams) *cobra.Command {
	o := newOptions(streams)
	return cli.NewCommand(o.addFlags, &cobra.Command{
		Use:     "recover -f FILE",
		Short:   "Recover from a lost quorum, or restore a backup",
		Long:    long,
		Example: example,
		Args:    cli.NoArguments,
		RunE:    func(command *cobra.Command, _ []string) error { return options.Execute(command, o) },
	})
}
