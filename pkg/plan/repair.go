package plan

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// This file has the stages that come before an update, because the update needs an API that accepts changes. A repair
// only takes the settings from the cluster file that it can't do without.

// Checks of repairs.
const (
	HostsHaveMoved Check = "the moved hosts aren't copies, and etcd and the load balancers can use their new addresses"
	RepairIsValid  Check = "the failed controllers can get the settings in the cluster file"
)

// firstRepair returns the first of the repairs that the control plane needs.
func firstRepair(s *health.Snapshot, repairs ...func(*health.Snapshot, *Stage)) (stage Stage, needed bool) {
	controllers := reachable(s)
	if len(controllers) == 0 || slices.ContainsFunc(controllers, controller.Isolated) { // the update refuses
		return stage, false
	}
	for _, consider := range repairs {
		stage = Stage{Scope: Scope{Seed: HostOf(chooseSeed(s, inServiceFirst(s)).Host), WithoutAPI: true}}
		if consider(s, &stage); len(stage.Actions)+len(stage.Problems) > 0 {
			stage.warnOfWorkloads(s)
			return stage, true
		}
	}
	return Stage{}, false
}

// worthRepairing leaves out the controllers with `reset: true`, unless the quorum needs them.
func worthRepairing(s *health.Snapshot) []controller {
	return filter(reachable(s), func(c controller) bool { return !c.Leaving || !s.Etcd.HasQuorum() })
}

// renewCertificates restarts the controllers whose certificates have expired, and those on which an interrupted renewal
// has moved the certificates aside.
func renewCertificates(s *health.Snapshot, stage *Stage) {
	expired, stopped := withFinding(s, health.CertificateExpired), withFinding(s, health.K0sStopped)
	isPeer := func(c k0s.Certificate) bool { return c.File == "etcd/peer.crt" }
	due := filter(worthRepairing(s), func(c controller) bool {
		return expired(c) || stopped(c) && !slices.ContainsFunc(c.Certificates, isPeer)
	})
	stage.add(RenewCertificates{restartOf(s, due)}, AwaitRepaired{On: on(due)})
}

// Move is a controller whose host has a new address, which the control plane doesn't use yet.
type Move struct {
	Host
	Member   etcd.Member // that the host has the data of
	From, To netip.Addr
}

// Moves is a list of moves.
type Moves []Move

// String describes the moves: "cp1 from 10.10.0.2 to 10.10.0.9".
func (moves Moves) String() string {
	var texts []string
	for _, v := range moves {
		texts = append(texts, fmt.Sprintf("%s from %s to %s", v.Name, v.From, v.To))
	}
	return health.List(texts)
}

