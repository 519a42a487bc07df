package hareset

import (
	"context"
	"errors"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/syncerinstall"
)

// steps returns the steps in the order in which they run. No data is deleted until k0s has stopped everywhere, so the
// next run never backs up a partly deleted cluster. The controllers are reset last: their CA shows the next run which
// workers and load balancers belong to this cluster.
func steps(op *operation.Operation, r *reset) []step.Step {
	lb, s := op.LoadBalancer, op.Settings
	workers := machine.Reset("Reset the workers", s, machine.Filter(r.workers, hasK0s))
	workers.ID = "reset-workers"
	return []step.Step{
		r.backup.step("Take a last backup", r.name, s),
		stop("Stop k0s", s, r.hosts(), lb.Config),
		syncerinstall.Revoke("Remove the syncer's access", lb),
		loadbalancer.ReleaseAddress("Release the virtual address", lb),
		loadbalancer.RemoveBlock("Restore HAProxy's configuration", lb),
		loadbalancer.RemoveFiles("Remove the health check certificate", lb),
		workers,
		removeBackups("Remove backups from the hosts", s, r.hosts()),
		machine.Reset("Reset the controllers", s, machine.Filter(r.controllers, hasK0s)),
		uninstall("Uninstall k0s", s, r.hosts()),
	}
}

// hasK0s reports whether the host has a k0s binary. On others, /etc/cni and /opt/cni may belong to other software.
func hasK0s(m *machine.Machine) bool { return m.Facts.K0sPath != "" }

// stop stops and disables k0s. It leaves hosts alone where that's done, because an interrupted `k0s reset` may be
// removing their service.
func stop(title string, s *machine.Settings, hosts []*machine.Machine, lb *config.LoadBalancer) step.Step {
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
	}.Step("stop", title, s)
}

// removeBackups removes the backup timer, the backups, and the etcd data that recoveries have kept.
func removeBackups(title string, s *machine.Settings, hosts []*machine.Machine) step.Step {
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
	}.Step("delete-backups", title, s)
}

// uninstall removes the k0s binary, and the remaining files of kubectl-ha.
func uninstall(title string, s *machine.Settings, hosts []*machine.Machine) step.Step {
	return machine.Cleanup[*machine.Machine]{
		Hosts: hosts,
		Due: func(ctx context.Context, m *machine.Machine) ([]string, error) {
			files, err := m.K0s.Installed(ctx, machine.RunLog, binaries(m.Entry)...)
			return machine.Removals(files), err
		},
		Run: func(ctx context.Context, m *machine.Machine) error {
			return m.K0s.Uninstall(ctx, machine.RunLog, binaries(m.Entry)...)
		},
	}.Step("uninstall", title, s)
}

// binaries returns the paths at which a command may have installed k0s on the host.
func binaries(h *config.HostEntry) []string {
	if h.UseExistingK0s {
		return nil
	}
	return machine.InstallPaths(h)
}
