package plan

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

// Apply is the goal of ha apply: the cluster matches the cluster file.
type Apply struct {
	Began            time.Time // when the command began
	SkipDrain        bool
	SkipSnapshot     bool
	AllowUnreachable bool     // see EjectOptions
	Release          []string // previous addresses and SANs that clients no longer need; see ipaddr.Canonical

	done Plan // the stages that the command has run
}

// after implements resumable. The state doesn't show whether the command has run the actions of Configure, or has
// continued without a worker.
func (g Apply) after(done Plan) Goal {
	g.done = done
	return g
}

// next repairs first. New controllers join before healthy ones leave, and hosts leave before the update, which would
// only restart them for nothing. But new workers need the new version, and old workers keep their pods until then.
func (g Apply) next(s *health.Snapshot) Stage {
	if err := checkOwnBalancing(s); err != nil {
		return refuse(err)
	}
	if stage, needed := g.repair(s); needed {
		return stage
	}
	if down := balancersDown(s); len(down) > 0 && lacksBalancers(s) {
		return refuse(append(down, errors.New("setting up a load balancer needs all others: bring them back, or remove "+
			"them from the cluster file"))...)
	}
	if problems := controllersAsWorkers(s); len(problems) > 0 {
		return refuse(problems...)
	}
	if problems := missingControllers(s); len(problems) > 0 {
		return refuse(problems...)
	}
	for _, consider := range []func(*health.Snapshot) (Stage, bool){
		g.removeBrokenController,
		g.rebuildMember,
		g.repairKubelets,
		g.unblockWithUpdate,
		g.setUpFirst,
		g.removeController,
		g.removeWorker,
		g.releaseAddresses,
		g.updateOnce,
		g.joinPostponedWorkers,
		g.removeBalancer,
	} {
		if stage, needed := consider(s); needed {
			return g.complete(s, stage, false)
		}
	}
	return g.complete(s, withManifests(s, setUpAll(s), Manifests), true)
}

// complete makes a stage a part of this goal. If nothing else is needed, the stage ends the plan.
func (g Apply) complete(s *health.Snapshot, stage Stage, nothingElse bool) Stage {
	stage.Last = stage.Last && nothingElse
	stage.Diffs, stage.NeedsRest = diffsOf(s), s.Etcd.HasQuorum()
	stage.warnOfUnlistedNodes(s)
	g.warnOfAddresses(&stage, s)
	if stage.Incomplete = nil; stage.Last {
		stage.Incomplete = append(remainingDifferences(s, stage), g.remainingBalancers(s)...)
	}
	return stage
}

// repair returns the first repair that the control plane needs. Most repairs need HAProxy.
func (g Apply) repair(s *health.Snapshot) (Stage, bool) {
	stage, needed := firstRepair(s, renewCertificates, g.renewOwnKubelets, moveControllers, raiseQuota,
		g.restartFailed, g.reviveAPI)
	_, removes := g.removeBrokenController(s)
	_, rebuilds := g.rebuildMember(s)
	_, updates := g.unblockWithUpdate(s)
	if lacksBalancers(s) && (needed || removes || rebuilds || updates || health.NeedsRepair(s) && !canSetUp(s)) {
		return setUpBalancers(s), true
	}
	return stage, needed
}

// missingControllers returns an error for each voter that isn't in the cluster file. Its entry may have been deleted by
// mistake, so that's no reason to remove it.
func missingControllers(s *health.Snapshot) []error {
	if !s.Etcd.HasQuorum() || len(health.Misplaced(s, reachable(s), s.Etcd.Members)) > 0 {
		return nil // a misplaced controller would look like a missing one
	}
	var problems []error
	for _, m := range otherVoters(slices.Concat(reachable(s), unreachable(s)), s.Etcd.Members) {
		role, user := "controller", "root"
		if _, hasNode := (Target{Node: strings.ToLower(m.Name)}).NodeIn(s.Objects.Nodes); hasNode {
			role = "controller+worker"
		}
		if c, _ := s.ControllerOf(m); strings.Contains(c.ID, "@") {
			user, _, _ = strings.Cut(c.ID, "@")
		}
		problems = append(problems, fmt.Errorf("the controller %s isn't in the cluster file: put its entry back in "+
			"spec.hosts. To remove the controller, add `reset: true` to that entry\n"+
			"- {role: %s, ssh: {address: %q, user: %s}}", m.Argument(), role, m.PeerHost(), user))
	}
	return problems
}

