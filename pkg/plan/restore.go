package plan

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Restore is the goal of ha recover --from-backup: the cluster in the file serves the data of a backup.
type Restore struct {
	Backup     Backup
	Began      time.Time // when the command began
	PoweredOff []string  // etcd members that aren't in the file, and that the user has confirmed to be off
}

// Backup is what the planner knows about a backup.
type Backup struct {
	CA       string // fingerprint of its cluster's CA
	Keys     k0s.Keys
	Snapshot []byte // checksum of its etcd snapshot
	Origin   string // lines that say whose backup it is
	// NewAddress is set if the cluster file gives the control plane another address than the backup's cluster had.
	NewAddress bool
}

// Identity returns the identity of the restored cluster.
func (b Backup) Identity(s *health.Snapshot) health.Identity {
	return s.Identity().OfBackup(append([]string{b.CA}, b.Keys.CAs...)...)
}

// hasOtherKeys reports whether the restored cluster would sign with another CA, or accept one that's retired.
func (b Backup) hasOtherKeys(s *health.Snapshot) bool {
	return !s.SignsWith(b.CA) || b.Keys.Overlaps() && !s.Accepts(b.Keys.Rotation.Other(b.CA).CA)
}

// keys returns the record for the restored cluster. It keeps the CAs that the cluster has had since, because its other hosts
// still have one of them.
func (b Backup) keys(s *health.Snapshot) k0s.Keys {
	cas := b.Identity(s).CAs
	if len(cas) == 1 {
		return k0s.Keys{}
	}
	return k0s.Keys{Rotation: b.Keys.Rotation}.With(cas...)
}

// next has three stages: one controller gets the data, then it serves the data, and then the rest is the same as for
// Init. The checkpoint in the restored data says which stage comes next.
func (g Restore) next(s *health.Snapshot) Stage {
	if problems := append(checkAllRespond(s), balancerProblems(s)...); len(problems) > 0 {
		return refuse(problems...)
	}
	if foreign := foreignHosts(s, g.Backup.Identity(s)); len(foreign) > 0 {
		// Usually, it's the wrong backup. The advice of other checks would be for the wrong cluster.
		return refuse(fmt.Errorf("these hosts don't belong to the backup's cluster: %s\n%sUse another backup, or other "+
			"hosts in the cluster file", health.List(foreign), g.Backup.Origin))
	}
	switch seed, restored := g.restoredOn(s); {
	case !restored:
		return g.replaceData(s)
	case seed.Unfinished.Checkpoint.Restoring:
		return g.serveData(s, seed)
	default:
		return g.setUpOthers(s, seed)
	}
}

// checkAllRespond returns an error for each unreachable controller, because a restore replaces the data on all of them.
func checkAllRespond(s *health.Snapshot) []error {
	var problems []error
	for _, c := range unreachable(s) {
		err := c.SSH.Err()
		if isLost(c) {
			err = fmt.Errorf("%w: power it on. If it's lost for good, make sure that it stays off, and delete its entry "+
				"from the cluster file", err)
		}
		problems = append(problems, err)
	}
	return problems
}

