// Package haeject implements `kubectl ha eject`. It drains and removes a controller or worker, healthy or dead. It
// refuses if etcd could lose its quorum. The plan is in pkg/plan/eject.go.
package haeject

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/completion"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

const commandName = "kubectl ha eject"

const long = `Remove a controller or worker from the cluster and the cluster file.

NODE is the controller's name, its IP address or its etcd member ID. The controller can be dead. The command saves an etcd
snapshot, drains the Node, removes the controller, and then resets k0s on the host, which deletes its data there. To keep
the data, use --keep-data. The command refuses to run if etcd could lose its quorum or the cluster could lose data.

With --replace-with, another host takes its place. It joins before a running controller is removed, but after a dead one
is removed.

If NODE is a worker, the command drains it, resets k0s on the host, and deletes the Node.

Without -f, the command uses the cluster file that is recorded in your kubeconfig's context. If the
command is interrupted, run it again to finish.`

const example = `  # Remove the controller cp3
  kubectl ha eject cp3 -f cluster.yaml

  # Use the cluster file of the kubeconfig's current context
  kubectl ha eject cp3

  # Show the steps without running them
  kubectl ha eject cp3 -f cluster.yaml --dry-run

  # Remove it even if its pods lose the data in emptyDir volumes
  kubectl ha eject cp3 -f cluster.yaml --delete-emptydir-data

  # Replace it with another host
  kubectl ha eject cp3 --replace-with root@10.10.5.2 -f cluster.yaml`

// New returns the command. Results go to streams.Out, progress and prompts to streams.ErrOut.
func New(streams genericiooptions.IOStreams) *cobra.Command {
	o := newOptions(streams)
	command := cli.NewCommand(o.addFlags, &cobra.Command{
		Use:     "eject NODE [-f FILE] [--replace-with HOST]",
		Short:   "Remove a controller or worker",
		Long:    long,
		Example: example,
		Args: func(_ *cobra.Command, args []string) error {
			switch {
			case len(args) == 0:
				return &cli.UsageError{Err: errors.New("no controller specified: add its name, IP address or etcd member ID")}
			case len(args) > 1:
				return &cli.UsageError{Err: fmt.Errorf("unexpected argument %q: remove one controller at a time", args[1])}
			}
			o.Name = args[0]
			return nil
		},
		RunE: func(command *cobra.Command, _ []string) error { return options.Execute(command, o) },
	})
	return completion.Controller(command)
}