// warnOfUnlistedNodes names the Nodes that belong to no host in the cluster file.
func (stage *Stage) warnOfUnlistedNodes(s *health.Snapshot) {
	if names := s.UnlistedNodes(); len(names) > 0 {
		stage.warn("leaving alone the Nodes that aren't in the cluster file: " + health.List(names))
	}
}

// removeBrokenController removes a controller before others join, because it counts toward the quorum. It also
// finishes an interrupted removal.
func (g Apply) removeBrokenController(s *health.Snapshot) (Stage, bool) {
	if !s.Etcd.HasQuorum() {
		return Stage{}, false
	}
	for _, c := range leavingControllers(s) {
		member, isMember := c.Member(s.Etcd.Members)
		mark, _ := s.MemberMark(c)
		if !isMember || !s.Etcd.Healthy(member) || !isReady(c, s.Etcd.Members) || mark != "" {
			return g.remove(s, c), true
		}
	}
	return Stage{}, false
}

func (g Apply) removeController(s *health.Snapshot) (Stage, bool) {
	leaving := inUpdateOrder(s, leavingControllers(s))
	if len(leaving) == 0 {
		return Stage{}, false
	}
	return g.remove(s, leaving[0]), true
}

func leavingControllers(s *health.Snapshot) []controller {
	return filter(s.Controllers, func(c controller) bool { return c.Leaving })
}

func (g Apply) remove(s *health.Snapshot, c controller) Stage {
	target, err := FindTarget(s, c.ID, netip.Addr{}, "")
	if err != nil {
		return refuse(err)
	}
	eject := g.eject(target)
	eject.AllowUnhealthy = !slices.ContainsFunc(etcd.Down(s.Etcd, target.Member.ID), func(m etcd.Member) bool {
		return !runsAny(leavingControllers(s), m)
	})
	return eject.next(s)
}

// eject allows a single controller, because the cluster file says which ones remain.
func (g Apply) eject(target Target) Eject {
	return Eject{Target: target, EjectOptions: EjectOptions{
		AllowSingle: true, AllowUnreachable: g.AllowUnreachable, KeepEntry: true, SkipDrain: g.SkipDrain,
		SkipSnapshot: g.SkipSnapshot,
	}}
}

// rebuildMember takes the etcd member from a controller whose data is damaged or missing. The setup then joins it again.
// If the command is interrupted in between, the data is missing, or the join is unfinished.
func (g Apply) rebuildMember(s *health.Snapshot) (Stage, bool) {
	candidates := filter(reachable(s), func(c controller) bool { return c.MemberID == 0 && s.CanRebuild(c) })
	if _, repeats := Find[DropMember](g.done); repeats || len(candidates) == 0 {
		return Stage{}, false
	}
	c := candidates[0] // all others are healthy
	if !withFinding(s, health.EtcdDamaged, health.DataLost)(c) {
		return Stage{}, false
	}
	stage, _ := memberStage(s)
	member, _ := etcd.ByAddress(s.Etcd.Members, c.Address)
	stage.add(DropMember{On: one(c), Member: member})
	return stage, true
}

// removeWorker waits for the new workers, so that the pods have a place to go.
func (g Apply) removeWorker(s *health.Snapshot) (Stage, bool) {
	i := slices.IndexFunc(s.Workers, func(w worker) bool { return w.Leaving })
	if i < 0 || len(newWorkers(s)) > 0 {
		return Stage{}, false
	}
	w := s.Workers[i]
	target := Target{Argument: w.ID, Name: w.Name, Worker: true, HostID: w.ID, Listed: true, Node: w.Node}
	return g.eject(target).next(s), true
}