// replaceData gives the seed the backup's data. Everything that takes long or may fail comes before k0s stops. No
// controller has its previous data once the seed has the backup's.
func (g Restore) replaceData(s *health.Snapshot) Stage {
	controllers := reachable(s)
	seed, replaced := chooseSeed(s, controllers), filter(controllers, hasData)
	if staying := filter(controllers, func(c controller) bool { return !c.Leaving }); !seed.HasJoined() && len(staying) > 0 {
		seed = chooseSeed(s, staying) // no command would finish the join of a host with `reset: true`
	}
	stage := restoreStage(seed)
	checkpoint := k0s.Checkpoint{Cluster: g.Backup.CA, Began: g.Began, Restoring: true}
	checkpoint.OutOfService = stage.findOutOfService(s)
	if s.Objects.Unknown != nil { // a stopped k0s is the only sign. This stage still checks whose worker it is.
		for _, w := range filter(restartedWorkers(s, checkpoint.OutOfService), isStopped) {
			checkpoint.OutOfService = append(checkpoint.OutOfService, w.Target)
		}
	}
	stage.warnOfWorkloads(s)
	stage.refuse(checkUnknownData(controllers)...)
	if len(replaced) > 0 {
		if problems := s.Identity().CheckControllers(health.Unproven, controllers...); len(problems) > 0 {
			return refuse(problems...)
		}
		stage.refuse(g.checkUnlistedMembers(s)...)
		stage.Checks = append(stage.Checks, HostsCanRejoin, WorkersUseOurServers)
	}
	if len(replaced) > 0 && g.Backup.hasOtherKeys(s) {
		stage.warn("the backup has other keys than the cluster has now, and the restore brings them back. Anyone who has " +
			"those keys gets access again, and present kubeconfigs may stop working. To replace the keys afterwards, run `" +
			s.Selection.Suggest("kubectl ha rotate start") + "`")
	}
	stage.Checks = append(stage.Checks, SeedHasRoom)

	fresh := on(filter([]controller{seed}, isNew))
	stop := StopControllers{
		On:          on(filter(controllers, func(c controller) bool { return hasCA(c) && c.Installed() })),
		Checkpoints: Checkpoints{},
		Rollback:    on(filter(replaced, controller.Starts)).Hosts,
	}
	for _, h := range stop.Hosts {
		stop.Checkpoints[h.ID] = checkpoint
	}
	checkpoint.Backup = g.Backup.Snapshot
	stage.add(
		PrepareHosts{On: fresh},
		RunHooks{On: fresh, When: "before"},
		InstallK0s{On: fresh},
		StageVersion{On: on(filter(controllers, hasCA), restartedWorkers(s, checkpoint.OutOfService)...)},
		UnpackBackup{On: one(seed), Began: g.Began, Keys: g.Backup.keys(s)},
		backUpPresent(s),
		stop,
		MoveDataAside{On: on(controllers), WithData: on(replaced).Hosts},
		ChangeVersion{On: on(filter(controllers, hasCA))},
		RestoreData{On: one(seed), Checkpoint: checkpoint, Keys: g.Backup.keys(s)},
	)
	return stage
}

// serveData starts the seed, and corrects the objects that must not go back with the backup. The service comes after
// the data, because k0s would otherwise create an empty cluster if the host reboots.
func (g Restore) serveData(s *health.Snapshot, seed controller) Stage {
	controllers := reachable(s)
	stage := restoreStage(seed)
	stage.Checks = append(stage.Checks, WorkersUseOurServers) // OriginalIsGone can't tell once the seed runs
	workers := on(nil, restartedWorkers(s, stage.findOutOfService(s))...)
	outOfService := filter(s.Workers, func(w worker) bool { // one may have been stopped since the first stage
		return HostOf(w.Host).In(stage.Scope.Ignored) || isStopped(w)
	})
	checkpoint := *seed.Unfinished.Checkpoint
	checkpoint.Restoring, checkpoint.Restored, checkpoint.Unchanged = false, g.Began, false

	stage.add(RestoreFiles{On: on(controllers)}, renewKubelets(s, on(filter(controllers, func(c controller) bool {
		return c.KubeletCA != "" && (c.KubeletCA != seed.CA || c.OtherIssuer)
	}))))
	stage.addIf(!seed.Starts(), InstallService{one(seed)})
	stage.addIf(!seed.Running, StartControllers{one(seed)})
	stage.add(AwaitAPI{}, VerifyRestore{Began: checkpoint.Began}, EndOperations{})
	stage.addIf(g.Backup.NewAddress, DetachBalancers{})
	stage.add(
		DeleteStaleObjects{Returning: on(filter(controllers, hasCA)).Hosts},
		ReplaceMarks{OutOfService: on(nil, outOfService...).Hosts},
		StageVersion{On: workers}, // unless the first stage has done that
		RestartWorkers{On: workers},
		WriteCheckpoint{On: one(seed), Checkpoint: checkpoint},
	)
	return stage
}

