package plan

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

// Eject is the goal of ha eject: the cluster runs without a controller or worker, and the host is clean.
type Eject struct {
	Target Target
	EjectOptions
}

// EjectOptions say how to remove a host.
type EjectOptions struct {
	Replacement      string // ID of the controller that takes the target's place; empty for none
	AllowSingle      bool   // continue even if only one controller remains
	AllowUnreachable bool   // continue even if k0s runs, but can't be stopped, because SSH fails
	AllowUnhealthy   bool   // remove an unhealthy controller even if others are down
	KeepData         bool   // stop k0s, but keep its data on the host
	KeepEntry        bool   // leave the cluster file as it is
	SkipDrain        bool
	SkipSnapshot     bool
}

func (g Eject) next(s *health.Snapshot) Stage {
	if problems := EjectObstacles(s); len(problems) > 0 {
		return refuse(problems...)
	}
	switch {
	case g.Target.Worker:
		return g.removeWorker(s)
	case g.Replacement != "":
		return g.replace(s)
	}
	e, problems := g.examine(s)
	if len(problems) > 0 {
		return refuse(problems...)
	}
	e.leave()
	e.cleanUp()
	return e.Stage
}

// ejection is a stage that removes a controller, with what it has to know about the state.
type ejection struct {
	Stage
	r         Removal
	state     *health.Snapshot
	host      controller   // zero if the target's host is unreachable
	remaining []controller // the other reachable controllers that take part
}

// leave takes the controller out of service, and out of etcd. Clients and pods move to other controllers before
// anything stops on the host. Until the member is removed, a failure rolls everything back.
func (e *ejection) leave() {
	r, s, isMember := e.r, e.state, !e.r.Removed
	e.checkWorkloads()
	if isMember {
		var ids []uint64 // hosts that etcd doesn't list have no say
		for _, m := range s.Etcd.Members {
			ids = append(ids, m.ID)
		}
		e.refuse(append(r.CheckEtcd(s.Etcd.SeenBy(ids...)), s.Objects.CheckUpgrade())...)
	}
	e.requireIf(!r.Reachable() && !r.AllowUnreachable && !r.Reused, TargetIsDown)
	e.requireIf(isMember && !r.SkipSnapshot, SnapshotCanBeSaved)

	e.addIf(isMember && !r.SkipSnapshot, TakeSnapshot{Removal: r})
	e.addIf(r.Reachable() && !r.Listed, SaveAddress{Removal: r})
	e.addIf(r.needsMark(s) && (isMember || !e.hasOrphanedData()), MarkForRemoval{r})
	e.addIf(!e.targetWorks() && r.isOnlyServer(s), RemoveFromBalancer{Removal: r}) // that adds the others first
	e.add(WithdrawTraffic{Removal: r})
	e.addIf(isMember, TransferLeadership{Removal: r})
	e.drain(s, r, e.whyNoDrain())
	e.addIf(e.host.Service == "active", AwaitNoNewConnections{Removal: r})
	switch {
	case !isMember:
		e.addIf(e.host.Installed(), StopTarget{r})
	case r.stopsFirst(s.Etcd):
		e.addIf(e.host.Installed(), StopTarget{r})
		e.add(LeaveEtcd{r})
	default:
		e.addIf(r.Reachable(), EndAPIConnections{Removal: r})
		e.add(LeaveEtcd{r})
		e.addIf(e.host.Installed(), StopTarget{r})
	}
	e.addIf(e.host.Installed(), DisableTarget{r}) // only now, because a member has to come back after a reboot
	e.add(CloseConnections{Removal: r})
}

// cleanUp deletes what's left of a controller that has left etcd. Its Kubernetes objects are deleted last, for two
// reasons. Nothing runs on the host by then, so pods never run twice. And after an interruption, the next run needs
// these objects to find a dead host by its name.
func (e *ejection) cleanUp() {
	r := e.r
	wipes := r.Reachable() && !r.KeepData
	e.requireIf(r.Listed && !r.KeepEntry, EntryCanBeRemoved)

	e.addIf(r.Reachable(), RemoveBackups{Removal: r})
	e.addIf(wipes && e.hasOrphanedData(), KeepOrphanedData{r})
	e.addIf(wipes, ResetTarget{r})
	e.addIf(e.state.Endpoint.Unicast, UpdatePeers{on(e.remaining)})
	e.add(RemoveFromBalancer{Removal: r}, RemoveFromConfigMap{Removal: r}, RecordRemoval{Removal: r})
	e.addIf(r.Listed && !r.KeepEntry, RemoveFromFile{Removal: r})
	e.add(DeleteTargetObjects{r, e.nodeDeletion(e.state, r)})
	e.addIf(len(e.state.Objects.Syncer) > 0, RestrictSyncer{Removal: r})
	e.add(VerifyRemoval{Removal: r})
	e.Last = true
}

