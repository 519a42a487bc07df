package habackup

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/secretfile"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// backup is a backup that this run takes.
type backup struct {
	from   *controlplane.Controller
	path   string // or standardOutput
	stdout io.Writer
}

// chooseSource returns the most up-to-date controller, or the reasons why there's none.
func chooseSource(cp *controlplane.ControlPlane, s *health.Snapshot) (*controlplane.Controller, []error) {
	source, err := etcd.SnapshotSource(s.Etcd)
	switch {
	case len(s.Etcd.Views) == 0:
		return nil, cp.NoQuorum(s)
	case err != nil:
		return nil, []error{err}
	}
	controllers := cp.Inspected()
	runsIt := func(m *controlplane.Controller) bool { return m.Seen.MemberID == source.ID }
	return controllers[slices.IndexFunc(controllers, runsIt)], nil
}

func (b *backup) step(title string, s *machine.Settings) step.Step {
	return step.Step{
		ID:    "backup",
		Title: title,
		Detail: func(context.Context) ([]string, error) {
			return []string{fmt.Sprintf("%s: write a backup to %s", b.from.Name(), b.path)}, nil
		},
		Run: func(ctx context.Context) error { return b.run(ctx, s) },
	}
}

func (b *backup) run(ctx context.Context, s *machine.Settings) (err error) {
	ctx, cancel := s.WithTimeout(ctx)
	defer cancel()
	line := s.Report.Host(b.from.Name())
	line.Update("copying the backup")
	write := func(out io.Writer) error {
		_, err := b.from.K0s.Backup(ctx, out)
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
	line.Done("verified")
	return nil
}

// summary prints where the backup is, and warns that it contains the cluster's keys.
func (b *backup) summary(out io.Writer, result step.Result) {
	to := b.path
	if to == standardOutput {
		to = "standard output"
	}
	fmt.Fprintf(out, "%s.\nWrote a backup of %s to %s, and verified it.\n", result, b.from.Name(), to)
	fmt.Fprintln(out, "It contains the private key of the cluster's CA and every Secret. Whoever can read it "+
		"controls the cluster, so store it safely.")
}