// setUpOthers is like Init, but leaves out the workers that have no Node in the backup and don't run. It would take an
// unreachable one for a new host, and start one that's out of service.
func (g Restore) setUpOthers(s *health.Snapshot, seed controller) Stage {
	var left Stage
	for _, w := range s.Workers {
		wasOut := slices.Contains(seed.Unfinished.Checkpoint.OutOfService, w.Target)
		switch _, hasNode := s.NodeOf(w.Host); {
		case s.Objects.Unknown != nil && wasOut: // its mark is unreadable
			left.Scope.Ignored = append(left.Scope.Ignored, HostOf(w.Host))
		case hasNode || s.Objects.Unknown != nil:
		case isStopped(w) || wasOut:
			left.Scope.Ignored = append(left.Scope.Ignored, HostOf(w.Host))
			left.warn(fmt.Sprintf("%s is out of service, but the backup has no Node to mark: `%s` would start k0s there",
				w.ID, s.Selection.Suggest("kubectl ha apply")))
		case w.SSH != nil:
			left.leaveOut(w, fmt.Errorf("%w: fix that, restart k0s there, and run `%s`", w.SSH.Err(),
				s.Selection.Suggest("kubectl ha apply")))
		}
	}
	stage := setUp(s, left.Scope.Ignored)
	if i := slices.Index(stage.Actions, Action(VerifyCluster{})); i >= 0 { // the backup lacks the Nodes of newer controllers
		stage.Actions = slices.Insert(stage.Actions, i+1, Action(SyncerLabels))
	}
	stage.Checks = append(stage.Checks, BackupFitsHosts)
	stage.Warnings = append(stage.Warnings, left.Warnings...)
	stage.Incomplete = append(stage.Incomplete, left.Incomplete...)
	return stage
}

// restoreStage returns what the first two stages have in common.
func restoreStage(seed controller) Stage {
	return Stage{
		Scope:  Scope{Seed: HostOf(seed.Host), WithoutAPI: true},
		Checks: []Check{HostsCanFormCluster, RolesMatch, BackupFitsHosts, OriginalIsGone, BalancersAcceptHosts},
	}
}

// resumeWithin is how long a rerun continues a restore that only has its last stage left. Later, the cluster is
// probably in use, and the user expects the backup's data. The backup of an interrupted reset counts just as long.
const resumeWithin = time.Hour

// restoredOn returns the controller on which an unfinished restore of this backup has put the data.
func (g Restore) restoredOn(s *health.Snapshot) (seed controller, found bool) {
	withData, restored := filter(reachable(s), hasData), g.Backup.Identity(s)
	i := slices.IndexFunc(withData, func(c controller) bool {
		checkpoint := c.Unfinished.Checkpoint
		return checkpoint != nil && restored.HasCA(c.CA) && bytes.Equal(checkpoint.Backup, g.Backup.Snapshot) &&
			(checkpoint.Restoring || g.Began.Sub(checkpoint.Restored).Abs() < resumeWithin)
	})
	// The others can only have joined a controller that runs. If someone has started k0s on them instead, each has
	// created an empty etcd cluster.
	split := i >= 0 && len(withData) > 1 && !withData[i].Starts() || s.Etcd.Split() ||
		slices.ContainsFunc(withData, func(c controller) bool { return c.HasOtherHistory(s.Etcd) && !c.Token })
	// A host that was reset after it joined can't join again, and etcd may need it for the quorum.
	wasReset := func(c controller) bool { return !c.Starts() && c.LostData(s.Etcd) }
	if i < 0 || split || slices.ContainsFunc(reachable(s), wasReset) || hasMoved(withData[i]) {
		return controller{}, false
	}
	return withData[i], true
}

// hasMoved reports whether a controller's etcd can't start, because the host has a new address.
func hasMoved(c controller) bool { return c.Stored != nil && movedFrom(c, *c.Stored).IsValid() }

