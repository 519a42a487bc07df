// Package plugins runs the commands from its subpackages as kubectl plugins.
package plugins

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/completion"
)

// Run runs a command, prints its error and returns the exit code. An interrupt cancels the command's context. A second
// one ends the process immediately.
func Run(command *cobra.Command, stderr io.Writer) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop)
	command.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return &cli.UsageError{Err: err} })
	completion.Flags(command)
	err := command.ExecuteContext(ctx)
	if err == nil || errors.Is(err, cli.ErrPending) {
		return cli.ExitCode(err)
	}
	message := report.Message(stderr, err.Error())
	if ctx.Err() != nil {
		fmt.Fprintf(stderr, "interrupted: run the same command again to finish the work (%s)\n", message)
		return cli.ExitInterrupted
	}
	fmt.Fprintf(stderr, "error: %s\n", message)
	return cli.ExitCode(err)
}
