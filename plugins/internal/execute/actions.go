package execute

import (
	"context"
	"fmt"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/join"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/syncerinstall"
)

// steps returns the steps that carry out the actions.
func (e *Executor) steps(actions []plan.Action) []step.Step {
	steps := make([]step.Step, len(actions))
	for i, a := range actions {
		steps[i] = named(e.step(a), a)
	}
	return steps
}

// named returns the step with the ID and the title of its action.
func named(s step.Step, a plan.Action) step.Step {
	s.ID, s.Title = a.Describe().ID, a.Describe().Title
	return s
}

// step returns the code that carries out an action.
func (e *Executor) step(action plan.Action) step.Step {
	cp, lb, s := e.cp, e.lb, e.cp.Settings
	switch a := action.(type) {
	case plan.Configure:
		return e.configure(a)
	case plan.RemovalAction:
		return e.removalStep(a)

	// Setting up hosts.
	case plan.PrepareHosts:
		return machine.Prepare(s, e.machines(a.Hosts), cp.Version())
	case plan.CopyFiles:
		return join.CopyFiles(cp, e.found.files)
	case plan.RunHooks:
		return machine.RunHooks(s, e.machines(a.Hosts), a.When)
	case plan.InstallK0s:
		return machine.InstallK0s(s, e.found.release)
	case plan.InstallPackages:
		return step.Together(machine.InstallK0s(s, e.found.release), loadbalancer.Install(lb))
	case plan.CreateCluster:
		return join.Create(cp)
	case plan.StartControllers:
		return join.Start(cp, e.cp.FindAll(a.Hosts))
	case plan.AwaitAPI:
		return join.AwaitAPI(cp, e.cp.FindAll(a.Started))
	case plan.AddExternalAddress:
		return addExternalAddress(cp, lb, e.cp.FindAll(a.Hosts), e.cp.Hosts())
	case plan.JoinControllers:
		return join.Controllers(cp, e.cp.FindAll(a.Hosts), e.cp.FindAll(a.MayReset))
	case plan.UpdatePeers:
		return updatePeers(cp)
	case plan.JoinWorkers:
		return join.Workers(cp, e.machines(a.Hosts))
	case plan.RepointWorkers:
		return repointWorkers(cp, lb.Config, e.machines(a.Hosts))
	case plan.ClearTokens:
		return machine.ClearTokens(s, e.machines(a.Hosts))
	case plan.AllowSyncer:
		return syncerinstall.Allow(cp, lb, e.machines(a.Joining))
	case plan.AwaitWorkers:
		return e.awaitWorkers()
	case plan.VerifyCluster:
		return step.Step{ReadOnly: true, Run: func(ctx context.Context) error { // a reboot replaces the connections
			return verify(s, e.verifications()...).Run(ctx)
		}}

	// Changing the address.
	case plan.CertifyAddress:
		return e.certifyAddress(a)
	case plan.AwaitNewAddress:
		return loadbalancer.AwaitNewAddress(cp)
	case plan.MoveKubeconfigs:
		return e.moveKubeconfigs(a)
	case plan.AwaitPods:
		return e.awaitPods(a)
	case plan.ReleasePrevious:
		return loadbalancer.ReleasePrevious(lb, a.Addresses)
	case plan.TakeOutBalancer:
		return loadbalancer.TakeOut(lb, lb.Find(a.Hosts[0].ID))

	// Updating.
	case plan.StageK0s:
		return e.updater.StageK0s(a)
	case plan.BackUpBeforeUpgrade:
		return backup.Save(cp, cp.Seed, backup.BeforeUpgrade)
	case plan.CopyBundles:
		return e.updater.CopyBundles(a)
	case plan.UpdateNodes:
		return e.updater.UpdateNodes(a)
	case plan.MarkKubelets:
		return e.updater.MarkKubelets(a)
	case plan.UpdateClusterConfig:
		return e.updater.UpdateClusterConfig()
	case plan.UpdateControllers:
		return e.updater.UpdateControllers(a)
	case plan.DeleteNodes:
		return e.updater.DeleteNodes(a)
	case plan.RemoveSyncer:
		return syncerinstall.Uninstall(cp, lb)
	case plan.RestartControllers:
		return e.updater.RestartControllers(a)
	case plan.RenewKubeconfigs:
		return renewKubeconfigs(cp, a.Admins)
	case plan.UpdateWorkers:
		return e.updater.UpdateWorkers(a)
	case plan.RestartAndDefragment:
		return e.restartAndDefragment(a)

	// Repairing before an update.
	case plan.RenewCertificates:
		return e.updater.RenewCertificates(a)
	case plan.AwaitRepaired:
		return rollout.AwaitRepaired(cp, e.cp.FindAll(a.Hosts))
	case plan.BeginMove:
		return e.updater.BeginMove(a)
	case plan.MoveMembers:
		return e.updater.MoveMembers(a)
	case plan.RestartMoved:
		return e.updater.RestartMoved(a)
	case plan.RemovePreviousAddresses:
		return e.updater.RemovePreviousAddresses(a)
	case plan.AddNewAddresses:
		return lb.Add(cp.AllServers, nil)
	case plan.VerifyMove:
		return verify(s, verification{Name: "API", Run: e.checkAPI})
	case plan.FinishMove:
		return e.onEach(a.On, func(ctx context.Context, m *controlplane.Controller) error {
			return m.K0s.DeleteCheckpoint(ctx)
		})
	case plan.RaiseQuota:
		return e.updater.RaiseQuota(a)
	case plan.DisarmAlarm:
		return e.updater.DisarmAlarm()
	case plan.RestartFailed:
		return e.updater.RestartFailed(a)
	case plan.RestartDown:
		return e.updater.RestartDown(a)
	case plan.ReviveAPI:
		return e.updater.ReviveAPI(a)
	case plan.DropMember:
		return e.updater.DropMember(a)
	case plan.StopKubelets:
		return e.onKubelets(a.On, func(ctx context.Context, m *machine.Machine) error { return m.Stop(ctx) })
	case plan.RenewKubelets:
		return e.renewKubelets(a)
	case plan.RestartKubelets:
		return e.restartKubelets(a)
	case plan.AwaitNodes:
		return e.awaitNodes(a)

	// Taking hosts out of service.
	case plan.TakeOut:
		return e.takeOut(a.Server)
	case plan.PutBack:
		return e.endMaintenance(a.Server)
	case plan.Unmark:
		return e.unmark(a.Servers)
	case plan.RebootHosts:
		return e.rebootHosts(a)
	case plan.FinishReboot:
		return e.finishReboot()

	// Recovering.
	case plan.StopControllers:
		return e.stopControllers(a)
	case plan.RouteToSeed:
		return routeTo(lb, cp.Seed)
	case plan.CopyData:
		return copyData(e.controller(a.On), k0s.KeptDataPath(a.Began))
	case plan.ForceNewCluster:
		return e.forceNewCluster(a)
	case plan.WriteAddress:
		return writeAddress(cp, e.controller(a.On))
	case plan.AddSeed:
		return lb.Add(cp.AllServers, nil)
	case plan.DeleteStaleObjects:
		return deleteStaleObjects(cp, e.cp.FindAll(a.Returning))
	case plan.MoveDataAside:
		return e.moveDataAside(a)
	case plan.ResetControllers:
		return machine.Reset(s, e.machines(a.Hosts), k0s.CNIDirs()...)
	case plan.VerifyAPI:
		return verify(s, e.checkAddressServes(e.cp.FindAll(a.Joining)))
	case plan.WriteCheckpoint:
		return e.onEach(a.On, func(ctx context.Context, m *controlplane.Controller) error {
			return m.K0s.WriteCheckpoint(ctx, a.Checkpoint)
		})
	case plan.DeleteCheckpoints:
		return e.onEach(a.On, deleteCheckpoint)

	// Restoring.
	case plan.StageVersion:
		return e.found.restore.binaries.stage(s, a.Hosts)
	case plan.UnpackBackup:
		return e.unpackBackup(a)
	case plan.BackUpPresent:
		return backUpPresent(cp, e.controller(a.On))
	case plan.ChangeVersion:
		return e.found.restore.binaries.change(s, a.Hosts)
	case plan.RestoreData:
		return e.restoreData(a)
	case plan.RestoreFiles:
		return restoreFiles(s, e.found.restore.files)
	case plan.InstallService:
		return e.onEach(a.On, func(ctx context.Context, m *controlplane.Controller) error {
			return join.InstallRestored(ctx, cp, m, e.Backup.Description)
		})
	case plan.VerifyRestore:
		return e.verifyRestore(a)
	case plan.EndOperations:
		return endOperations(cp)
	case plan.DetachBalancers:
		return detachBalancers(cp)
	case plan.ReplaceMarks:
		return replaceMarks(cp, e.machines(a.OutOfService))
	case plan.RestartWorkers:
		return restartWorkers(cp, e.found.restore.binaries, e.machines(a.Hosts))

	// Deleting a cluster.
	case plan.TakeLastBackup:
		return e.takeLastBackup(a)
	case plan.StopHosts:
		return stopHosts(s, e.machines(a.Hosts), lb.Config)
	case plan.RevokeSyncer:
		return syncerinstall.Revoke(lb.Only(a.Hosts))
	case plan.ReleaseAddress:
		return loadbalancer.ReleaseAddress(lb.Only(a.Hosts))
	case plan.RemoveBlock:
		return loadbalancer.RemoveBlock(lb.Only(a.Hosts))
	case plan.RemoveCheckCertificate:
		return loadbalancer.RemoveFiles(lb.Only(a.Hosts))
	case plan.WipeWorkers:
		return machine.Reset(s, e.machines(a.Hosts))
	case plan.DeleteHostBackups:
		return deleteHostBackups(s, e.machines(a.Hosts))
	case plan.WipeControllers:
		return machine.Reset(s, e.machines(a.Hosts))
	case plan.UninstallK0s:
		return uninstallK0s(s, e.machines(a.Hosts))

	// Scheduling backups.
	case plan.InstallBackupTimer:
		return backup.Schedule(cp, &a.Schedule)
	case plan.TakeScheduledBackup:
		return backup.TakeScheduled(cp, a.Schedule)
	case plan.RemoveBackupTimer:
		return backup.Unschedule(cp)
	}
	return e.rotationStep(action)
}