// newWorkers returns the reachable workers that have yet to join.
func newWorkers(s *health.Snapshot) []worker {
	return filter(s.Workers, func(w worker) bool {
		return w.SSH == nil && isNewWorker(w) && !w.Leaving && !s.WorkerOutOfService(w)
	})
}

// unblockWithUpdate updates first if the other stages need that. A wrong setting or an interrupted update can have
// broken a controller. And no controller can stop while k0s's next leader would deploy other workloads.
func (g Apply) unblockWithUpdate(s *health.Snapshot) (Stage, bool) {
	isBroken := func(c controller) bool {
		node, hasNode := s.NodeOf(c.Host)
		return c.Unfinished.Update && (!isReady(c, s.Etcd.Members) || c.Config != nil) ||
			differs(c.Drift) && hasNode && !node.Ready && !node.NoNetwork
	}
	if len(g.done) > 0 && g.done[len(g.done)-1].updates() || !hasDrift(s) ||
		!slices.ContainsFunc(reachable(s), isBroken) && len(health.LeaderChange(s)) == 0 {
		return Stage{}, false
	}
	stage := g.update(s)
	return stage, !g.hasSetUp() && (len(stage.Problems) == 0 || !canSetUp(s))
}

// setUpFirst adds the new controllers, and repairs the load balancers, because the later stages need them.
func (g Apply) setUpFirst(s *health.Snapshot) (Stage, bool) {
	// Without the API, the state lacks the ClusterConfig object and the Nodes.
	hasLaterStage := hasDrift(s) || s.Objects.Unknown != nil && slices.ContainsFunc(reachable(s), hasData) ||
		slices.ContainsFunc(s.Hosts(), func(h health.Host) bool { return h.Leaving })
	if g.hasSetUp() || !hasLaterStage {
		return Stage{}, false
	}
	if len(balancersDown(s)) > 0 && !slices.ContainsFunc(reachable(s), isNotReady(s)) { // the later stages do without it
		return Stage{}, false
	}
	return setUpAll(s), true
}

// updateOnce doesn't repeat an update that has continued without some workers.
func (g Apply) updateOnce(s *health.Snapshot) (Stage, bool) {
	if !hasDrift(s) || slices.ContainsFunc(g.sinceSetUp(), Stage.updates) {
		return Stage{}, false
	}
	stage := g.update(s)
	return stage, len(stage.Actions)+len(stage.Problems) > 0
}

// joinPostponedWorkers is only a stage of its own if a removal waits for it.
func (g Apply) joinPostponedWorkers(s *health.Snapshot) (Stage, bool) {
	waits := slices.ContainsFunc(s.Workers, func(w worker) bool { return w.Leaving })
	if _, tried := Find[JoinWorkers](g.done[max(0, len(g.done)-1):]); !waits || tried {
		return Stage{}, false
	}
	return setUpAll(s), true
}

// setUpAll is like Init. While the controllers have yet to be updated, new ones get the running version and settings, and
// new workers wait.
func setUpAll(s *health.Snapshot) Stage {
	if problems := obstacles(s, "init"); len(problems) > 0 {
		return refuse(problems...)
	}
	upgrading := slices.ContainsFunc(reachable(s), func(c controller) bool { return upgrades(c.Drift) })
	// Like ha join, it can do without a load balancer that no longer serves clients.
	if len(balancersDown(s)) > 0 && s.Etcd.HasQuorum() && !upgrading && len(previousAddresses(s, reachable(s))) == 0 {
		return grow(s, func(controller) bool { return true })
	}
	var postponed []worker
	if upgrading || ChangesWorkerConfig(s) {
		postponed = newWorkers(s)
	}
	stage := setUp(allowNewAddress(s), on(nil, postponed...).Hosts)
	stage.require(KubeconfigIsOurs)
	if i := slices.Index(stage.Actions, Action(SyncerHelper)); i >= 0 && s.Drift.UnusedSyncer {
		stage.Actions[i] = RemoveSyncer{} // it would undo changes to HAProxy, because its helper isn't updated
	}
	for i, a := range stage.Actions {
		if install, installs := a.(InstallPackages); installs {
			install.Running = upgrading
			stage.Actions[i] = install
		}
	}
	return stage
}

