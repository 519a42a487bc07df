// Package haapply implements `kubectl ha apply`. It makes the cluster match the cluster file. Its plan is in
// pkg/plan/apply.go.
package haapply

import (
	"github.com/spf13/cobra"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

const commandName = "kubectl ha apply"

const long = `Make the cluster match the cluster file.

The command shows a plan, and asks once. It then repairs what it can, adds controllers, removes hosts, and changes k0s's
version and settings on one host after the other. New workers join with the new version. It also sets up a new cluster,
the load balancers and the syncer. It never edits the file, and only exits with 0 if the cluster matches it.

To remove a host, add "reset: true" to its entry. That deletes k0s's data there, so a script needs --delete-data.

If you change the control plane's address, the previous one keeps working. Once all clients have moved, remove it with
--release-address.

If k0s doesn't work with its new settings, that host goes back, and the command stops. If you interrupt the command, run
it again.`

const example = `  # Show what would change
  kubectl ha apply -f cluster.yaml --dry-run

  # Change it
  kubectl ha apply -f cluster.yaml

  # Save a plan for a review, and later do only what it shows
  kubectl ha apply -f cluster.yaml --dry-run -o json >plan.json
  kubectl ha apply -f cluster.yaml --plan plan.json --yes`

// New returns the command. Results go to streams.Out, progress and prompts to streams.ErrOut.
func New(streams genericiooptions.IOStreams) *cobra.Command {
	o := newOptions(streams)
	return cli.NewCommand(o.addFlags, &cobra.Command{
		Use:     "apply [-f FILE]",
		Short:   "Make the cluster match the cluster file",
		Long:    long,
		Example: example,
		Args:    cli.NoArguments,
		RunE:    func(command *cobra.Command, _ []string) error { return options.Execute(command, o) },
	})
}
