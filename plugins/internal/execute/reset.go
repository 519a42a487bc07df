package execute

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// takeLastBackup copies a backup to this machine.
func (e *Executor) takeLastBackup(a plan.TakeLastBackup) step.Step {
	cp := e.cp
	download := &backup.Download{Cluster: cp.File.Cluster.Name, From: cp.Find(a.From.ID), Path: a.Path}
	taking := download.Step(cp.Settings)
	take := taking.Run
	taking.Run = func(ctx context.Context) error {
		if err := take(ctx); err != nil {
			return fmt.Errorf("%w\nNothing was deleted. If you don't need a backup, use --skip-backup", err)
		}
		return nil
	}
	return taking.SkipIf(func() string { return a.Skipped })
}

// stopHosts stops and disables k0s. It leaves hosts alone where that's done, because an interrupted `k0s reset` may be
// removing their service.
func stopHosts(s *machine.Settings, hosts []*machine.Machine, lb *config.LoadBalancer) step.Step {
	return machine.Cleanup[*machine.Machine]{
		Hosts: hosts,
		Due: func(_ context.Context, m *machine.Machine) ([]string, error) {
			stopped := slices.Contains([]string{"inactive", "failed"}, m.Facts.Services[m.ServiceName()])
			if !m.Installed() || stopped && slices.Contains(m.Facts.Disabled, m.ServiceName()) {
				return nil, nil
			}
			return []string{"stop and disable " + m.ServiceName()}, nil
		},
		Run: func(ctx context.Context, m *machine.Machine) error {
			var err error
			if lb.CPLB {
				err = m.K0s.ReleaseAddress(ctx)
			}
			if !slices.Contains(m.Facts.Disabled, m.ServiceName()) {
				err = errors.Join(err, m.Conn.Service(m.ServiceName()).Disable(ctx))
			}
			return errors.Join(err, m.Stop(ctx))
		},
	}.Step(s)
}

// deleteHostBackups removes the backup timer, the backups, and the etcd data that recoveries have kept.
func deleteHostBackups(s *machine.Settings, hosts []*machine.Machine) step.Step {
	return machine.Cleanup[*machine.Machine]{
		Hosts: hosts,
		Due: func(ctx context.Context, m *machine.Machine) ([]string, error) {
			schedule, err := machine.Existing(ctx, m.Conn, k0s.ScheduleFiles()...)
			if err != nil {
				return nil, err
			}
			copies, err := m.K0s.Copies(ctx)
			return machine.Removals(append(schedule, copies...)), err
		},
		Run: func(ctx context.Context, m *machine.Machine) error {
			if m.Facts.InitSystem == "systemd" {
				if err := m.K0s.UnscheduleBackups(ctx); err != nil {
					return err
				}
			}
			return m.K0s.DeleteCopies(ctx)
		},
	}.Step(s)
}

// uninstallK0s removes the k0s binary, and the remaining files of kubectl-ha.
func uninstallK0s(s *machine.Settings, hosts []*machine.Machine) step.Step {
	return machine.Cleanup[*machine.Machine]{
		Hosts: hosts,
		Due: func(ctx context.Context, m *machine.Machine) ([]string, error) {
			files, err := m.K0s.Installed(ctx, machine.RunLog, installedBinaries(m.Entry)...)
			return machine.Removals(files), err
		},
		Run: func(ctx context.Context, m *machine.Machine) error {
			return m.K0s.Uninstall(ctx, machine.RunLog, installedBinaries(m.Entry)...)
		},
	}.Step(s)
}

// installedBinaries returns the paths at which a command may have installed k0s on the host.
func installedBinaries(h *config.HostEntry) []string {
	if h.UseExistingK0s {
		return nil
	}
	return machine.InstallPaths(h)
}
