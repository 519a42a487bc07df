package habackup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/cli-runtime/pkg/genericiooptions"
	"k8s.io/cli-runtime/pkg/printers"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

// listOptions are the flags of `kubectl ha backup list`.
type listOptions struct {
	options.Options
	Output string // one of listOutputs
}

func listOutputs() []string { return []string{"table", "json"} }

func newList(streams genericiooptions.IOStreams) *cobra.Command {
	o := &listOptions{Options: readOnlyOptions(streams)}
	command := &cobra.Command{
		Use:   "list [-f FILE] [-o json]",
		Short: "List the backups on the controllers",
		Long: `List the backups on the controllers: the scheduled ones, and those from before an upgrade or a restore.

To verify or restore one of them, use its name instead of a file.`,
		Example: `  # List the backups, the oldest first
  kubectl ha backup list -f cluster.yaml`,
		Args: cli.NoArguments,
		RunE: func(command *cobra.Command, _ []string) error { return options.Execute(command, o) },
	}
	o.AddClusterFlags(command.Flags())
	o.AddKubeFlags(command.Flags())
	cli.AddOutput(command, &o.Output, listOutputs())
	return command
}

// Validate checks the flags.
func (o *listOptions) Validate() error {
	return errors.Join(o.Options.Validate(), cli.CheckOutput(o.Output, listOutputs()))
}

// Run prints the backups. If a controller is unreachable, it prints the others, and returns an error.
func (o *listOptions) Run(ctx context.Context) error {
	hosts, err := observe.Connect(ctx, &o.Options)
	if err != nil {
		return err
	}
	defer hosts.Close()
	cp := hosts.Scope()
	all, err := backup.ListSaved(ctx, cp)
	err = errors.Join(append(cp.Problems(), err)...)
	switch {
	case o.Output == "json":
		return errors.Join(err, cli.PrintJSON(o.Out, all))
	case len(all) > 0:
		return errors.Join(err, printBackups(o.Out, all))
	case err == nil:
		fmt.Fprintf(o.ErrOut, "The controllers have no backups. To take them regularly, run: %s\n",
			o.WithClusterFlags(commandName+" schedule"))
	}
	return err
}

func printBackups(out io.Writer, all []backup.Saved) error {
	table := printers.GetNewTabWriter(out)
	fmt.Fprintln(table, "NAME\tCONTROLLER\tTAKEN\tSIZE\tK0S")
	for _, b := range all {
		fmt.Fprintf(table, "%s\t%s\t%s\t%.1f MB\t%s\n", b.Name, b.Controller, b.Taken.Local().Format(time.DateTime),
			float64(b.Size)/(1<<20), cmp.Or(b.K0s, "unknown"))
	}
	return table.Flush()
}
