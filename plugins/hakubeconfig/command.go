// Package hakubeconfig implements `kubectl ha kubeconfig`. It writes the admin kubeconfig of a running cluster.
package hakubeconfig

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

const commandName = "kubectl ha kubeconfig"

const long = `Write the cluster's admin kubeconfig.

The command reads it from a controller over SSH, and changes nothing in the cluster. It records the cluster file's path in
the kubeconfig's context, so that join, eject and backup don't need -f.`

const example = `  # Write the file ./kubeconfig
  kubectl ha kubeconfig -f cluster.yaml

  # Add the cluster to ~/.kube/config
  kubectl ha kubeconfig -f cluster.yaml --merge-kubeconfig`

// New returns the command. Results go to streams.Out, progress and prompts to streams.ErrOut.
func New(streams genericiooptions.IOStreams) *cobra.Command {
	o := newOptions(streams)
	return cli.NewCommand(o.addFlags, &cobra.Command{
		Use:     "kubeconfig [-f FILE]",
		Short:   "Write the cluster's admin kubeconfig",
		Long:    long,
		Example: example,
		Args:    cli.NoArguments,
		RunE:    func(command *cobra.Command, _ []string) error { return options.Execute(command, o) },
	})
}

// Options are the command's flags.
type Options struct {
	options.Options
	options.KubeconfigFlags
}

func newOptions(streams genericiooptions.IOStreams) *Options {
	return &Options{Options: options.NewOptions(streams), KubeconfigFlags: options.NewKubeconfigFlags()}
}

func (o *Options) addFlags(flags *pflag.FlagSet) {
	o.AddClusterFlags(flags)
	o.AddKubeconfigFlags(flags)
}

// Validate checks the flags.
func (o *Options) Validate() (err error) {
	if o.WriteKubeconfig == "" && !o.MergeKubeconfig {
		err = errors.New("--write-kubeconfig is empty: specify a file")
	}
	return errors.Join(o.Options.Validate(), o.ValidateKubeconfig(o.KubeconfigFlags), err)
}

// Run runs the command.
func (o *Options) Run(ctx context.Context) error {
	o.Cluster.Cluster.Hosts = o.Cluster.Cluster.Controllers()
	o.NotAwaited = func(health.Controller) bool { return true }
	hosts, err := observe.Connect(ctx, &o.Options)
	if err != nil {
		return err
	}
	defer hosts.Close()

	k := o.KubeconfigFile(o.KubeconfigFlags)
	o.Kubeconfigs = []string{k.Path}
	if err := execute.New(commandName, hosts, execute.Inputs{Kubeconfig: k}).WriteKubeconfig(ctx); err != nil {
		return err
	}
	fmt.Fprintf(o.Out, "The context %s is in %s.\n%s", k.Context, k.Path, o.KubeconfigHint(k))
	return nil
}
