package execute

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"sync"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/syncerinstall"
)

// Check implements loop.Cluster.
func (e *Executor) Check(ctx context.Context, stage plan.Stage) error {
	for _, text := range stage.Warnings {
		e.op.Settings.Report.Warn(text)
	}
	problems := slices.Concat(stage.Problems, e.runChecks(ctx, stage))
	switch {
	case ctx.Err() != nil: // then the checks have failed, too
		e.locks.lost = context.Cause(ctx)
		return ctx.Err()
	case len(problems) > 0 && e.HasChanged():
		return cli.Refuse("%w", errors.Join(problems...))
	case e.locks.hosts: // no other command runs
		return cli.Preflight(problems)
	}
	return e.op.Preflight(ctx, problems)
}

// runChecks runs the checks of a stage. Most of them run at the same time, because the hosts may be far away.
func (e *Executor) runChecks(ctx context.Context, stage plan.Stage) []error {
	left := slices.Clone(stage.Checks)
	take := func(checks ...plan.Check) []plan.Check {
		taken := machine.Filter(left, func(c plan.Check) bool { return slices.Contains(checks, c) })
		left = machine.Filter(left, func(c plan.Check) bool { return !slices.Contains(checks, c) })
		return taken
	}
	run := func(checks []plan.Check) []error {
		problems := make([][]error, len(checks))
		var checking sync.WaitGroup
		for i, c := range checks {
			checking.Go(func() { problems[i] = e.check(ctx, c, stage) })
		}
		checking.Wait()
		return slices.Concat(problems...)
	}

	e.includeAll() // these checks also look at the controllers that the stage leaves alone
	if problems := run(take(plan.RolesMatch)); len(problems) > 0 {
		return problems // the other checks would be about the wrong cluster
	}
	problems := run(take(plan.SurvivorCanTakeOver))
	problems = append(problems, machine.Problems(e.use(stage.Scope))...)
	problems = append(problems, run(take(plan.BackupFitsHosts, plan.BalancersWork))...) // the others need their results
	last := take(plan.SettingsMatch, plan.NothingStaysBehind)
	if problems = append(problems, run(left)...); len(problems)+len(stage.Problems) > 0 {
		return problems
	}
	return run(last)
}

// check returns the problems that a check finds.
func (e *Executor) check(ctx context.Context, c plan.Check, stage plan.Stage) []error {
	op := e.op
	cp, lb := op.ControlPlane, op.LoadBalancer
	switch c {
	case plan.HostsCanFormCluster:
		return op.CheckHosts()
	case plan.RoutesAreOpen:
		return op.CheckRoutes(ctx)
	case plan.BalancersCanBeSetUp:
		return e.checkBalancersCanBeSetUp(ctx, stage)
	case plan.BalancersWork:
		return e.checkBalancersWork(ctx, stage)
	case plan.ControllerCanBeReset, plan.WorkerCanBeReset, plan.TargetIsDown, plan.NodeCanBeDrained,
		plan.BalancersCanDrain, plan.SnapshotCanBeSaved, plan.EntryCanBeRemoved:
		return e.checkRemoval(ctx, c, stage)
	case plan.KubeconfigIsOurs:
		return e.Kubeconfig.check(cp)
	case plan.SyncerIsAvailable:
		var problems []error
		e.found.syncer, problems = syncerinstall.Check(ctx, syncerinstall.OwnRelease(http.DefaultClient), cp, lb, op.Hosts())
		return problems
	}
	if len(cp.Controllers()) == 0 { // the stage says why
		return nil
	}
	switch c {
	case plan.InstallationsWork:
		return slices.Concat(cp.CheckInstallations(), cp.CheckRoles(), cp.CheckFiles(ctx))
	case plan.WorkersUseOurServers:
		return operation.ProbeWorkers(ctx, cp, e.state.Identity(), op.Workers)
	case plan.ReleaseIsAvailable:
		var problems []error
		e.found.release, problems = machine.ChooseRelease(ctx, http.DefaultClient, op.Hosts(), e.wantedK0s(), cp.Version())
		return problems
	case plan.NodeNamesAreFree:
		return e.checkNodeNames()
	case plan.NoDataWasMovedAside:
		return e.checkNoDataWasMovedAside(ctx)
	case plan.SettingsMatch:
		e.warnOfDrift(ctx)
		return nil
	case plan.BalancersAreConfigured:
		return e.checkBalancersAreConfigured(ctx)
	case plan.HostsRunOurK0s:
		return append(cp.CheckK0s(), operation.CheckWorkers(ctx, cp, op.Workers)...)
	case plan.HostsCanLeave:
		return e.checkHostsCanLeave(ctx, stage)
	case plan.BalancerForwards:
		return lb.CheckPorts(ctx, nil, true)
	case plan.SettingsAreValid:
		return e.found.update.CheckSettings(ctx, plan.Plan{stage})
	case plan.SecretsStayUsable:
		return e.found.update.CheckEncryption(ctx)
	case plan.UpgradeHasSource:
		return e.found.update.CheckRelease(plan.Plan{stage})
	case plan.WorkersCanDrain:
		return e.found.update.CheckDrains(ctx, plan.Plan{stage})
	case plan.HostsHaveMoved:
		return e.found.update.CheckMoves(ctx, plan.Plan{stage})
	case plan.RepairIsValid:
		return e.found.update.CheckRepair(ctx, plan.Plan{stage})
	case plan.RolesMatch:
		return cp.CheckRoles()
	case plan.SurvivorCanTakeOver:
		return e.checkSurvivor(ctx, cp.Find(stage.Scope.Seed.ID))
	case plan.BackupFitsHosts:
		return e.checkBackupFits(ctx)
	case plan.SeedHasRoom:
		return machine.Problems(cp.Seed.At(cp.Seed.K0s.CheckRestore(ctx, e.Backup.Backup)))
	case plan.OriginalIsGone:
		return e.checkOriginalIsGone(ctx)
	case plan.BalancersAcceptHosts:
		return e.checkBalancersAcceptHosts(ctx)
	case plan.HostsCanRejoin:
		return e.checkHostsCanRejoin(ctx)
	case plan.HostsCanBeReset:
		return checkHostsCanBeReset(op.Hosts())
	case plan.BalancerFilesAreOurs:
		return lb.CheckOtherFiles(ctx)
	case plan.ClusterHasItsName:
		return checkClusterName(readConfigMap(ctx, cp), cp)
	case plan.NothingStaysBehind:
		e.warnOfRemains(ctx)
		return nil
	}
	panic(fmt.Sprintf("no code for the check %q", c))
}