// hasOrphanedData reports whether the host has etcd data that may not belong to the member being removed. That member
// is the one in etcd's list, or else the one that an interrupted run has marked. Data that lists none of the remaining
// members also counts. After a recovery or restore, such data can have changes that the cluster lacks.
func (e *ejection) hasOrphanedData() bool {
	id := e.r.Member.ID
	object, _ := e.r.EtcdMemberIn(e.state.Objects.EtcdMembers)
	if id == 0 && object.DrainedBy != "" && !health.OutOfService(object.DrainedBy) { // see needsMark
		id = identityOfEtcdMember(object).member
	}
	own := e.host.View(e.state.Etcd)
	separate := own.IsVoter() && !slices.ContainsFunc(e.Scope.Members, func(m etcd.Member) bool { return m.In(own.Members) })
	return e.host.EtcdData && (id == 0 || cmp.Or(own.Status.ID, id) != id || separate)
}

// replace returns the next of up to three stages. A healthy controller leaves after the new one has joined, so the
// control plane never has fewer controllers than before. A dead one leaves etcd first, because it counts toward the
// quorum. Its objects and its entry stay until the end, because the next run needs them after an interruption.
//
// Half a replacement is of no use, so a stage also has the problems and checks of the later ones.
func (g Eject) replace(s *health.Snapshot) Stage {
	if err := g.CheckReplacement(s); err != nil {
		return refuse(err)
	}
	var first Stage
	for _, next := range []func(*health.Snapshot) Stage{g.leaveFirst, g.joinReplacement, g.finishReplacement} {
		stage := next(s)
		if len(first.Actions) == 0 {
			first = stage
		} else {
			first.dependOn(stage)
		}
		if len(first.Problems) > 0 { // a later stage would have problems only because this one can't run
			break
		}
		s = After(s, stage.Actions...)
	}
	return first
}

// leaveFirst removes the target from etcd before the replacement joins, unless the target is a healthy voter in the
// cluster file. A target that isn't in the file can't stay, because a join has to work on every member's host.
func (g Eject) leaveFirst(s *health.Snapshot) Stage {
	member, isMember := s.Etcd.Member(g.Target.Member.ID)
	if isMember && !member.Learner && s.Etcd.Healthy(member) && g.Target.Listed {
		return Stage{}
	}
	e, problems := g.examine(s)
	if len(problems) > 0 {
		return refuse(problems...)
	}
	if e.r.Removed && !e.host.Starts() && (!e.host.Installed() || e.host.Disabled) { // it has left
		return refuse(e.Problems...)
	}
	e.leave()
	return e.Stage
}

// joinReplacement makes the replacement a ready member, which receives no traffic yet.
func (g Eject) joinReplacement(s *health.Snapshot) Stage {
	growth := g.growth(s)
	if len(growth.joining) == 0 {
		return refuse(growth.Problems...)
	}
	if seed, found := g.Target.survivor(s); found { // otherwise, the only controller is being replaced
		growth.Scope.Seed = HostOf(seed.Host)
	}
	growth.add(growth.join...)
	return growth.Stage
}

// finishReplacement does the rest of the join, and the rest of the removal. They share one stage, because the state
// doesn't show whether the rest of the join is done.
func (g Eject) finishReplacement(s *health.Snapshot) Stage {
	e, problems := g.examine(s)
	if len(problems) > 0 {
		return refuse(problems...)
	}
	growth := g.growth(s)
	e.dependOn(growth.Stage)
	e.Scope.Tolerated = growth.Scope.Tolerated
	e.addIf(e.r.Removed, CloseConnections{Removal: e.r}) // an interrupted run may not have got that far
	e.add(AddReplacement{Removal: e.r})
	e.add(growth.configure...)
	e.add(FileEntries)
	if !e.r.Removed {
		e.leave()
	}
	e.cleanUp()
	e.add(growth.verify...)
	return e.Stage
}

func (g Eject) growth(s *health.Snapshot) growth {
	return growthOf(s, func(c controller) bool { return c.ID == g.Replacement }, g.Target.HostID)
}

