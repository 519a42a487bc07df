// Package etcdmembers is `kubectl ha etcd-members`. It shows and maintains the control plane's etcd members, without
// etcdctl on any host.
package etcdmembers

import (
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/completion"
)

const long = `Show the control plane's etcd members, and how many failures etcd tolerates.

Without -f, the command finds the controllers through your kubeconfig. Subcommands that change something need a cluster
file. Without -f, they use the one that is recorded in your kubeconfig's context.`

const example = `  # Show the members of the current kubeconfig's cluster
  kubectl ha etcd-members

  # Use a cluster file, which also works if the API is down
  kubectl ha etcd-members -f cluster.yaml

  # Also show IDs, URLs, alarms and Raft details
  kubectl ha etcd-members -f cluster.yaml -o wide

  # Watch the members
  kubectl ha etcd-members -f cluster.yaml --watch

  # Show the EtcdMember objects only, without connecting to the hosts
  kubectl ha etcd-members --ssh=false`

// New returns the command. Results go to streams.Out, warnings and prompts to streams.ErrOut.
func New(streams genericiooptions.IOStreams) *cobra.Command {
	o := newOptions(streams)
	command := cli.NewCommand(o.addFlags, &cobra.Command{
		Use:     "etcd-members",
		Short:   "Show and maintain the control plane's etcd members",
		Long:    long,
		Example: example,
		Args:    arguments(0, 0, "see --help for the commands"),
		RunE: o.read(func(command *cobra.Command, _ []string) error {
			return o.Run(command.Context())
		}),
	})
	cli.AddOutput(command, &o.Output, outputs())
	shared := command.PersistentFlags()
	o.AddClusterFlags(shared)
	o.AddKubeFlags(shared)
	o.AddDataDir(shared)

	command.AddCommand(completion.Member(newRemove(o)), completion.Member(newPromote(o)),
		completion.Member(newMoveLeader(o)))
	command.AddCommand(newSnapshot(o), newDefrag(o), newAlarms(o))
	return command
}

// addFlags adds the flags that the subcommands lack.
func (o *Options) addFlags(flags *pflag.FlagSet) {
	cli.AddWatch(flags, &o.Watch, &o.Interval)
	flags.BoolVar(&o.SSH, "ssh", o.SSH, "connect to the members over SSH; if false, show the EtcdMember objects instead")
}

// runFunc is what cobra calls to run a command.
type runFunc = func(command *cobra.Command, args []string) error

// read returns the function for a command that changes nothing in the cluster. It works without a cluster file.
func (o *Options) read(act runFunc) runFunc { return o.run(act, false) }

// change returns the function for a command that needs a cluster file.
func (o *Options) change(act runFunc) runFunc { return o.run(act, true) }

// run returns a function that checks the flags and then calls act. After the check, errors no longer print the usage,
// because the command line is correct.
func (o *Options) run(act runFunc, needsFile bool) runFunc {
	return func(command *cobra.Command, args []string) error {
		if err := o.Validate(); err != nil {
			return &cli.UsageError{Err: err}
		}
		command.SilenceUsage = true
		if !needsFile && o.SSH {
			if err := o.SelectOptionalFile(); err != nil {
				return err
			}
		}
		if needsFile || len(o.Files) > 0 {
			if err := o.SelectFile(); err != nil {
				return err
			}
		}
		if err := o.Complete(); err != nil {
			return err
		}
		return act(command, args)
	}
}

// arguments checks the number of arguments. fix ends the error message.
func arguments(least, most int, fix string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		switch {
		case len(args) > most:
			return &cli.UsageError{Err: fmt.Errorf("unexpected argument %q: %s", args[most], fix)}
		case len(args) < least:
			return &cli.UsageError{Err: fmt.Errorf("missing argument: %s", fix)}
		}
		return nil
	}
}

// addChangeFlags adds the flags that all commands have that change something.
func (o *Options) addChangeFlags(command *cobra.Command) *cobra.Command {
	o.AddChangeFlags(command.Flags())
	return command
}