func canSetUp(s *health.Snapshot) bool {
	stage := setUpAll(s)
	return len(stage.Problems) == 0 && stage.Last
}

func isNotReady(s *health.Snapshot) func(controller) bool {
	return func(c controller) bool { return !isReady(c, s.Etcd.Members) }
}

func balancersDown(s *health.Snapshot) []error {
	return append(balancersOutOfService(s), balancerProblems(s)...)
}

// hasSetUp reports whether the command has run all actions of setUp.
func (g Apply) hasSetUp() bool { return slices.ContainsFunc(g.done, Stage.setsUp) }

// sinceSetUp returns the stages after the first one that has set up the cluster. If there's none, it returns all.
func (g Apply) sinceSetUp() Plan { return g.done[slices.IndexFunc(g.done, Stage.setsUp)+1:] }

func (stage Stage) setsUp() bool { return slices.Contains(stage.Actions, Action(AwaitWorkers{})) }

func (stage Stage) updates() bool { return slices.Contains(stage.Checks, SettingsAreValid) }

// hasDrift reports whether a setting differs from the cluster file, or may differ.
func hasDrift(s *health.Snapshot) bool {
	return objectDiffers(s) || s.Drift.Unknown != nil || slices.ContainsFunc(s.Hosts(), func(h health.Host) bool {
		return outdated(s, h) || h.Drift.Unknown != nil
	})
}

// outdated reports whether a host, its Node or its kubelet has other settings than the cluster file.
func outdated(s *health.Snapshot, h health.Host) bool {
	return differs(h.Drift) || len(h.Drift.NodeChanges) > 0 || awaitsRestart(s, h)
}

// remainingDifferences returns why the cluster doesn't match the cluster file after the last stage.
func remainingDifferences(s *health.Snapshot, last Stage) []error {
	var reasons []error
	if s.Objects.Unknown != nil && s.Etcd.HasQuorum() {
		reasons = append(reasons, s.Objects.CheckUpgrade())
	}
	for _, err := range balancersDown(s) {
		reasons = append(reasons, LeftOut(err))
	}
	remains := func(subject string, changes []string) {
		if len(changes) > 0 {
			reasons = append(reasons, leftOutError(fmt.Sprintf("%s still differs from the cluster file, so a hook or "+
				"another program may undo this: %s", subject, changes[0])))
		}
	}
	remains(clusterConfig().Name, s.Drift.Changes)
	for _, c := range s.Controllers {
		remains(c.ID, slices.Concat(c.Drift.Changes, c.Drift.NodeChanges))
	}
	for _, w := range s.Workers {
		_, hasNode := s.NodeOf(w.Host)
		reason, isOutdated := "", outdated(s, w.Host)
		switch badClaim := checkClaim(s, w); {
		case w.Leaving:
			reason = w.ID + " stays in the cluster until the new workers have joined"
		case w.SSH != nil:
			reason = w.SSH.Text
		case badClaim != nil:
			reason = ReasonOf(badClaim)
		case w.Drift.BadVersion != nil:
			reason = w.Drift.BadVersion.Text
		case s.WorkerOutOfService(w) && (isOutdated || w.Bypasses):
			reason = fmt.Sprintf("%s is out of service: run `%s`", w.ID,
				s.Selection.Suggest("kubectl ha maintenance end "+w.Name))
		case isOutdated:
			reason = w.ID + " still has other settings than the cluster file"
		case isNewWorker(w) && HostOf(w.Host).In(last.Scope.Ignored):
			reason = w.ID + " hasn't joined"
		case !hasNode && !needsStart(w) && len(s.Objects.EtcdMembers) > 0: // otherwise, the objects are unknown
			reason = fmt.Sprintf("%s has no Node: see `%s`", w.ID, s.Selection.Suggest("kubectl ha status"))
		default:
			continue
		}
		reasons = append(reasons, leftOutError(reason))
	}
	return reasons
}
