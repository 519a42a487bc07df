package harecover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/manifests"
	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// restoreSteps returns the steps in the order in which they run. Everything that takes long or may fail comes before
// k0s stops. No controller has its previous data once the first one has the backup's.
func restoreSteps(op *operation.Operation, r *restoration) []step.Step {
	cp, s := op.ControlPlane, op.Settings
	first := []*machine.Machine{cp.Seed.Machine}
	returning := machine.Filter(cp.Controllers(), (*controlplane.Controller).BelongsToCluster)
	return []step.Step{
		r.unlessRestored(recheckData("Check the controllers again", op, r)),
		machine.Prepare("Set the hostname and copy files", s, first),
		machine.RunHooks(`Run "before" hooks`, s, first, "before"),
		machine.InstallK0s("Install the k0s binary", s, r.binaries.fresh),
		stageBinaries("Upload the backup's k0s version", s, r.binaries),
		r.unlessRestored(unpackBackup("Unpack the backup", cp, r)),
		savePresent("Back up the present state", op, r),
		r.unlessRestored(stopControllers("Stop k0s on all controllers", s, returning, r)),
		r.unlessRestored(moveAside("Move their data aside", s, r)),
		switchControllers("Change their k0s version", s, r.binaries),
		r.unlessRestored(restoreBackup("Restore the backup", cp, r)),
		restoreFiles("Restore the configuration files", s, r.files),
		installService("Install the k0s service", cp, r),
		controlplane.Start("Start k0s", cp),
		controlplane.AwaitAPI("Wait for its API server", cp),
		checkRestored("Check the restored data", cp, r),
		endOperations("End operations in the backup", cp),
		forgetBalancers("Forget the previous load balancers", cp, r),
		deleteObjects("Delete the objects of previous controllers", cp, returning),
		replaceMarks("Update the maintenance marks", op, r),
		restartWorkers("Restart workers that need it", op, r),
		markRestored("Mark the data as restored", cp, r),
	}
}

// unlessRestored skips a step if an earlier run has already restored the data.
func (r *restoration) unlessRestored(s step.Step) step.Step {
	return s.SkipIf(func() string {
		if r.restored {
			return "already done"
		}
		return ""
	})
}

// checkpoint returns what a controller remembers while the restore's own steps run.
func (r *restoration) checkpoint() k0s.Checkpoint {
	return k0s.Checkpoint{Cluster: r.backup.Fingerprint, Began: r.began, Restoring: true, OutOfService: r.outOfService}
}

// markRestored lets ha-init finish the restore, because only its steps are left.
func markRestored(title string, cp *controlplane.ControlPlane, r *restoration) step.Step {
	return step.Step{ID: "mark-restored", Title: title, Run: func(ctx context.Context) error {
		checkpoint := r.checkpoint()
		checkpoint.Backup, checkpoint.Restoring = r.backup.Snapshot.SHA256, false
		return cp.Seed.At(cp.Seed.K0s.WriteCheckpoint(ctx, checkpoint))
	}}
}

// recheckData fails if another run has changed the controllers while the user read the question.
func recheckData(title string, op *operation.Operation, r *restoration) step.Step {
	cp := op.ControlPlane
	return step.Step{ID: "check-data", Title: title, ReadOnly: true, Run: func(ctx context.Context) error {
		outdated := cli.Refuse("%w", &kube.OutdatedError{})
		for _, m := range cp.Controllers() {
			data, err := m.K0s.HasEtcdData(ctx)
			if err != nil {
				return m.At(err)
			}
			if data != slices.Contains(r.replaced, m) {
				return outdated
			}
		}
		if len(r.replaced) == 0 {
			return nil
		}
		if state, _, err := cp.Ask(ctx, r.replaced); err == nil && len(state.Members) > len(op.Snapshot.Etcd.Members) {
			return outdated
		}
		return nil
	}}
}

// unpackBackup unpacks the backup on the first controller, with the k0s that's going to run it.
func unpackBackup(title string, cp *controlplane.ControlPlane, r *restoration) step.Step {
	m := cp.Seed
	return step.Step{
		ID:     "unpack-backup",
		Title:  title,
		Detail: func(context.Context) ([]string, error) { return []string{m.Name() + ": " + r.backup.Name}, nil },
		Run: func(ctx context.Context) error {
			text, err := r.config.YAML()
			if err != nil {
				return err
			}
			cp.Report.Host(m.Name()).Update("unpacking the backup")
			return m.At(m.K0s.StageRestore(ctx, r.binaries.pathOn(m.Machine), r.backup.Reader(), text, r.began))
		},
		Undo: func(ctx context.Context) error {
			_ = m.K0s.DropStaged(ctx) // the next run replaces it
			return step.ErrIrreversible
		},
	}
}

