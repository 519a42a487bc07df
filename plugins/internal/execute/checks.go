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
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/join"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/preflight"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rotate"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/syncerinstall"
)

// Check implements loop.Cluster.
func (e *Executor) Check(ctx context.Context, stage plan.Stage) error {
	for _, text := range stage.Warnings {
		if !slices.Contains(e.done.warned, text) {
			e.cp.Report.Warn(text)
			e.done.warned = append(e.done.warned, text)
		}
	}
	problems := slices.Concat(stage.Problems, e.runChecks(ctx, stage))
	switch {
	case ctx.Err() != nil: // then the checks have failed, too
		e.locks.lost = context.Cause(ctx)
		return ctx.Err()
	case len(problems) > 0 && e.HasChanged():
		return cli.Refuse("%w", errors.Join(problems...))
	}
	return cli.Preflight(problems)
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

	e.useAll() // these checks also look at the controllers that the stage leaves alone
	if problems := run(take(plan.RolesMatch)); len(problems) > 0 {
		return problems // the other checks would be about the wrong cluster
	}
	problems := run(take(plan.SurvivorCanTakeOver))
	problems = append(problems, machine.Problems(e.use(stage))...)
	// Later checks need the results of these.
	problems = append(problems, run(take(plan.BackupFitsHosts, plan.BalancersWork))...)
	last := take(plan.NothingStaysBehind)
	if problems = append(problems, run(left)...); len(problems)+len(stage.Problems) > 0 {
		return problems
	}
	return run(last)
}

