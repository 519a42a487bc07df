package execute

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

func (l *removal) disable() step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		return l.machine.At(l.machine.Conn.Service(k0s.ControllerService).Disable(ctx))
	}}
}

func (l *removal) stopWorker() step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		service := l.machine.Conn.Service(k0s.WorkerService)
		return l.machine.At(errors.Join(service.Stop(ctx), service.Disable(ctx)))
	}}
}

func (l *removal) disconnect() step.Step {
	wait := l.lb.Config.DrainTimeout
	if !l.Reachable() {
		wait = 0 // an unreachable host doesn't close its connections
	}
	return loadbalancer.Disconnect(l.lb, l.servers(), wait)
}

func (l *removal) keepData() step.Step {
	to := k0s.KeptDataPath(time.Now())
	return step.Step{
		Detail: func(context.Context) ([]string, error) { return []string{l.Name + ": move it to " + to}, nil },
		Run: func(ctx context.Context) error {
			if err := l.machine.K0s.MoveEtcdData(ctx, to); err != nil {
				return l.machine.At(err)
			}
			l.cp.Report.Host(l.Name).Done("moved it to " + to)
			return nil
		},
	}
}

// reset runs the host's reset hooks around the reset. With hooks, it's never skipped, because an interrupted run may not
// have run them all.
func (l *removal) reset() step.Step {
	m := l.machine
	reset := machine.Reset(l.cp.Settings, []*machine.Machine{m})
	if len(ResetHooks(m)) == 0 {
		return reset
	}
	return step.Step{
		Detail: func(ctx context.Context) ([]string, error) {
			lines, err := reset.Detail(ctx)
			for _, hook := range ResetHooks(m) {
				lines = append(lines, fmt.Sprintf("%s: %s: %s", m.Conn.Name(), hook.Where, hook.Text))
			}
			return lines, err
		},
		Run: func(ctx context.Context) error {
			line := l.cp.Report.Host(m.Name())
			if err := m.RunCommands(ctx, line, "before", m.Entry.Hooks.BeforeReset); err != nil {
				return err
			}
			reason, err := reset.Skip(ctx)
			if err == nil && reason == "" {
				err = reset.Run(ctx)
			}
			if err != nil {
				return err
			}
			return m.RunCommands(ctx, line, "after", m.Entry.Hooks.AfterReset)
		},
	}
}

// ResetHooks returns the hooks of plan.ResetTarget, as they're written in the cluster file.
func ResetHooks(m *machine.Machine) []drift.Change {
	return drift.Hooks(m.Entry, m.Entry.Hooks.BeforeReset, m.Entry.Hooks.AfterReset)
}

func (l *removal) removeBackups() step.Step {
	m := l.machine
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			s, err := m.K0s.BackupSchedule(ctx)
			if err != nil || s != nil || len(l.Backups) > 0 && !l.KeepData {
				return "", m.At(err)
			}
			return "it has none", nil
		},
		Detail: func(context.Context) ([]string, error) {
			lines := []string{m.Conn.Name() + ": remove the backup timer"}
			if !l.KeepData {
				lines = append(lines, fmt.Sprintf("%s: delete %s in %s", m.Conn.Name(),
					cli.Count(len(l.Backups), "backup"), k0s.BackupDir))
			}
			return lines, nil
		},
		Run: func(ctx context.Context) error {
			err := m.K0s.UnscheduleBackups(ctx)
			if err == nil && !l.KeepData {
				err = m.K0s.DeleteBackups(ctx)
			}
			return m.At(err)
		},
	}
}

func (l *removal) removeEntry() step.Step {
	name, conn := l.cp.File.Name, l.machine.Entry.Conn
	return step.Step{
		Skip: func(context.Context) (string, error) {
			if !l.options.EditFile {
				return "disabled by --edit-file=false: remove the entry for " + conn.String() + " yourself", nil
			}
			_, after, err := l.editedFile()
			if err != nil || after != nil {
				return "", err
			}
			return "already removed", nil
		},
		Detail: func(context.Context) ([]string, error) {
			before, after, err := l.editedFile()
			if err != nil {
				return nil, err
			}
			return append([]string{fmt.Sprintf("%s: remove the entry for %s", name, conn)},
				cli.Diff(name, before, after)...), nil
		},
		Run: func(context.Context) error {
			_, err := config.RemoveHost(name, conn)
			return err
		},
	}
}

// editedFile returns the cluster file before and after the removal of the host's entry. after is nil if the file has no
// such entry. A replacement's entry is added first, because the file needs at least one controller.
func (l *removal) editedFile() (before, after []byte, err error) {
	name := l.cp.File.Name
	if name == config.StdinName {
		return nil, nil, fmt.Errorf("%w: remove the entry for %s yourself", config.ErrStdin, l.machine.Entry.Conn)
	}
	if l.Replacement != "" {
		before, err = l.Entries.Text()
	} else if before, err = os.ReadFile(name); err != nil {
		err = fmt.Errorf("reading cluster file: %w", err)
	}
	if err != nil {
		return nil, nil, err
	}
	after, err = config.TextWithoutHost(name, before, l.machine.Entry.Conn)
	return before, after, err
}