// removeWorker deletes the Node last, for the same reasons as a controller's objects.
func (g Eject) removeWorker(s *health.Snapshot) Stage {
	r := Removal{Target: g.Target, EjectOptions: g.EjectOptions}
	i := slices.IndexFunc(s.Workers, func(w worker) bool { return w.ID == r.HostID })
	if i < 0 {
		return refuse(fmt.Errorf("the state of the worker %s is unknown", r.Name))
	}
	w := s.Workers[i]
	if w.SSH == nil {
		r.Host = Host{ID: w.ID, Name: r.Name}
	}
	stage := Stage{Last: true, Removal: &r, Scope: Scope{Seed: HostOf(workingVoters(s)[0].Host)}}
	node, hasNode := r.NodeIn(s.Objects.Nodes)
	if w.SSH != nil && node.Responds() && !r.AllowUnreachable {
		stage.refuse(fmt.Errorf("%w: its Node is ready, but k0s can't be stopped: restore SSH access, or use "+
			"--allow-unreachable", w.SSH.Err()))
	}
	whyNoDrain := ""
	if !node.Responds() || w.SSH == nil && w.Service != "active" {
		whyNoDrain = kubeletDown
	}
	stage.requireIf(r.Reachable(), WorkerCanBeReset)
	stage.requireIf(r.Listed && !r.KeepEntry, EntryCanBeRemoved)

	stage.drain(s, r, whyNoDrain)
	stage.addIf(w.Installed(), StopTargetWorker{r})
	stage.addIf(r.Reachable() && !r.KeepData, ResetTarget{r})
	stage.add(RecordRemoval{Removal: r})
	stage.addIf(r.Listed && !r.KeepEntry, RemoveFromFile{Removal: r})
	stage.addIf(hasNode, DeleteTargetNode{r, stage.nodeDeletion(s, r)})
	return stage
}

const kubeletDown = "its kubelet doesn't respond and can't stop pods"

// whyNoDrain returns why the controller's Node can't be drained, or "". The kubelet uses the host's own API server.
func (e *ejection) whyNoDrain() string {
	r := e.r
	node, _ := r.NodeIn(e.state.Objects.Nodes)
	serves := func(c controller) bool { return c.Serving() && (c.ID == r.HostID || c.Runs(r.Member)) }
	switch {
	case !r.Reachable() && !slices.ContainsFunc(e.state.Controllers, serves):
		return "its host is unreachable and can't stop pods"
	case r.Removed || r.Reachable() && e.host.Service != "active":
		return "its kubelet has no API server and can't stop pods"
	case !node.Responds():
		return kubeletDown
	}
	return ""
}

// drain drains the target's Node, unless there's a reason why that's impossible.
func (stage *Stage) drain(s *health.Snapshot, r Removal, whyNot string) {
	switch node, hasNode := r.NodeIn(s.Objects.Nodes); {
	case !hasNode || r.SkipDrain:
	case whyNot != "":
		stage.warn("Node " + node.Name + " won't be drained: " + whyNot)
	default:
		stage.require(NodeCanBeDrained)
		stage.add(DrainTarget{r, taintFor(s, !r.Worker)})
	}
}

// nodeDeletion returns what deleting the target's Node means after the stage's actions so far.
func (stage *Stage) nodeDeletion(s *health.Snapshot, r Removal) NodeDeletion {
	node, hasNode := r.NodeIn(After(s, stage.Actions...).Objects.Nodes)
	return NodeDeletion{HasNode: hasNode, Undrained: hasNode && !node.Cordoned}
}

// needsMark reports whether the controller has an EtcdMember that's either unmarked, or marked by one of our commands.
func (t Target) needsMark(s *health.Snapshot) bool {
	object, found := t.EtcdMemberIn(s.Objects.EtcdMembers)
	mark := cmp.Or(object.DrainedBy, health.EjectMark)
	return found && (mark == health.EjectMark || health.OutOfService(mark))
}

// isOnlyServer reports whether an HAProxy has no other enabled server than the controller's, which then can't be drained.
// An abandoned recovery leaves HAProxy like that.
func (t Target) isOnlyServer(s *health.Snapshot) bool {
	isOther := func(address netip.Addr) bool { return !slices.Contains(t.Addresses, address) }
	return slices.ContainsFunc(s.Endpoint.Balancers, func(b health.LoadBalancer) bool {
		enabled := b.EnabledAddresses()
		return len(enabled) > 0 && !slices.ContainsFunc(enabled, isOther)
	})
}

// stopsFirst reports whether k0s stops before its member is removed from etcd. That's better for clients, because the
// API server can still close its connections gracefully.
//
// With three or more voters, the remaining ones have a quorum even while the stopped member still counts. With two
// voters, they don't, so the member is removed while both are running. A learner doesn't count toward the quorum.
func (t Target) stopsFirst(s etcd.State) bool {
	member, _ := s.Member(t.Member.ID)
	return etcd.Voters(s.Members) >= 3 || member.Learner
}