// savePresent takes the backup that undoes the restore. If no etcd runs, only the data that moveAside keeps is left.
func savePresent(title string, op *operation.Operation, r *restoration) step.Step {
	from, _ := op.ControlPlane.BackupSource(op.Snapshot)
	possible := from != nil && from.Running()
	s := controlplane.SaveBackup(title, op.ControlPlane, from, controlplane.BeforeRestore)
	save := s.Run
	s.Run = func(ctx context.Context) error {
		if err := save(ctx); err != nil {
			return fmt.Errorf("%w: to continue without this backup, run `k0s stop` on all controllers first", err)
		}
		return nil
	}
	return s.SkipIf(func() string {
		switch {
		case len(r.replaced) == 0:
			return "no data is replaced"
		case !possible:
			return "no controller can provide one"
		}
		return ""
	})
}

// stopControllers stops k0s, but not the pods. It disables k0s, which would create an empty cluster at the next boot
// once its data is gone.
func stopControllers(title string, s *machine.Settings, all []*controlplane.Controller, r *restoration) step.Step {
	hosts := machine.Filter(all, (*controlplane.Controller).Installed)
	stopped := false
	return step.Step{
		ID:    "stop-all",
		Title: title,
		Skip:  step.SkipIfNone(func() []*controlplane.Controller { return hosts }, "it isn't installed"),
		Run: func(ctx context.Context) error {
			err := machine.Each(ctx, hosts, len(hosts), func(ctx context.Context, m *controlplane.Controller) error {
				if err := m.K0s.ReleaseAddress(ctx); err != nil {
					return err
				}
				if err := m.K0s.Halt(ctx, r.checkpoint()); err != nil {
					return err
				}
				m.MarkStopped()
				s.Report.Host(m.Name()).Done("stopped")
				return m.Conn.Service(k0s.ControllerService).Disable(ctx)
			})
			stopped = err == nil
			return err
		},
		Undo: func(ctx context.Context) error {
			if stopped {
				return step.ErrIrreversible
			}
			return resume(ctx, s, machine.Filter(r.replaced, (*controlplane.Controller).Starts))
		},
	}
}

// moveAside keeps everything that the restore replaces: etcd's data, certificates, manifests and configuration files.
func moveAside(title string, s *machine.Settings, r *restoration) step.Step {
	hosts := machine.Filter(r.files, func(h hostFiles) bool { return h.BelongsToCluster() || len(h.overwritten) > 0 })
	to := k0s.KeptDataPath(time.Now()) // an interrupted run's folder may have other data
	return step.Step{
		ID:    "keep-data",
		Title: title,
		Skip:  step.SkipIfNone(func() []hostFiles { return hosts }, "they have none"),
		Detail: func(context.Context) ([]string, error) {
			var lines []string
			for _, h := range hosts {
				lines = append(lines, h.Name()+": move it to "+to)
			}
			return lines, nil
		},
		Run: func(ctx context.Context) error {
			return machine.Each(ctx, hosts, s.Parallel, func(ctx context.Context, h hostFiles) error {
				if err := h.K0s.MoveEtcdData(ctx, to); err != nil {
					return err
				}
				h.EtcdData, h.Voter = false, false
				if err := h.K0s.KeepSettings(ctx, to, h.overwritten...); err != nil {
					return err
				}
				return h.K0s.DropPrevious(ctx) // an interrupted update no longer has anything to go back to
			})
		},
	}
}

// restoreBackup gives the first controller the unpacked data.
func restoreBackup(title string, cp *controlplane.ControlPlane, r *restoration) step.Step {
	m := cp.Seed
	return step.Step{
		ID:    "restore-backup",
		Title: title,
		Detail: func(ctx context.Context) ([]string, error) {
			return m.DetailConfig(ctx, r.config, "use the backup's data, write k0s.yaml")
		},
		Run: func(ctx context.Context) error {
			if err := m.WriteConfig(ctx, r.config); err != nil {
				return m.At(err)
			}
			checkpoint := r.checkpoint()
			checkpoint.Backup = r.backup.Snapshot.SHA256
			m.MarkRestored(checkpoint.Cluster, r.config)
			return m.At(m.K0s.Restore(ctx, checkpoint))
		},
	}
}

// installService comes after the data, because k0s would otherwise create an empty cluster if the host reboots.
func installService(title string, cp *controlplane.ControlPlane, r *restoration) step.Step {
	m := cp.Seed
	return step.Step{
		ID:    "install-service",
		Title: title,
		Skip: func(context.Context) (string, error) {
			if r.restored && m.Starts() {
				return "already running", nil
			}
			return "", nil
		},
		Run: func(ctx context.Context) error {
			return m.At(cp.InstallRestored(ctx, m, r.backup.Description))
		},
	}
}