// configure returns the code that compares a part of the cluster with the cluster file, and corrects it.
func (e *Executor) configure(part plan.Configure) step.Step {
	cp, lb := e.cp, e.lb
	switch part {
	case plan.BalancerPackages:
		return loadbalancer.Install(lb)
	case plan.BalancerFirewall:
		return loadbalancer.AllowHAProxy(lb)
	case plan.SyncerHelper:
		return syncerinstall.InstallHelper(e.found.syncer)
	case plan.ReservedServers:
		return lb.Add(cp.ReservedServers, nil)
	case plan.AllServers:
		return lb.Add(cp.AllServers, cp.ReservedServers)
	case plan.VirtualAddress:
		return loadbalancer.AssignAddress(lb)
	case plan.APIService:
		return repairService(cp)
	case plan.HealthCheckCertificate:
		return loadbalancer.IssueCertificate(lb, cp.Seed.HealthCheckCertificate, cp.ReservedServers)
	case plan.KonnectivityKeepalive:
		return setKeepalive(cp)
	case plan.BackupSchedule:
		return backup.Schedule(cp, nil)
	case plan.Kubeconfig:
		return writeKubeconfig(cp, kubeconfigFile(e.Kubeconfig))
	case plan.KubeconfigRenewal:
		return renewKubeconfigs(cp, e.expiringAdmins())
	case plan.KubeconfigKeys:
		return e.rekeyKubeconfigs()
	case plan.ConfigMap:
		return saveHosts(cp)
	case plan.Syncer:
		return syncerinstall.Install(e.found.syncer)
	case plan.SyncerLabels:
		return syncerinstall.LabelNodes(cp)
	case plan.Manifests:
		return applyManifests(cp, (*kube.Applier).Differs)
	case plan.NewManifests:
		return applyManifests(cp, (*kube.Applier).Lacks)
	case plan.FileEntries:
		return e.Entries.Add()
	}
	panic(fmt.Sprintf("no step for %q", part.Describe().Title))
}

// onEach returns a step that calls a function for the controllers of an action, in parallel.
func (e *Executor) onEach(on plan.On, run func(context.Context, *controlplane.Controller) error) step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		return machine.Each(ctx, e.cp.FindAll(on.Hosts), e.cp.Parallel, run)
	}}
}

// withAPI returns a step that changes objects in the cluster.
func withAPI(cp *controlplane.Scope, change func(context.Context, *kube.Cluster) error) step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		k, err := cp.API(ctx)
		if err != nil {
			return err
		}
		return change(ctx, k)
	}}
}
