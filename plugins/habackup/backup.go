package habackup

import (
	"fmt"
	"io"

	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
)

// summary prints where the backup is, and warns that it contains the cluster's keys.
func summary(out io.Writer, b *backup.Download, result step.Result, verify string) {
	to := b.Path
	if to == standardOutput {
		to = "standard output"
	}
	fmt.Fprintf(out, "%s.\nWrote a backup of %s to %s, and checked that it's complete.\n", result, b.From.Name(), to)
	fmt.Fprintln(out, backup.Warning)
	if b.Path != standardOutput {
		fmt.Fprintf(out, "To prove that it works, run: %s\n", verify)
	}
}
