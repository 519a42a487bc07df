package plan

import (
	"errors"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

// This file has the reasons why ha eject refuses.

// Checks of a removal. They're about Stage.Removal.
const (
	ControllerCanBeReset Check = "the host runs k0s as the cluster file says, and has a binary to reset it with"
	WorkerCanBeReset     Check = "the host is a worker of this cluster, and has a binary to reset it with"
	TargetIsDown         Check = "no API server responds at the addresses of the unreachable controller"
	NodeCanBeDrained     Check = "the flags allow evicting all pods of the Node"
	BalancersCanDrain    Check = "the load balancers work, and still serve clients without the controller"
	SnapshotCanBeSaved   Check = "the folder for the etcd snapshot exists"
	EntryCanBeRemoved    Check = "the cluster file can be edited"
)

var errNoSurvivor = errors.New("none of the remaining controllers is healthy: bring one back first")

// EjectObstacles returns the reasons why no host can be removed. Call it before FindTarget: until a restore has
// finished, the objects in the restored cluster still refer to the original cluster's hosts.
func EjectObstacles(s *health.Snapshot) []error {
	switch findings := health.Obstacles(s, "eject"); {
	case len(findings) > 0:
		return findings.Errors()
	case len(reachable(s)) == 0:
		return sshProblems(unreachable(s))
	case !s.Etcd.HasQuorum():
		return health.NoQuorum(s)
	case len(workingVoters(s)) == 0:
		return []error{errNoSurvivor}
	case s.Objects.Unknown != nil:
		return []error{s.Objects.CheckUpgrade()}
	}
	return nil
}

// workingVoters returns the controllers in the cluster file on which k0s runs, and whose members are healthy voters.
func workingVoters(s *health.Snapshot) []controller {
	return filter(inServiceFirst(s), func(c controller) bool {
		member, found := etcd.ByAddress(s.Etcd.Members, c.Address)
		return found && !member.Idle() && s.Etcd.Healthy(member) && c.Running
	})
}

// survivor returns another working voter, whose etcd member and API server the actions can use.
func (t Target) survivor(s *health.Snapshot) (controller, bool) {
	if others := filter(workingVoters(s), func(c controller) bool { return c.ID != t.HostID }); len(others) > 0 {
		return others[0], true
	}
	return controller{}, false
}

// examine returns a stage without actions, which works on the remaining controllers. It has the problems and checks
// that apply to every part of a controller's removal. If no controller could take over, examine only returns why.
func (g Eject) examine(s *health.Snapshot) (*ejection, []error) {
	e := &ejection{state: s, r: Removal{Target: g.Target, EjectOptions: g.EjectOptions}}
	r, isTarget := &e.r, func(c controller) bool { return c.ID == g.Target.HostID }
	seed, found := g.Target.survivor(s)
	if !found {
		if err := etcd.CanRemove(s.Etcd, r.Member.ID); err != nil && r.Member.In(s.Etcd.Members) {
			return nil, split(err)
		}
		return nil, []error{errNoSurvivor}
	}
	members := s.Etcd.Views[seed.MemberID].Members // the target's own list is outdated after its removal
	r.Removed = !r.Member.In(members)
	if (r.AllowUnhealthy || r.Removed) && r.Replacement == "" {
		r.MayBeDown = etcd.Down(s.Etcd, r.Member.ID)
	}
	e.Removal, e.Scope.Seed = r, HostOf(seed.Host)
	e.Scope.Members = filter(members, func(m etcd.Member) bool { return m.ID != r.Member.ID })
	if i := slices.IndexFunc(s.Controllers, isTarget); i >= 0 {
		e.Scope.Leaving = []Host{HostOf(s.Controllers[i].Host)}
		switch c := s.Controllers[i]; {
		case c.SSH == nil:
			e.host, r.Host = c, Host{ID: r.HostID, Name: r.Name}
		case c.SSH.Kind == health.Reused:
			r.Reused = true
		case c.Inspected() && !r.AllowUnreachable: // it isn't dead, so k0s would keep running there
			e.refuse(fmt.Errorf("%w: try again with a higher --request-timeout, or use --allow-unreachable", c.SSH.Err()))
		}
	}
	e.refuse(e.checkIdentity(seed))
	e.chooseRemaining()
	e.checkPreviousMembers()
	e.requireIf(r.Reachable(), ControllerCanBeReset)
	e.require(BalancersCanDrain)
	return e, nil
}

// checkIdentity returns an error if stopping k0s on the target's host, or deleting its objects, could hit a member that
// stays in etcd.
func (e *ejection) checkIdentity(seed controller) error {
	r, c := e.r, e.host
	object, _ := r.EtcdMemberIn(e.state.Objects.EtcdMembers)
	others := filter(e.Scope.Members, func(m etcd.Member) bool {
		return c.Runs(m) || slices.ContainsFunc(r.Addresses, m.HasAddress) || m.ID == identityOfEtcdMember(object).member
	})
	switch {
	case e.state.Identity().Controller(c).Ownership == health.Foreign:
		return fmt.Errorf("%s belongs to a different cluster than %s: correct the cluster file", c.ID, seed.ID)
	case len(others) > 0:
		return fmt.Errorf("%s has become the etcd member %s since the command began: see `%s`", r.Name, others[0],
			e.state.Selection.Suggest("kubectl ha status"))
	case !r.Identified && !hasRemovedMember(e.state, c) && (c.Service == "active" || c.EtcdData):
		return fmt.Errorf("can't tell which etcd member runs on %s: no member has its name or address, and its etcd "+
			"doesn't respond. If it's still a member, run `k0s start` on it, or correct dataDir in the file. If it "+
			"isn't, reset it with `%s`", c.ID, c.Folders.ResetCommand())
	}
	return nil
}

// hasRemovedMember reports whether a controller still has etcd data, although every member runs on another host.
func hasRemovedMember(s *health.Snapshot, c controller) bool {
	return c.EtcdData && !slices.ContainsFunc(s.Etcd.Members, func(m etcd.Member) bool {
		_, responds := s.Etcd.Views[m.ID]
		return !responds || c.Runs(m)
	})
}

// chooseRemaining decides which of the other controllers take part, and refuses if they don't work. CheckEtcd reports
// the members that are unhealthy or unreachable. Maintenance never prevents removing a controller that doesn't work.
func (e *ejection) chooseRemaining() {
	r, s, members := e.r, e.state, e.Scope.Members
	for _, c := range filter(s.Controllers, func(c controller) bool { return c.Listed && c.ID != r.HostID }) {
		isMember := slices.ContainsFunc(members, c.Runs)
		isDown := slices.ContainsFunc(r.MayBeDown, c.Runs)
		switch {
		case c.ID != r.Replacement && !isMember && c.Address.IsValid(), // without an address, it could be any member
			c.SSH == nil && (isDown || s.ControllerOutOfService(c)):
			e.Scope.Ignored = append(e.Scope.Ignored, HostOf(c.Host))
		case c.SSH == nil:
			e.remaining = append(e.remaining, c)
		case isDown: // HAProxy keeps its servers
			e.Scope.Tolerated = append(e.Scope.Tolerated, HostOf(c.Host))
		case !isMember:
			e.refuse(c.SSH.Err())
		}
	}
	working := filter(members, func(m etcd.Member) bool { return !m.Idle() && s.Etcd.Healthy(m) })
	inMaintenance := slices.DeleteFunc(health.InMaintenance(s), func(f health.Finding) bool {
		return r.Replacement == "" && !e.targetWorks() || slices.Contains(f.Hosts, r.Member.Argument())
	})
	e.refuse(slices.Concat(health.Misplaced(s, e.remaining, members), health.NotServing(s, working...),
		inMaintenance.Errors())...)
}

// checkPreviousMembers refuses to remove the survivor of a recovery while enough members from before the recovery run
// to form their own quorum. Those members only shut down because the survivor tells them that they were removed. That
// includes a survivor that a second recovery has removed, as long as k0s runs there.
func (e *ejection) checkPreviousMembers() {
	s, own, works := e.state, e.host.View(e.state.Etcd), e.targetWorks()
	previous := filter(reachable(s), func(c controller) bool {
		view := c.View(s.Etcd)
		isSurvivor := works && e.r.Member.In(view.Members)
		wasSurvivor := e.host.Starts() && own.IsVoter() && etcd.Member{ID: own.Status.ID}.In(view.Members) &&
			!etcd.Member{ID: view.Status.ID}.In(own.Members)
		return c.Starts() && c.HasOtherHistory(s.Etcd) && (isSurvivor || wasSurvivor)
	})
	if len(previous) > 0 && len(previous) >= etcd.Quorum(etcd.Voters(previous[0].View(s.Etcd).Members)) {
		e.refuse(health.Misplaced(s, previous, s.Etcd.Members)...)
	}
}

// checkWorkloads refuses if k0s's next leader could delete workloads. If the target is already broken, it only warns.
func (e *ejection) checkWorkloads() {
	if e.targetWorks() {
		e.refuse(health.Removal(e.state).Errors()...)
	} else {
		e.warnOfWorkloads(e.state)
	}
}

// targetWorks reports whether the controller is a healthy member that serves clients.
func (e *ejection) targetWorks() bool {
	member, isMember := e.state.Etcd.Member(e.r.Member.ID)
	c, _ := e.state.ControllerOf(member)
	return isMember && e.state.Etcd.Healthy(member) && c.Serving()
}

// CheckEtcd returns the reasons why it isn't safe to remove the member. The executor calls it again right before each
// action that stops or removes the member.
func (r Removal) CheckEtcd(s etcd.State) []error {
	var problems []error
	id := r.Member.ID
	member, _ := s.Member(id)
	if err := etcd.CanRemove(s, id, r.MayBeDown...); err != nil {
		problems = split(err)
		if r.Replacement == "" && etcd.CanRemove(s, id, etcd.Down(s, id)...) == nil {
			problems = append(problems, fmt.Errorf("%s isn't the only unhealthy member: bring the others back first, or "+
				"use --allow-unhealthy to remove the unhealthy members one after another", member))
		}
	}
	if etcd.Voters(s.Members) == 2 && !member.Learner && !r.AllowSingle {
		problems = append(problems, errors.New("only one controller would remain, with the only copy of the "+
			"cluster's data: add another one first, or use --allow-single"))
	}
	return problems
}

// CheckEtcd also refuses to stop a member that the quorum has come to depend on since the plan was made.
func (a StopTarget) CheckEtcd(s etcd.State) []error {
	problems := a.Removal.CheckEtcd(s)
	if !a.stopsFirst(s) {
		problems = append(problems, errors.New("etcd would lose its quorum, because its members have changed: run the "+
			"same command again"))
	}
	return problems
}

// CheckReplacement returns an error if the target and its replacement are the same host or have the same name. With the
// same name, their objects in the API couldn't be told apart.
func (g Eject) CheckReplacement(s *health.Snapshot) error {
	const remedy = "run `kubectl ha eject` without --replace-with first, and then `kubectl ha join`"
	if g.Replacement != "" && g.Replacement == g.Target.HostID {
		return fmt.Errorf("%s is the controller to remove: %s", g.Replacement, remedy)
	}
	for _, c := range filter(reachable(s), func(c controller) bool { return c.ID == g.Replacement }) {
		for _, name := range []string{c.Name, c.Node} {
			if slices.Contains(g.Target.Names, name) {
				return fmt.Errorf("%s has the same name as the controller it replaces (%q): set a different hostname, "+
					"or %s", c.ID, name, remedy)
			}
		}
	}
	return nil
}

// require adds the checks that the stage doesn't have yet.
func (stage *Stage) require(checks ...Check) {
	stage.Checks = append(stage.Checks, filter(checks, func(c Check) bool { return !slices.Contains(stage.Checks, c) })...)
}

func (stage *Stage) requireIf(needed bool, c Check) {
	if needed {
		stage.require(c)
	}
}

// dependOn gives the stage the problems, warnings and checks of another one. The checks run in the stage's own scope.
func (stage *Stage) dependOn(other Stage) {
	stage.refuse(other.Problems...)
	stage.require(other.Checks...)
	stage.Warnings = append(stage.Warnings, other.Warnings...)
	if stage.Removal == nil {
		stage.Removal = other.Removal
	}
}