// findOutOfService returns the SSH addresses of the workers that are marked as out of service, and makes the stage leave
// them alone. It refuses if a controller or load balancer is out of service, because the restore would start it.
func (stage *Stage) findOutOfService(s *health.Snapshot) (addresses []string) {
	isOut := s.WorkerOutOfService
	interrupted := filter(reachable(s), func(c controller) bool { return c.Unfinished.Checkpoint.NeedsBackup() })
	if len(interrupted) > 0 { // the marks in the cluster may be the backup's
		saved := interrupted[0].Unfinished.Checkpoint.OutOfService
		isOut = func(w worker) bool { return slices.Contains(saved, w.Target) }
	} else {
		stage.refuse(append(health.InMaintenance(s).Errors(), balancersOutOfService(s)...)...)
	}
	for _, w := range filter(s.Workers, isOut) {
		addresses, stage.Scope.Ignored = append(addresses, w.Target), append(stage.Scope.Ignored, HostOf(w.Host))
	}
	return addresses
}

// restartedWorkers returns the workers that may need the backup's k0s version, or a restart. outOfService has the SSH
// addresses of those to leave alone.
func restartedWorkers(s *health.Snapshot, outOfService []string) []worker {
	return filter(s.Workers, func(w worker) bool { return w.CA != "" && !slices.Contains(outOfService, w.Target) })
}

// isStopped reports whether k0s is known not to run on a worker that has joined.
func isStopped(w worker) bool { return w.Joined() && !w.Starts() }

// backUpPresent saves the present data, unless no controller can take a backup.
func backUpPresent(s *health.Snapshot) (a BackUpPresent) {
	if source, err := BackupSource(s); err == nil && len(health.UnfinishedRestore(s)) == 0 {
		a.Hosts = []Host{source}
	}
	return a
}

// foreignHosts returns the IDs of the controllers and workers that belong to another cluster.
func foreignHosts(s *health.Snapshot, id health.Identity) []string {
	var ids []string
	for _, h := range on(
		filter(reachable(s), func(c controller) bool { return id.Controller(c).Ownership == health.Foreign }),
		filter(s.Workers, func(w worker) bool { return id.Worker(w).Ownership == health.Foreign })...,
	).Hosts {
		ids = append(ids, h.ID)
	}
	return ids
}

// checkUnknownData returns an error for each controller on which k0s has run for an unknown cluster.
func checkUnknownData(controllers []controller) []error {
	var problems []error
	for _, c := range filter(controllers, func(c controller) bool { return !hasCA(c) && (c.EtcdData || c.Starts()) }) {
		problems = append(problems, fmt.Errorf("%s: k0s has run there, but not as a controller of the backup's cluster "+
			"with its data in dataDir: correct the cluster file. If the host was only joining, run `k0s stop` there", c.ID))
	}
	return problems
}

// checkUnlistedMembers returns an error for each etcd member that the restore couldn't stop, unless the user has
// confirmed that it's powered off. Such a member would keep the present data.
func (g Restore) checkUnlistedMembers(s *health.Snapshot) []error {
	var problems []error
	for _, member := range otherVoters(reachable(s), presentMembers(s)) {
		if _, responds := s.Etcd.Views[member.ID]; responds {
			problems = append(problems, fmt.Errorf("the etcd member %s runs, but isn't in the cluster file: add it", member))
		} else if !slices.Contains(g.PoweredOff, member.Argument()) {
			problems = append(problems, fmt.Errorf("the etcd member %s isn't in the cluster file, so it would keep the "+
				"present data: add it. If it's powered off for good, rerun with --powered-off=%s", member,
				shell.Word(member.Argument())))
		}
	}
	return problems
}

// presentMembers returns the members of all etcd clusters that the controllers belong to. If none responds, the list
// comes from the most recent files of a stopped one.
func presentMembers(s *health.Snapshot) []etcd.Member {
	var views []etcd.View
	var latest etcd.View
	for _, c := range s.Controllers {
		switch views = append(views, s.Etcd.Views[c.MemberID]); {
		case c.Stored == nil:
		case c.HasOtherHistory(s.Etcd):
			views = append(views, *c.Stored)
		case c.Stored.Status.Index >= latest.Status.Index:
			latest = *c.Stored
		}
	}
	if len(s.Etcd.Members) == 0 {
		return latest.Members
	}
	return etcd.MembersIn(views...)
}
