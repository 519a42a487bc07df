package options

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

// Command is a command with the values of its flags. Its type embeds Options.
type Command interface {
	Validate() error
	SelectFile() error
	Complete() error
	Run(ctx context.Context) error
}

// Execute checks the flags, reads the cluster file, and runs the command.
func Execute(command *cobra.Command, c Command) error {
	if err := c.Validate(); err != nil {
		return &cli.UsageError{Err: err}
	}
	command.SilenceUsage = true // later errors aren't about the command line
	if err := c.SelectFile(); err != nil {
		return err
	}
	if err := c.Complete(); err != nil {
		return err
	}
	return c.Run(command.Context())
}
