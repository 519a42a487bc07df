package execute

import (
	"context"
	"errors"
	"fmt"

	"github.com/kubectl-ha/kubectl-ha/manifests"
	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/k0sconfig"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

// restoration is how the hosts get a backup's settings.
type restoration struct {
	config   config.Object // k0s.yaml for the seed
	binaries *binaries
	files    []hostFiles
}

// overwrittenOn returns the files on a controller that the backup replaces.
func (r restoration) overwrittenOn(m *controlplane.Controller) []string {
	for _, h := range r.files {
		if h.Controller == m {
			return h.overwritten
		}
	}
	return nil
}

// checkBackupFits finds out which k0s.yaml, k0s version and files the hosts get from the backup.
func (e *Executor) checkBackupFits(ctx context.Context) (problems []error) {
	cp, r := e.cp, &e.found.restore
	r.config, _ = k0sconfig.WithAddresses(cp, restoredSettings(e.Backup, cp.File), cp.Seed)
	r.binaries, problems = planBinaries(ctx, cp, e.Backup, e.KeepVersion)
	e.found.release = r.binaries.fresh
	var err error
	r.files, err = planFiles(ctx, cp, e.Backup)
	return append(problems, machine.Problems(err)...)
}

// DescribeRestore returns a line for each change of a host's k0s version, and for each file from the backup.
func (e *Executor) DescribeRestore(p plan.Plan) []string {
	if _, due := plan.Find[plan.RestoreFiles](p); !due { // an interrupted run has done both
		return nil
	}
	r := e.found.restore
	return append(r.binaries.describe(r.binaries.changing), describeFiles(r.files)...)
}

// RestoredSettings returns the k0s.yaml and the k0s version of the restored cluster. The version is empty if the
// binaries on the hosts decide.
func (e *Executor) RestoredSettings() (settings config.Object, version string) {
	return e.found.restore.config, e.wantedK0s().Version
}

// restoredSettings returns the backup's k0s.yaml. If the control plane gets another address, the cluster file decides
// how clients reach it. Otherwise, a copy would send its pods and workers to the original, or take its virtual address.
func restoredSettings(from *backup.File, file *config.File) config.Object {
	if config.SameAddress(from.Address(), file.LoadBalancer.Address) {
		return from.Settings
	}
	fields := []string{"spec.network.controlPlaneLoadBalancing", "spec.network.nodeLocalLoadBalancing"}
	if file.LoadBalancer.Internal() { // otherwise, k0sconfig.WithAddresses replaces it
		fields = append(fields, "spec.api.externalAddress")
	}
	return from.Settings.WithFieldsOf(file.Cluster.K0s.Config, fields...)
}

func (e *Executor) checkBalancersAcceptHosts(ctx context.Context) []error {
	cp, lb := e.cp, e.lb
	if lb.Configured() { // its servers can still look healthy, and only change after the restore
		return lb.Check(ctx, cp.ControllerAddresses(), nil)
	}
	return lb.Check(ctx, cp.ControllerAddresses(), cp.AllServers) // ha reset restores hand-written sections
}

// checkHostsCanRejoin returns what would stop a restore in place halfway.
func (e *Executor) checkHostsCanRejoin(ctx context.Context) []error {
	cp := e.cp
	withData := machine.Filter(cp.Controllers(), func(m *controlplane.Controller) bool { return cp.Observed(m).EtcdData })
	noSpace := machine.Each(ctx, withData, cp.Parallel, func(ctx context.Context, m *controlplane.Controller) error {
		return m.K0s.CheckCopy(ctx)
	})
	return machine.Problems(noSpace)
}

// unpackBackup uses the k0s that's going to run the backup.
func (e *Executor) unpackBackup(a plan.UnpackBackup) step.Step {
	m, r := e.controller(a.On), e.found.restore
	return step.Step{
		Detail: func(context.Context) ([]string, error) { return []string{m.Name() + ": " + e.Backup.Name}, nil },
		Run: func(ctx context.Context) error {
			text, err := r.config.YAML()
			if err != nil {
				return err
			}
			e.cp.Report.Host(m.Name()).Update("unpacking the backup")
			return m.At(m.K0s.StageRestore(ctx, r.binaries.pathOn(m.Machine), e.Backup.Reader(), text, a.Keys, a.Began))
		},
		Undo: func(ctx context.Context) error {
			_ = m.K0s.DropStaged(ctx) // the next run replaces it
			return step.ErrIrreversible
		},
	}
}

func backUpPresent(cp *controlplane.Scope, from *controlplane.Controller) step.Step {
	s := backup.Save(cp, from, backup.BeforeRestore)
	save := s.Run
	s.Run = func(ctx context.Context) error {
		if err := save(ctx); err != nil {
			return fmt.Errorf("%w: to continue without this backup, run `k0s stop` on all controllers first", err)
		}
		return nil
	}
	return s
}

func (e *Executor) restoreData(a plan.RestoreData) step.Step {
	m, settings := e.controller(a.On), e.found.restore.config
	return step.Step{
		Detail: func(ctx context.Context) ([]string, error) {
			return m.DetailConfig(ctx, settings, "use the backup's data, write k0s.yaml")
		},
		Run: func(ctx context.Context) error {
			e.done.changedData = true
			if err := m.WriteConfig(ctx, settings); err != nil {
				return m.At(err)
			}
			if err := m.MarkPendingHooks(ctx); err != nil { // with the data, the host no longer looks new
				return m.At(err)
			}
			return m.At(m.K0s.Restore(ctx, a.Checkpoint))
		},
	}
}

func (e *Executor) verifyRestore(a plan.VerifyRestore) step.Step {
	cp := e.cp
	m := cp.Seed
	return step.Step{ReadOnly: true, Run: func(ctx context.Context) error {
		view, _, err := m.View(ctx, cp.Settings)
		if err != nil {
			return err
		}
		served, err := servedBy(ctx, e.Backup, m.Conn, controlplane.APIServerAt(m.Address, cp.File.LoadBalancer))
		if err != nil {
			return m.At(err)
		}
		if !served || !view.Status.Restored(a.Began) {
			return m.At(fmt.Errorf("k0s runs with other data than the backup's: reset it with `%s`, and try again",
				machine.ResetCommand(m.Entry)))
		}
		return nil
	}}
}

func endOperations(cp *controlplane.Scope) step.Step {
	return withAPI(cp, func(ctx context.Context, k *kube.Cluster) error {
		if err := k.CancelUpgrade(ctx); err != nil {
			return err
		}
		return k.ClearOperation(ctx, func(string) bool { return true }) // this run has the locks on the hosts
	})
}

func detachBalancers(cp *controlplane.Scope) step.Step {
	return withAPI(cp, func(ctx context.Context, k *kube.Cluster) error {
		return errors.Join(k.DeleteSyncer(ctx, manifests.Secret), k.WriteConfigMap(ctx, kube.ConfigMap{}))
	})
}

func restartWorkers(cp *controlplane.Scope, b *binaries, workers []*machine.Machine) step.Step {
	return withAPI(cp, func(ctx context.Context, k *kube.Cluster) error {
		nodes, err := k.Nodes(ctx)
		if err != nil {
			return err
		}
		return cp.EachHost(ctx, machine.Working(workers), func(ctx context.Context, m *machine.Machine) error {
			if err := b.use(ctx, m); err != nil {
				return err
			}
			service, err := m.K0s.Service(ctx, k0s.WorkerService)
			if err != nil || !m.Active() || m.Node(nodes) != nil && !b.tooNew(service.Version) {
				return err
			}
			if err := rollout.RestartWorker(m).Try(ctx, cp.Report); err != nil {
				return err
			}
			cp.Report.Host(m.Name()).Done("restarted")
			return nil
		})
	})
}
