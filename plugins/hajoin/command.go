// Package hajoin implements `kubectl ha join`. It adds controllers and workers to a running cluster. Its plan is in
// pkg/plan/join.go.
package hajoin

import (
	"github.com/spf13/cobra"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/completion"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

const commandName = "kubectl ha join"

const long = `Add controllers or workers to a running cluster.

Without HOST, the command adds every host in the cluster file that hasn't joined yet. With HOST, it adds only those
hosts. A host that isn't in the file gets the settings that the hosts with its role have in common, and the command
adds it to the file.

Without -f, the command uses the cluster file that is recorded in your kubeconfig's context.

New controllers get your files in k0s's manifests folder from the other controllers.

All etcd members have to be healthy. HAProxy sends traffic to a new controller once its health checks pass. If a join
fails, the command undoes it. If you interrupt the command, run it again with the same arguments, and it continues.`

const example = `  # Add the hosts in cluster.yaml that haven't joined yet
  kubectl ha join -f cluster.yaml

  # Add a new controller, and write it to cluster.yaml
  kubectl ha join -f cluster.yaml root@10.10.5.2

  # Add a new worker
  kubectl ha join -f cluster.yaml root@10.10.20.2 --role worker

  # Use the cluster file of the kubeconfig's current context
  kubectl ha join root@10.10.5.2

  # Show the steps without running them
  kubectl ha join -f cluster.yaml root@10.10.5.2 --dry-run`

// New returns the command. Results go to streams.Out, progress and prompts to streams.ErrOut.
func New(streams genericiooptions.IOStreams) *cobra.Command {
	o := newOptions(streams)
	command := cli.NewCommand(o.addFlags, &cobra.Command{
		Use:     "join [-f FILE] [[USER@]HOST[:PORT]...]",
		Short:   "Add controllers or workers",
		Long:    long,
		Example: example,
		RunE: func(command *cobra.Command, args []string) error {
			o.Targets = args
			return options.Execute(command, o)
		},
	})
	return completion.Hosts(command)
}