// moveControllers gives controllers the new addresses of their hosts. There's no rollback, because the old addresses
// are gone. A checkpoint on each host lets the next run continue. Other controllers can be down, as long as etcd has
// its quorum. When k0s starts, it renews its certificates, and corrects its EtcdMember, ControlNode and Node.
func moveControllers(s *health.Snapshot, stage *Stage) {
	moves, moved := findMoves(s)
	if len(moves) == 0 {
		return
	}
	if !s.Etcd.HasQuorum() || slices.ContainsFunc(s.Controllers, withFinding(s, health.AddressWrong)) {
		if stage.refuse(obstacles(s, "apply")...); len(stage.Problems) > 0 { // in the words of ha status
			return
		}
	}
	if !s.Etcd.HasQuorum() {
		stage.refuse(fmt.Errorf("can't move %s, because etcd has no quorum: run `%s`", moves,
			s.Selection.Suggest("kubectl ha recover")))
		return
	}
	hasMoved := func(c controller) bool { return HostOf(c.Host).In(on(moved).Hosts) }
	if slices.ContainsFunc(moved, s.ControllerOutOfService) {
		stage.refuse(health.InMaintenance(s).Errors()...)
		return
	}
	seed := chooseSeed(s, reachable(s))
	if staying := filter(inServiceFirst(s), func(c controller) bool {
		return !hasMoved(c) && s.Etcd.Views[c.MemberID].HasQuorum()
	}); len(staying) > 0 {
		seed = staying[0]
	}
	members, problems := membersOf(s, seed)
	if stage.refuse(problems...); len(problems) > 0 {
		return
	}
	stage.Scope.Seed, stage.Checks = HostOf(seed.Host), []Check{HostsHaveMoved}
	stage.Scope.Ignored = on(filter(s.Controllers, func(c controller) bool {
		involved := slices.ContainsFunc(moves, func(v Move) bool { return v.To == c.Address })
		works := slices.ContainsFunc(members, c.Runs) && c.SSH == nil && c.Serving() && !s.ControllerOutOfService(c)
		return c.Listed && c.Address.IsValid() && !involved && !works
	})).Hosts
	for _, v := range moves {
		holder, taken := etcd.ByAddress(members, v.To)
		if taken && !slices.ContainsFunc(moves, func(other Move) bool { return other.Member.ID == holder.ID }) {
			stage.refuse(fmt.Errorf("%s: its new address %s belongs to the etcd member %s: use another one", v.ID, v.To,
				holder))
		}
	}

	stage.add(BeginMove{moves}, MoveMembers{moves}, AllowSyncer{}, RestartMoved{restartOf(s, moved), moves})
	stage.addIf(s.Endpoint.Unicast, UpdatePeers{on(filter(reachable(s), func(c controller) bool {
		return !HostOf(c.Host).In(stage.Scope.Ignored)
	}))})
	stage.add(RemovePreviousAddresses{Moves: moves}, AddNewAddresses{}, ConfigMap)
	// If the control plane's address changes, too, that only works after a later stage.
	stage.addIf(!slices.ContainsFunc(reachable(s), func(c controller) bool { return c.Bypasses }), VerifyMove{})
	stage.add(FinishMove{on(moved)})
}

// findMoves compares each host with the etcd member that it has the data of. It goes by the member's ID, because a host
// can get the previous address of another one.
func findMoves(s *health.Snapshot) (moves Moves, moved []controller) {
	var current etcd.View // the lists of members without a quorum can be outdated
	for _, view := range s.Etcd.Views {
		if view.HasQuorum() {
			current = view
		}
	}
	for _, c := range reachable(s) {
		own := c.View(s.Etcd)
		list := own
		if current.HasQuorum() {
			list = current
		}
		member, _ := etcd.State{Members: list.Members}.Member(own.Status.ID)
		if from := c.MovedFrom(member); from.IsValid() && !c.HasOtherHistory(s.Etcd) {
			moves, moved = append(moves, Move{HostOf(c.Host), member, from, c.Address}), append(moved, c)
		}
	}
	return moves, moved
}

// raiseQuota gives a full etcd the quota in the cluster file, and then disarms the alarm. Any member with the old quota
// would raise the alarm again.
func raiseQuota(s *health.Snapshot, stage *Stage) {
	if !s.Etcd.Full() {
		return
	}
	members := s.Etcd.Members
	stage.refuse(append(sshProblems(unreachable(s)), health.Misplaced(s, reachable(s), members)...)...)
	if len(stage.Problems) == 0 { // unreachable and misplaced controllers would look like members that aren't in the file
		for _, m := range otherVoters(reachable(s), members) {
			stage.refuse(fmt.Errorf("controller %s needs the new quota, too: add %s to the cluster file", m.Argument(),
				m.PeerHost()))
		}
	}
	stage.refuse(checkQuota(s.Etcd, s.Drift.Quota))
	stage.Scope.Members = members
	due := byUrgency(s, filter(reachable(s), func(c controller) bool {
		return isVoter(c, members) && (c.Drift.QuotaDiffers || s.Etcd.Views[c.MemberID].Status.DBQuota != s.Drift.Quota)
	}))
	stage.add(RaiseQuota{restartOf(s, due)}, DisarmAlarm{}, AwaitRepaired{On: on(due)})
}