// wantedK0s returns the k0s in the cluster file. In a restore, it has the version of the restored cluster.
func (e *Executor) wantedK0s() config.K0s {
	if b := e.found.restore.binaries; b != nil {
		return b.wanted
	}
	return e.op.ControlPlane.File.Cluster.K0s
}

func (e *Executor) checkBalancersCanBeSetUp(ctx context.Context, stage plan.Stage) []error {
	op := e.op
	cp, lb := op.ControlPlane, op.LoadBalancer
	var unlisted, ports []error
	var checking sync.WaitGroup
	checking.Go(func() { unlisted = op.CheckUnlistedBalancers(ctx) })
	checking.Go(func() { ports = lb.CheckPorts(ctx, op.Hosts(), false) })
	problems := lb.Check(ctx, cp.Addresses(), op.IfComplete(cp.ReservedServers))
	if stage.Scope.Seed.ID != "" {
		problems = slices.Concat(problems, lb.CheckNotTaken(ctx, e.state.Identity()), lb.CheckAddress(ctx, op.Hosts()))
	}
	checking.Wait()
	return slices.Concat(problems, unlisted, ports)
}

func (e *Executor) checkBalancersWork(ctx context.Context, stage plan.Stage) []error {
	op := e.op
	cp, lb := op.ControlPlane, op.LoadBalancer
	lb.TolerateFailed(ctx)
	problems := lb.CheckConfigured()
	if len(problems) == 0 && stage.Scope.Members != nil {
		problems = lb.Check(ctx, cp.Addresses(), op.IfComplete(e.withReplaced(cp.MemberServers, stage)))
	}
	return slices.Concat(lb.Problems(), problems, lb.CheckPorts(ctx, op.Hosts(), true))
}

func (e *Executor) checkNodeNames() []error {
	joining := machine.FilterNew(e.op.Workers)
	for _, m := range e.op.ControlPlane.Controllers() {
		if !m.Voter {
			joining = append(joining, m.Machine)
		}
	}
	var problems []error
	for _, m := range joining {
		problems = append(problems, machine.Problems(m.CheckNodeName(e.state.Objects.Nodes))...)
	}
	return problems
}

func (e *Executor) checkNoDataWasMovedAside(ctx context.Context) []error {
	seed := e.op.ControlPlane.Seed
	kept, err := seed.K0s.KeptData(ctx)
	if len(kept) > 0 {
		err = fmt.Errorf("an interrupted restore has moved its etcd data to %s: run `kubectl ha-recover --from-backup` "+
			"again", path.Dir(kept[0]))
	}
	return machine.Problems(seed.At(err))
}

// warnOfDrift lists the settings that differ from the cluster file on running hosts.
func (e *Executor) warnOfDrift(ctx context.Context) {
	cp := e.op.ControlPlane
	d, _ := drift.Compare(ctx, cp, e.op.Workers, cp.Parallel) // it's only for a warning
	for _, u := range d.Controllers {
		own, _ := cp.WithAddresses(u.Controller.Config, u.Controller)
		u.Ignore(own.Changes(u.Controller.Config, nil))
	}
	d.CompareNodes(e.state.Objects.Nodes)
	if changes := d.String(); changes != "" {
		cp.Report.Warn(fmt.Sprintf("this command doesn't change the settings of running hosts: run `%s` for that\n%s",
			e.op.Options.WithClusterFlags("kubectl ha-update"), changes))
	}
}