// check returns the problems that a check finds.
func (e *Executor) check(ctx context.Context, c plan.Check, stage plan.Stage) []error {
	cp, lb := e.cp, e.lb
	switch c {
	case plan.HostsCanFormCluster:
		return preflight.Hosts(cp, lb)
	case plan.RoutesAreOpen:
		return preflight.Routes(ctx, cp, lb)
	case plan.BalancersCanBeSetUp:
		return e.checkBalancersCanBeSetUp(ctx, stage)
	case plan.BalancersWork:
		return e.checkBalancersWork(ctx, stage)
	case plan.ControllerCanBeReset, plan.WorkerCanBeReset, plan.TargetIsDown, plan.NodeCanBeDrained,
		plan.BalancersCanDrain, plan.SnapshotCanBeSaved, plan.EntryCanBeRemoved:
		return e.checkRemoval(ctx, c, stage)
	case plan.KubeconfigIsOurs:
		return kubeconfigFile(e.Kubeconfig).check(cp)
	case plan.SyncerIsAvailable:
		var problems []error
		e.found.syncer, problems = syncerinstall.Check(ctx, syncerinstall.OwnRelease(http.DefaultClient), cp, lb, cp.Hosts())
		return problems
	}
	if len(cp.Controllers()) == 0 { // the stage says why
		return nil
	}
	switch c {
	case plan.InstallationsWork:
		var problems []error
		e.found.files, problems = join.FindFiles(ctx, cp)
		return slices.Concat(preflight.Installations(cp), preflight.Roles(cp), problems)
	case plan.WorkersUseOurServers:
		return preflight.WorkerRoles(ctx, cp, cp.Workers())
	case plan.ReleaseIsAvailable:
		var problems []error
		wanted := e.wantedK0s()
		isPinned := wanted.SHA256 != nil && k0s.SameVersion(wanted.Version, cp.Version())
		if install, _ := plan.Find[plan.InstallPackages](plan.Plan{stage}); install.Running && !isPinned {
			e.found.release, problems = machine.RunningRelease(ctx, http.DefaultClient, cp.Hosts(), cp.Donors(), cp.Version())
			return problems
		}
		e.found.release, problems = machine.ChooseRelease(ctx, http.DefaultClient, cp.Hosts(), cp.Donors(), wanted, cp.Version())
		return problems
	case plan.NewAddressIsOurs:
		return loadbalancer.CheckNewAddress(ctx, cp)
	case plan.AddressIsUnneeded:
		a, _ := plan.Find[plan.ReleasePrevious](plan.Plan{stage})
		return machine.Problems(loadbalancer.CheckUnneeded(ctx, cp, a.Addresses))
	case plan.BalancerCanLeave:
		a, _ := plan.Find[plan.TakeOutBalancer](plan.Plan{stage})
		return machine.Problems(lb.Only(a.Hosts).Each(ctx, func(ctx context.Context, h *loadbalancer.HAProxyMachine) error {
			return lb.CheckCanLeave(ctx, cp, h)
		}))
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
		return slices.Concat(preflight.Installations(cp), preflight.Controllers(cp), preflight.Workers(ctx, cp, cp.Workers()))
	case plan.HostsCanLeave:
		return e.checkHostsCanLeave(ctx, stage)
	case plan.BalancerForwards:
		return lb.CheckPorts(ctx, nil, true)
	case plan.SettingsAreValid:
		return e.updater.CheckSettings(ctx, plan.Plan{stage})
	case plan.SecretsStayUsable:
		return e.updater.CheckEncryption(ctx)
	case plan.UpgradeHasSource:
		return e.updater.CheckRelease(plan.Plan{stage})
	case plan.WorkersCanDrain:
		return e.updater.CheckDrains(ctx, plan.Plan{stage})
	case plan.HostsHaveMoved:
		return e.updater.CheckMoves(ctx, plan.Plan{stage})
	case plan.RepairIsValid:
		return e.updater.CheckRepair(ctx, plan.Plan{stage})
	case plan.KeysCanBeReplaced:
		a, _ := plan.Find[plan.CreateKeys](plan.Plan{stage})
		return rotate.Check(ctx, cp, a, e.Authorities)
	case plan.RolesMatch:
		return preflight.Roles(cp)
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
		return checkHostsCanBeReset(e.cp.Hosts())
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
	return e.cp.File.Cluster.K0s
}

func (e *Executor) checkBalancersCanBeSetUp(ctx context.Context, stage plan.Stage) []error {
	cp, lb := e.cp, e.lb
	var unlisted, ports []error
	var checking sync.WaitGroup
	checking.Go(func() { unlisted = preflight.UnlistedBalancers(ctx, cp, lb, e.observer.Connect) })
	checking.Go(func() { ports = lb.CheckPorts(ctx, cp.Hosts(), false) })
	problems := lb.Check(ctx, cp.ControllerAddresses(), e.ifComplete(cp.ReservedServers))
	if stage.Scope.Seed.ID != "" {
		problems = slices.Concat(problems, lb.CheckNotTaken(ctx, cp.State.Identity()), lb.CheckAddress(ctx, cp.Hosts()))
	}
	checking.Wait()
	return slices.Concat(problems, unlisted, ports)
}

func (e *Executor) checkBalancersWork(ctx context.Context, stage plan.Stage) []error {
	cp, lb := e.cp, e.lb
	lb.WarnOfDown()
	problems := lb.CheckConfigured()
	if len(problems) > 0 {
		if causes := lb.Check(ctx, nil, nil); len(causes) > 0 { // such as a wrong configPath, which ha apply can't repair
			problems = causes
		}
	} else if stage.Scope.Members != nil {
		problems = lb.Check(ctx, cp.ControllerAddresses(), e.ifComplete(e.withReplaced(cp.MemberServers, stage)))
	}
	return slices.Concat(lb.Problems(), problems, lb.CheckPorts(ctx, cp.Hosts(), true))
}

// ifComplete returns the function that lists HAProxy's servers, or nil if controllers are unreachable. Without those,
// the list would be wrong.
func (e *Executor) ifComplete(servers loadbalancer.Servers) loadbalancer.Servers {
	if len(e.cp.Problems()) > 0 {
		return nil
	}
	return servers
}

func (e *Executor) checkNodeNames() []error {
	joining := machine.FilterNew(e.cp.Workers())
	for _, m := range e.cp.Controllers() {
		if !e.cp.IsVoter(m) {
			joining = append(joining, m.Machine)
		}
	}
	var problems []error
	for _, m := range joining {
		problems = append(problems, machine.Problems(m.CheckNodeName(e.cp.State.Objects.Nodes))...)
	}
	return problems
}

func (e *Executor) checkNoDataWasMovedAside(ctx context.Context) []error {
	seed := e.cp.Seed
	kept, err := seed.K0s.KeptData(ctx)
	if len(kept) > 0 {
		err = fmt.Errorf("an interrupted restore has moved its etcd data to %s: run `kubectl ha recover --from-backup` "+
			"again", path.Dir(kept[0]))
	}
	return machine.Problems(seed.At(err))
}

// warnOfDrift lists the settings that differ from the cluster file on running hosts.
func (e *Executor) warnOfDrift(ctx context.Context) {
	cp := e.cp
	d, _ := drift.Compare(ctx, cp, e.observer.Installed) // it's only for a warning
	for _, u := range d.Controllers {
		u.IgnoreAddresses(cp)
	}
	d.CompareNodes(e.cp.State.Objects.Nodes)
	d.AddAwaitedRestarts(e.cp.State.Objects.Nodes)
	if changes := d.String(); changes != "" {
		cp.Report.Warn(fmt.Sprintf("this command doesn't change the settings of running hosts: run `%s` for that\n%s",
			e.options.WithClusterFlags("kubectl ha apply"), changes))
	}
}
