// Package habackup implements `kubectl ha backup`. It backs up the control plane with `k0s backup`.
package habackup

import (
	"github.com/spf13/cobra"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

const commandName = "kubectl ha backup"

const long = `Back up the control plane to a local file.

The backup has k0s's own format, so "k0s restore" can read it. It contains etcd's data, k0s.yaml, the files that
k0s.yaml names, and the cluster's keys. Whoever can read it controls the cluster, so only you can read the file.
To encrypt it, write it to standard output.

The backup comes from the most up-to-date controller that's reachable. This also works if etcd has lost its quorum.

Without -f, the command uses the cluster file that is recorded in your kubeconfig's context.`

const example = `  # Back up the control plane to a file in the current directory
  kubectl ha backup -f cluster.yaml

  # Encrypt the backup with age
  kubectl ha backup -f cluster.yaml --output-file - | age -r age1... >prod.age

  # Prove that a backup works
  kubectl ha backup verify prod.tar.gz -f cluster.yaml

  # Back up every controller regularly
  kubectl ha backup schedule --every 12h --keep 5 -f cluster.yaml`

// New returns the command. Results go to streams.Out, progress and prompts to streams.ErrOut.
func New(streams genericiooptions.IOStreams) *cobra.Command {
	o := newOptions(streams)
	command := cli.NewCommand(o.addFlags, &cobra.Command{
		Use:     "backup [-f FILE] [--output-file BACKUP]",
		Short:   "Back up the control plane",
		Long:    long,
		Example: example,
		Args:    cli.NoArguments,
		RunE:    func(command *cobra.Command, _ []string) error { return options.Execute(command, o) },
	})
	command.AddCommand(newVerify(streams), newList(streams), newSchedule(streams), newUnschedule(streams))
	return command
}
