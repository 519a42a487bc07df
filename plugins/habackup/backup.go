package habackup

import (
	"context"
	"fmt"
	"io"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/secretfile"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// download is a backup that this run takes.
type download struct {
	cluster string // its name
	from    *controlplane.Controller
	path    string // or standardOutput
	stdout  io.Writer
}

func (b *download) step(title string, s *machine.Settings) step.Step {
	return step.Step{
		ID:    "backup",
		Title: title,
		Detail: func(context.Context) ([]string, error) {
			return []string{fmt.Sprintf("%s: write a backup to %s", b.from.Name(), b.path)}, nil
		},
		Run: func(ctx context.Context) error { return b.run(ctx, s) },
	}
}

func (b *download) run(ctx context.Context, s *machine.Settings) (err error) {
	ctx, cancel := s.WithTimeout(ctx)
	defer cancel()
	line := s.Report.Host(b.from.Name())
	line.Update("copying the backup")
	var taken k0s.Backup
	write := func(out io.Writer) (err error) {
		taken, err = b.from.K0s.Backup(ctx, b.cluster, out)
		return b.from.At(err)
	}
	if b.path == standardOutput {
		err = write(b.stdout)
	} else {
		err = secretfile.Write(b.path, write)
	}
	if err != nil {
		return err
	}
	if err := backup.CheckComplete(taken, b.from.K0s); err != nil { // it's still better than none
		return fmt.Errorf("wrote %s, but %w", b.path, err)
	}
	line.Done("complete")
	return nil
}

// summary prints where the backup is, and warns that it contains the cluster's keys.
func (b *download) summary(out io.Writer, result step.Result, verify string) {
	to := b.path
	if to == standardOutput {
		to = "standard output"
	}
	fmt.Fprintf(out, "%s.\nWrote a backup of %s to %s, and checked that it's complete.\n", result, b.from.Name(), to)
	fmt.Fprintln(out, "It contains the private key of the cluster's CA and every Secret. Whoever can read it "+
		"controls the cluster, so store it safely.")
	if b.path != standardOutput {
		fmt.Fprintf(out, "To prove that it works, run: %s\n", verify)
	}
}