// checkQuota returns an error unless every database fits into the quota. etcd raises the alarm before a database has
// reached the quota, so there has to be some room.
func checkQuota(s etcd.State, quota int64) error {
	var size int64
	for _, view := range s.Views {
		size = max(size, view.Status.DBSize)
	}
	if unlimited := quota < 0; unlimited || size+size/20 < quota {
		return nil
	}
	return fmt.Errorf("etcd is full: its database has %d bytes, and its quota in the cluster file is %d: raise "+
		"spec.k0s.config.spec.storage.etcd.extraArgs.quota-backend-bytes, for example to \"%d\"", size, quota,
		2*max(size, quota))
}

// restartFailed gives failed controllers the settings in the cluster file, and restarts k0s there. The update itself
// couldn't, because it only restarts a controller while all others work. Controllers that already have these settings
// are left to the goal Restart.
func (g Apply) restartFailed(s *health.Snapshot, stage *Stage) {
	if slices.ContainsFunc(s.Controllers, isUnfinished) {
		return
	}
	failed := withFinding(s, health.APIServerDown, health.EtcdDown, health.ConfigInvalid, health.ServiceMissing)
	due := byUrgency(s, filter(worthRepairing(s), func(c controller) bool {
		helps := c.Drift.Repairable || !c.Installed()
		return failed(c) && helps && c.Drift.Unknown == nil && !hasRestarted(c, g.Began)
	}))
	a := RestartFailed{
		Restarting: restartOf(s, due), Down: on(filter(due, withFinding(s, health.APIServerDown, health.EtcdDown))).Hosts,
	}
	for _, c := range filter(due, func(c controller) bool { return c.Drift.InstallsCharts && !c.Drift.RepairDynamic }) {
		a.Losses = a.with(k0s.Losses(installedReleases(s), c.Drift.Charts))
	}
	stage.Scope.Members, stage.Checks = s.Etcd.Members, []Check{RepairIsValid}
	stage.add(a, AwaitRepaired{On: a.On})
}

// isUnfinished reports whether a command hasn't finished on the controller. That command, or the settings that it used,
// may have caused any failure.
func isUnfinished(c controller) bool { return c.Unfinished.Command() != "" }

// reviveAPI rolls back an interrupted update that has left the API down. That happens if the control plane can't
// tolerate a failure. The update then repeats its work.
func (g Apply) reviveAPI(s *health.Snapshot, stage *Stage) {
	interrupted := filter(reachable(s), func(c controller) bool {
		return c.Unfinished.Command() == "apply" && !hasRestarted(c, g.Began)
	})
	if len(interrupted) > 0 && !chooseSeed(s, reachable(s)).Serving() {
		stage.refuse(obstacles(s, "apply")...)
		stage.add(ReviveAPI{restartOf(s, interrupted)})
	}
}

// withFinding returns a function that reports whether ha status finds one of these problems on a controller.
func withFinding(s *health.Snapshot, ids ...health.ID) func(controller) bool {
	controllers := *s // a worker could have a controller's name
	controllers.Workers, controllers.Endpoint = nil, nil
	findings := health.Diagnose(&controllers).Findings.Of(health.Problem).With(ids...)
	return func(c controller) bool {
		return slices.ContainsFunc(findings, func(f health.Finding) bool { return slices.Contains(f.Hosts, c.Name) })
	}
}

// byUrgency puts the controllers with an unhealthy etcd member first, because a healthy member can only restart once
// those are back. etcd's leader comes last.
func byUrgency(s *health.Snapshot, controllers []controller) []controller {
	order := func(c controller) int {
		switch member, _ := etcd.ByAddress(s.Etcd.Members, c.Address); {
		case !s.Etcd.Healthy(member):
			return 0
		case member.ID != s.Etcd.Leader():
			return 1
		}
		return 2
	}
	return slices.SortedStableFunc(slices.Values(controllers), func(a, b controller) int { return order(a) - order(b) })
}
