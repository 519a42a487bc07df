// Package hainit implements `kubectl ha init`. It turns new hosts, or a single controller, into a highly available
// control plane behind HAProxy. Its plan is in pkg/plan/init.go.
package hainit

import (
	"github.com/spf13/cobra"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

const commandName = "kubectl ha init"

const long = `Set up a highly available k0s control plane behind HAProxy.

The cluster file lists the hosts. You can use your k0sctl or cfctl file. Specify the HAProxy host in an additional
LoadBalancer document, or with --lb. The document can also describe a load balancer that you manage. You don't need it if
you enable k0s's own load balancing. Without any load balancer, kubectl depends on a single controller.

The command installs HAProxy and k0s on new hosts, including workers. If a single controller is already running, the
command makes it highly available and keeps its workloads. If you interrupt the command, run it again. For all
later changes, use kubectl ha apply.

The command writes a kubeconfig, and records the cluster file's path in its context. With that kubeconfig, you can add
hosts, remove hosts and take backups without -f.`

const example = `  # Set up the hosts in cluster.yaml
  kubectl ha init -f cluster.yaml

  # Show the steps without running them
  kubectl ha init -f cluster.yaml --dry-run

  # Use a k0sctl file that has no load balancer
  kubectl ha init -f k0sctl.yaml --lb root@10.10.4.10`

// New returns the command. Results go to streams.Out, progress and prompts to streams.ErrOut.
func New(streams genericiooptions.IOStreams) *cobra.Command {
	o := newOptions(streams)
	return cli.NewCommand(o.addFlags, &cobra.Command{
		Use:     "init [-f FILE]",
		Short:   "Set up a highly available k0s control plane behind HAProxy",
		Long:    long,
		Example: example,
		Args:    cli.NoArguments,
		RunE:    func(command *cobra.Command, _ []string) error { return options.Execute(command, o) },
	})
}