// checkRestored fails unless the first controller serves the backup's cluster.
func checkRestored(title string, cp *controlplane.ControlPlane, r *restoration) step.Step {
	m := cp.Seed
	return step.Step{ID: "check-restored", Title: title, ReadOnly: true, Run: func(ctx context.Context) error {
		state, _, err := cp.Ask(ctx, []*controlplane.Controller{m})
		if err != nil {
			return err
		}
		served, err := r.servedBy(ctx, m.Conn, cp.APIServerAt(m.Address))
		if err != nil {
			return m.At(err)
		}
		if !served || !state.Views[m.MemberID()].Status.Restored(r.began) {
			return m.At(fmt.Errorf("k0s runs with other data than the backup's: reset it with `%s`, and try again",
				machine.ResetCommand(m.Entry)))
		}
		return nil
	}}
}

// endOperations ends what was in progress when the backup was taken: an upgrade by k0s's autopilot, which would
// otherwise continue, and a command's Lease, such as that of the upgrade that took the backup.
func endOperations(title string, cp *controlplane.ControlPlane) step.Step {
	return step.Step{ID: "end-operations", Title: title, Run: func(ctx context.Context) error {
		k, err := cp.API(ctx)
		if err != nil {
			return err
		}
		if err := k.CancelUpgrade(ctx); err != nil {
			return err
		}
		return k.ClearOperation(ctx, func(string) bool { return true }) // this run has the locks on the hosts
	}}
}

// forgetBalancers deletes what leads to the backup's load balancers, if the control plane has another address now. They
// may serve the original cluster. With its SSH key, the backup's syncer would point them at this one. The steps of
// ha-init then list the hosts in the ConfigMap again, and install a new syncer if the cluster file asks for one.
func forgetBalancers(title string, cp *controlplane.ControlPlane, r *restoration) step.Step {
	return step.Step{
		ID:    "forget-load-balancers",
		Title: title,
		Skip: func(context.Context) (string, error) {
			if config.SameAddress(r.backup.Address(), cp.File.LoadBalancer.Address) {
				return "the load balancer stays the same", nil
			}
			return "", nil
		},
		Run: func(ctx context.Context) error {
			k, err := cp.API(ctx)
			if err != nil {
				return err
			}
			return errors.Join(k.DeleteSyncer(ctx, manifests.Secret), k.WriteConfigMap(ctx, kube.ConfigMap{}))
		},
	}
}

// restartWorkers restarts k0s on the workers that get another version, and on those that joined after the backup. A
// kubelet only registers its Node when it starts.
func restartWorkers(title string, op *operation.Operation, r *restoration) step.Step {
	joined := func(m *machine.Machine) bool { return m.Works() && m.CA == r.backup.Fingerprint }
	return step.Step{ID: "restart-workers", Title: title, Run: func(ctx context.Context) error {
		nodes, err := op.ControlPlane.Nodes(ctx)
		if err != nil {
			return err
		}
		r.unknownNodes = unknownNodes(op.Snapshot.Objects.Nodes, nodes, op.Hosts())
		leaveOutUnreachable(op, nodes)
		return op.Settings.EachHost(ctx, machine.Filter(op.Workers, joined), func(ctx context.Context, m *machine.Machine) error {
			if err := r.binaries.use(ctx, m); err != nil {
				return err
			}
			service, err := m.K0s.Service(ctx, k0s.WorkerService)
			if err != nil || !m.Active() || m.Node(nodes) != nil && !r.binaries.tooNew(service.Version) {
				return err
			}
			if err := m.RestartK0s(ctx); err != nil {
				return err
			}
			op.Settings.Report.Host(m.Name()).Done("restarted")
			return nil
		})
	}}
}

// leaveOutUnreachable removes unreachable workers without a Node from the rest of the run. The steps of ha-init would
// take them for new hosts, and refuse to join the controllers.
func leaveOutUnreachable(op *operation.Operation, nodes []kube.Node) {
	for _, m := range machine.Unreachable(op.Workers) {
		if !isMarked(m) && !slices.ContainsFunc(nodes, func(n kube.Node) bool { return machine.IsNodeOf(n, m.Entry) }) {
			op.Settings.ContinueWithout(m, m.Problem)
			leaveOut(op, m)
		}
	}
}

// leaveOut hides a worker from the steps of ha-init, which follow the restore.
func leaveOut(op *operation.Operation, worker *machine.Machine) {
	cluster := op.ControlPlane.File.Cluster
	cluster.Hosts = slices.DeleteFunc(cluster.Hosts, func(h *config.HostEntry) bool { return h == worker.Entry })
}

// unknownNodes returns the names of the Nodes that the restore has removed, and that belong to none of the hosts.
func unknownNodes(before, after []kube.Node, hosts []*machine.Machine) []string {
	var names []string
	for _, n := range before {
		restored := slices.ContainsFunc(after, func(other kube.Node) bool { return other.Name == n.Name })
		listed := slices.ContainsFunc(hosts, func(m *machine.Machine) bool { return m.Node([]kube.Node{n}) != nil })
		if !restored && !listed {
			names = append(names, n.Name)
		}
	}
	return names
}
