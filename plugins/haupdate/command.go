// Package haupdate implements `kubectl ha-update`. It applies the k0s settings in the cluster file to running hosts.
// The decisions are in pkg/plan: see update.go, repair.go, reboot.go and maintenance.go there.
package haupdate

import (
	"github.com/spf13/cobra"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

const commandName = "kubectl ha-update"

const long = `Change k0s's version and settings, or reboot the hosts.

Edit the cluster file, then run this command. It compares every host with the file: the k0s version and
configuration, flags, environment variables and files. It first checks the new settings. Then it restarts k0s on one
controller after the other, while clients use the others. The workers follow in batches of up to 10%. For a new version,
the command drains their Nodes. It continues without workers that are down or can't be drained.

If k0s doesn't work with the new settings, the host gets its previous settings back, and the command stops. If you
interrupt the command, run it again.

If k0s would uninstall or downgrade a Helm release, you have to type the release's name, even with --yes. In a script,
use --confirm-releases.

The command also works if etcd is full, once you've raised quota-backend-bytes. With --restart, it also works if the
certificates have expired.

With --reboot, it reboots the controllers, the load balancers and the workers instead, or only the hosts that you name.
It first moves each host's clients and pods to the others. For work by hand, --start-maintenance only does that part.`

const example = `  # Apply the settings in cluster.yaml
  kubectl ha-update -f cluster.yaml

  # Show the changes without making them
  kubectl ha-update -f cluster.yaml --dry-run

  # Restart k0s on every controller, which renews its certificates and your kubeconfig
  kubectl ha-update -f cluster.yaml --restart

  # Install updates on all hosts, and reboot those that need it
  kubectl ha-update -f cluster.yaml --reboot=if-needed --run 'apt-get update && apt-get -y upgrade'

  # Reboot one host
  kubectl ha-update -f cluster.yaml --reboot cp2

  # Take a host out of service, and put it back later
  kubectl ha-update -f cluster.yaml --start-maintenance cp2
  kubectl ha-update -f cluster.yaml --end-maintenance cp2`

// New returns the command. Results go to streams.Out, progress and prompts to streams.ErrOut.
func New(streams genericiooptions.IOStreams) *cobra.Command {
	o := newOptions(streams)
	command := &cobra.Command{
		Use:           "kubectl-ha_update -f FILE [--reboot [HOST...]]",
		Annotations:   map[string]string{cobra.CommandDisplayNameAnnotation: commandName},
		Short:         "Change k0s's version and settings, or reboot the hosts",
		Long:          long,
		Example:       example,
		SilenceErrors: true,
		Args:          cobra.ArbitraryArgs,
		RunE: func(command *cobra.Command, hosts []string) error {
			o.Hosts = hosts
			return options.Execute(command, o)
		},
	}
	cli.AddVersion(command)
	cli.AddHelp(command)
	o.addFlags(command.Flags())
	return command
}
