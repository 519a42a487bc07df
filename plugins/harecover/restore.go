package harecover

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// roleRestoring marks a host whose data from a backup isn't complete yet.
const roleRestoring = "restoring"

// restoration rebuilds a control plane from a backup.
type restoration struct {
	path    string // of the backup
	backup  k0s.Backup
	config  config.Object // k0s.yaml for the first controller
	release *machine.Release
	// restored is set if an interrupted run has already restored this backup. k0s may be running with that data.
	restored bool
}

// roleRestored marks a host that has all data of this backup.
func (r *restoration) roleRestored() string {
	return "restored " + r.backup.Taken.UTC().Format(time.RFC3339)
}

func (r *restoration) skipIfRestored(context.Context) (string, error) {
	if r.restored {
		return "already done", nil
	}
	return "", nil
}

// restore restores the backup on the first controller. It does nothing if that controller already runs the backup's control plane.
func (o *Options) restore(ctx context.Context) error {
	r := &restoration{path: o.FromBackup}
	file, err := os.Open(r.path)
	if err == nil {
		r.backup, err = k0s.ReadBackup(file)
		_ = file.Close() // it was only read
	}
	if err != nil {
		return fmt.Errorf("%s: %w", r.path, err)
	}
	op, err := o.Connect(ctx, commandName)
	if err != nil {
		return err
	}
	defer op.Close()
	problems := op.Problems()
	if len(problems) == 0 {
		problems = append(op.CheckHosts(), r.check(ctx, op.ControlPlane)...)
	}
	if len(problems) > 0 {
		return op.Preflight(ctx, problems)
	}
	if !r.restored && op.ControlPlane.Existed() && op.ControlPlane.Seed.Running() {
		op.Settings.Report.Warn(fmt.Sprintf("%s already runs the control plane that the backup is from, so the backup isn't restored again",
			op.ControlPlane.Seed.Name()))
		return nil
	}
	confirm := func(ctx context.Context, confirmer *cli.Confirmer) error {
		question := fmt.Sprintf("Restore the backup from %s on %s?", r.backup.Taken.Local().Format(time.DateTime), op.ControlPlane.Seed.Name())
		return op.Settings.Report.Prompt(func() error { return confirmer.Confirm(ctx, question, "rerun with --yes") })
	}
	return op.Run(ctx, restoreSteps(op, r), confirm, func(out io.Writer, result step.Result) {
		fmt.Fprintf(out, "%s.\n%s runs the restored control plane.\n", result, op.ControlPlane.Seed.Name())
	})
}

// check returns the reasons why the backup can't be restored on these hosts. It also prepares the configuration and the k0s version.
func (r *restoration) check(ctx context.Context, cp *controlplane.ControlPlane) []error {
	ca, err := kube.Fingerprint(r.backup.CA)
	if err != nil {
		return []error{fmt.Errorf("%s: %w", r.path, err)}
	}
	var problems []error
	for _, m := range cp.Controllers {
		role, err := m.K0s.RecoveryRole(ctx)
		switch {
		case err != nil:
			problems = append(problems, m.At(err))
		case role == roleRestoring, role == r.roleRestored():
			r.restored = role != roleRestoring
			cp.SetSeed(m)
		case m.EtcdData && m.CA != ca:
			problems = append(problems, m.At(fmt.Errorf("it has data of another control plane: run `k0s stop` and `k0s reset` on it")))
		case m.EtcdData && !cp.Seed.Running(): // otherwise, nothing is restored, and the host may be joining
			problems = append(problems, m.At(fmt.Errorf("it has data of this control plane, which may be more recent than the backup: run %s "+
				"without --from-backup, or run `k0s stop` and `k0s reset` on the host", commandName)))
		}
	}
	object, err := config.ParseObject(r.backup.Config)
	if err != nil {
		return append(problems, fmt.Errorf("%s: reading its k0s.yaml: %w", r.path, err))
	}
	r.config, _ = cp.WithAddresses(object, cp.Seed)
	var found []error
	r.release, found = machine.ChooseRelease(ctx, http.DefaultClient, []*machine.Machine{cp.Seed.Machine}, cp.File.Cluster.K0s, cp.Version())
	return append(problems, found...)
}

// restoreSteps returns the steps in the order in which they run. ha-init then adds everything else.
func restoreSteps(op *operation.Operation, r *restoration) []step.Step {
	cp, s := op.ControlPlane, op.Settings
	first := []*machine.Machine{cp.Seed.Machine}
	return []step.Step{
		checkEmpty("Check for existing data", cp.Seed, r),
		machine.Prepare("Set the hostname and copy files", s, first),
		machine.RunHooks(`Run "before" hooks`, s, first, "before"),
		machine.InstallK0s("Install the k0s binary", s, r.release),
		restoreBackup("Restore the backup", cp, r),
		controlplane.Start("Start k0s", cp),
		controlplane.AwaitAPI("Wait for its API server", cp),
		deleteObjects("Delete the objects of former controllers", cp),
		finish("Mark the recovery as complete", cp),
	}
}

// restoreBackup restores the backup on the first controller, and installs the k0s service.
func restoreBackup(title string, cp *controlplane.ControlPlane, r *restoration) step.Step {
	return step.Step{
		ID:    "restore-backup",
		Title: title,
		Skip:  r.skipIfRestored,
		Detail: func(ctx context.Context) ([]string, error) {
			return cp.Seed.DetailConfig(ctx, r.config, "restore "+r.path+", write k0s.yaml, install k0s")
		},
		Run: func(ctx context.Context) error {
			m := cp.Seed
			text, err := r.config.YAML()
			if err != nil {
				return err
			}
			file, err := os.Open(r.path)
			if err != nil {
				return err
			}
			defer file.Close()
			cp.Report.Host(m.Name()).Update("restoring the backup")
			if err := m.K0s.MarkRecovery(ctx, roleRestoring); err != nil {
				return m.At(err)
			}
			if err := m.K0s.Restore(ctx, file, text); err != nil {
				return m.At(err)
			}
			if err := cp.InstallRestored(ctx, m, r.config); err != nil {
				return err
			}
			return m.At(m.K0s.MarkRecovery(ctx, r.roleRestored()))
		},
	}
}

// checkEmpty fails if another run has set up the controller while the user read the question.
func checkEmpty(title string, m *controlplane.Controller, r *restoration) step.Step {
	return step.Step{
		ID:       "check-empty",
		Title:    title,
		ReadOnly: true,
		Skip:     r.skipIfRestored,
		Run: func(ctx context.Context) error {
			role, err := m.K0s.RecoveryRole(ctx)
			if err != nil || role == roleRestoring {
				return m.At(err)
			}
			data, err := m.K0s.HasEtcdData(ctx)
			if data {
				return cli.Refuse("%w", &kube.OutdatedError{})
			}
			return m.At(err)
		},
	}
}
