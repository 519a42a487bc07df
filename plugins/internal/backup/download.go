package backup

import (
	"context"
	"fmt"
	"io"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/secretfile"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// StandardOutput is the path of a backup that goes to standard output.
const StandardOutput = "-"

// Warning tells the user what a backup contains.
const Warning = "It contains the private key of the cluster's CA and every Secret. Whoever can read it controls the " +
	"cluster, so store it safely."

// Download is a backup that this run takes, and copies to this machine.
type Download struct {
	Cluster string // its name
	From    *controlplane.Controller
	Path    string // or StandardOutput
	Stdout  io.Writer
}

// Step returns the step that takes the backup, and checks that it's complete.
func (b *Download) Step(s *machine.Settings) step.Step {
	return step.Step{
		ID:    "backup",
		Title: "Take a backup",
		Detail: func(context.Context) ([]string, error) {
			return []string{fmt.Sprintf("%s: write a backup to %s", b.From.Name(), b.Path)}, nil
		},
		Run: func(ctx context.Context) error { return b.run(ctx, s) },
	}
}

func (b *Download) run(ctx context.Context, s *machine.Settings) (err error) {
	ctx, cancel := s.WithTimeout(ctx)
	defer cancel()
	line := s.Report.Host(b.From.Name())
	line.Update("copying the backup")
	var taken k0s.Backup
	write := func(out io.Writer) (err error) {
		taken, err = b.From.K0s.Backup(ctx, b.Cluster, out)
		return b.From.At(err)
	}
	if b.Path == StandardOutput {
		err = write(b.Stdout)
	} else {
		err = secretfile.Write(b.Path, write)
	}
	if err != nil {
		return err
	}
	if err := CheckComplete(taken, b.From.K0s); err != nil { // it's still better than none
		return fmt.Errorf("wrote %s, but %w", b.Path, err)
	}
	line.Done("complete")
	return nil
}
