// Package hareboot implements `kubectl ha reboot`. Its plan is in pkg/plan/reboot.go.
package hareboot

import (
	"github.com/spf13/cobra"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/completion"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

const commandName = "kubectl ha reboot"

const long = `Reboot the hosts, one after the other.

The command reboots the controllers, the load balancers and the workers, or only the hosts that you name. It first moves
each host's clients and pods to the others. Workers reboot in batches. If you interrupt the command, run it again with the
same arguments.`

const example = `  # Install updates on all hosts, and reboot those that need it
  kubectl ha reboot -f cluster.yaml --if-needed --run 'apt-get update && apt-get -y upgrade'

  # Reboot one host
  kubectl ha reboot cp2 -f cluster.yaml`

// New returns the command. Results go to streams.Out, progress and prompts to streams.ErrOut.
func New(streams genericiooptions.IOStreams) *cobra.Command {
	o := newOptions(streams)
	return completion.AnyHosts(cli.NewCommand(o.addFlags, &cobra.Command{
		Use:     "reboot [HOST...] [-f FILE]",
		Short:   "Reboot the hosts, one after the other",
		Long:    long,
		Example: example,
		Args:    cobra.ArbitraryArgs,
		RunE: func(command *cobra.Command, hosts []string) error {
			o.Hosts = hosts
			return options.Execute(command, o)
		},
	}))
}
