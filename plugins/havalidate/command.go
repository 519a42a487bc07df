// Package havalidate implements `kubectl ha validate`. It only parses the cluster file, so it's safe for a file from a
// pull request.
package havalidate

import (
	"fmt"

	"github.com/spf13/cobra"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

const long = `Check the cluster file for mistakes.

The command connects to nothing, and runs nothing from the file. It doesn't need the keys, binaries and other files that
the cluster file names. A variable that isn't set only causes a warning.

The exit code is 0 if the file is valid, and 1 if it isn't. Warnings don't change it. Only k0s and the API can check
k0s's settings and the manifests in full: for that, run kubectl ha apply --dry-run.`

const example = `  # Check ./cluster.yaml or ./k0sctl.yaml
  kubectl ha validate

  # Check the YAML files in a folder, which form one cluster file
  kubectl ha validate -f clusters/prod`

// New returns the command. The result goes to streams.Out, and warnings to streams.ErrOut.
func New(streams genericiooptions.IOStreams) *cobra.Command {
	o := options.NewOptions(streams)
	return cli.NewCommand(o.AddFileFlags, &cobra.Command{
		Use:     "validate [-f FILE]",
		Short:   "Check the cluster file, without a network",
		Long:    long,
		Example: example,
		Args:    cli.NoArguments,
		RunE: func(command *cobra.Command, _ []string) error {
			if err := o.Validate(); err != nil {
				return &cli.UsageError{Err: err}
			}
			command.SilenceUsage = true // later errors aren't about the command line
			return run(&o)
		},
	})
}

func run(o *options.Options) error {
	if name := config.DefaultFile(); len(o.Files) == 0 && name != "" { // its owner doesn't matter, because nothing runs
		o.UseFile(name)
	}
	texts, err := o.ReadTexts()
	if err != nil {
		return err
	}
	warnings, err := config.Validate(texts, o.LoadBalancers...)
	for _, warning := range warnings {
		fmt.Fprintln(o.ErrOut, "warning:", warning)
	}
	if err == nil {
		fmt.Fprintln(o.Out, "The cluster file is valid.")
	}
	return err
}
