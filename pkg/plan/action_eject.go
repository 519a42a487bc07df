package plan

import (
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// This file has the actions that remove a controller or worker, in the order in which they run.

// Removal is embedded in each action in this file. It has the goal's target and options, and what the planner has found
// out about the target.
type Removal struct {
	Target
	EjectOptions
	Host      Host          // zero if it's unreachable
	Reused    bool          // another cluster uses the host, so the actions leave it alone
	Removed   bool          // etcd no longer has the controller's member, so there's no rollback
	MayBeDown []etcd.Member // other members that are down; only with AllowUnhealthy or Removed
}

// RemovalAction is an action in this file.
type RemovalAction interface {
	Action
	Parent() Removal
}

// Parent implements RemovalAction.
func (r Removal) Parent() Removal { return r }

// Reachable reports whether actions can work on the target's host.
func (r Removal) Reachable() bool { return r.Host.ID != "" }

// hosts returns the target's host, or nothing if it's unreachable.
func (r Removal) hosts() []Host {
	return filter([]Host{r.Host}, func(Host) bool { return r.Reachable() })
}

// node returns the target's Node as the subject of a consequence, or nothing if the consequence doesn't apply.
func (r Removal) node(applies bool) []Host {
	return filter([]Host{{ID: r.Node, Name: r.Node}}, func(Host) bool { return applies })
}

// onHost returns the description of an action that changes the target's host.
func (r Removal) onHost(id, title string, consequences ...Consequence) Description {
	return On{r.hosts()}.describe(id, title, consequences...)
}

// AddReplacement makes the replacement receive traffic. If the target is still a member, it keeps receiving traffic.
type AddReplacement struct {
	Removal
	noEffect
}

// Describe implements Action.
func (AddReplacement) Describe() Description { return AllServers.Describe() }

// TakeSnapshot saves an etcd snapshot on the user's machine.
type TakeSnapshot struct {
	Removal
	noEffect
}

// Describe implements Action.
func (TakeSnapshot) Describe() Description {
	return Description{ID: "snapshot", Title: "Take an etcd snapshot"}
}

// SaveAddress lets the next run find a host that isn't in the cluster file, after its member is removed from etcd.
type SaveAddress struct {
	Removal
	noEffect
}

// Describe implements Action.
func (SaveAddress) Describe() Description {
	return Description{ID: "save-address", Title: "Save the host's address"}
}

// MarkForRemoval tells the syncer to drain the controller as well. The controller then stays drained even if the
// command is killed. The mark is on the EtcdMember, because workers can't change that object.
type MarkForRemoval struct{ Removal }

// Describe implements Action.
func (MarkForRemoval) Describe() Description {
	return Description{ID: "announce-removal", Title: "Mark the controller for removal"}
}

func (a MarkForRemoval) effect(p prediction) {
	p.changeObjects(func(o *health.Objects) {
		for i, object := range o.EtcdMembers {
			if object.Name == a.EtcdMember {
				o.EtcdMembers[i].DrainedBy = health.EjectMark
			}
		}
	})
}

// WithdrawTraffic makes the load balancer send new connections to the other controllers.
type WithdrawTraffic struct {
	Removal
	noEffect
}

// Describe implements Action.
func (WithdrawTraffic) Describe() Description {
	return Description{ID: "drain-load-balancer", Title: "Stop sending traffic to the controller"}
}

// TransferLeadership makes another member the leader, if the target is the leader by then. Otherwise, etcd would need a
// second or more to elect a new one.
type TransferLeadership struct {
	Removal
	noEffect
}

// Describe implements Action.
func (TransferLeadership) Describe() Description {
	return Description{ID: "move-leader", Title: "Transfer etcd leadership"}
}

// DrainTarget cordons and drains the Node. k0s still has to run on the host.
type DrainTarget struct {
	Removal
	Taint Taint
}

// Describe implements Action.
func (a DrainTarget) Describe() Description {
	drained := Consequence{EvictsPods, "Node %s will be drained.", a.node(true)}
	return a.onHost("drain-node", "Drain the Node", append([]Consequence{drained}, a.Taint.evictions(a.node(true)...)...)...)
}

func (a DrainTarget) effect(p prediction) {
	p.changeObjects(func(o *health.Objects) {
		for i, n := range o.Nodes {
			o.Nodes[i].Cordoned = n.Cordoned || a.owns(n)
		}
	})
}

// AwaitNoNewConnections waits until clients have finished connecting to the controller.
type AwaitNoNewConnections struct {
	Removal
	noEffect
}

// Describe implements Action.
func (AwaitNoNewConnections) Describe() Description {
	return Description{ID: "await-quiet", Title: "Wait for new connections to stop"}
}

// EndAPIConnections makes the API server close its connections gracefully while its etcd member still works. Clients
// reconnect to other controllers. k0s then restarts the API server, but it receives no traffic.
type EndAPIConnections struct {
	Removal
	noEffect
}

// Describe implements Action.
func (a EndAPIConnections) Describe() Description {
	return a.onHost("end-connections", "End its API server's connections")
}

const stopsK0s = "k0s will be stopped and disabled on %s."

// StopTarget stops k0s on the controller.
type StopTarget struct{ Removal }

// Describe implements Action.
func (a StopTarget) Describe() Description {
	return a.onHost("stop-controller", "Stop k0s", Consequence{Restarts, stopsK0s, a.hosts()})
}

func (a StopTarget) effect(p prediction) { p.eachController(a.hosts(), p.stop) }

// LeaveEtcd removes the controller's member through a remaining one. That can't be undone.
type LeaveEtcd struct{ Removal }

// Describe implements Action.
func (a LeaveEtcd) Describe() Description {
	subjects := func(members ...etcd.Member) (list []Host) {
		for _, m := range members {
			list = append(list, Host{ID: fmt.Sprintf("%x", m.ID), Name: m.String()})
		}
		return list
	}
	return Description{ID: "remove-member", Title: "Remove the etcd member", Consequences: []Consequence{
		{DeletesData, "%s will be removed from etcd.", subjects(a.Member)},
		{NoRisk, "%s will stay in etcd, although it's down.", subjects(a.MayBeDown...)},
	}}
}

func (a LeaveEtcd) effect(p prediction) {
	members := filter(p.Etcd.Members, func(m etcd.Member) bool { return m.ID != a.Member.ID })
	for i, c := range p.Controllers {
		if view, responds := p.Etcd.Views[c.MemberID]; responds && c.MemberID == a.Member.ID { // its etcd ends
			c.MemberID, c.Stored = 0, &view
			c.API = &health.Cause{Kind: health.Failed, Text: "its etcd member is removed"}
			p.Controllers[i] = c
		}
	}
	delete(p.Etcd.Views, a.Member.ID)
	p.setMembers(members)
}

// DisableTarget keeps k0s from starting at boot on the controller.
type DisableTarget struct{ Removal }

// Describe implements Action.
func (a DisableTarget) Describe() Description { return a.onHost("disable-controller", "Disable k0s") }

func (a DisableTarget) effect(p prediction) {
	p.eachController(a.hosts(), func(c *controller) { c.Disabled = true })
}

// StopTargetWorker stops and disables k0s on the worker. Otherwise, the kubelet would create its Node again.
type StopTargetWorker struct{ Removal }

// Describe implements Action.
func (a StopTargetWorker) Describe() Description {
	return a.onHost("stop-worker", "Stop k0s", Consequence{Restarts, stopsK0s, a.hosts()})
}

func (a StopTargetWorker) effect(p prediction) {
	p.eachWorker(a.hosts(), func(w *worker) { w.Service, w.Disabled = "inactive", true })
}

// CloseConnections closes the load balancer's remaining connections to the controller.
type CloseConnections struct {
	Removal
	noEffect
}

// Describe implements Action.
func (CloseConnections) Describe() Description {
	return Description{ID: "close-connections", Title: "Close the remaining connections"}
}

// RemoveBackups removes the host's backup schedule. Unless the host keeps its data, it also deletes the backups,
// because they contain the cluster's keys.
type RemoveBackups struct {
	Removal
	noEffect
}

// Describe implements Action.
func (a RemoveBackups) Describe() Description {
	deleted := filter(a.hosts(), func(Host) bool { return !a.KeepData })
	return a.onHost("remove-backups", "Remove scheduled backups from the host",
		Consequence{DeletesData, "If %s has backups, they will be deleted.", deleted})
}

// KeepOrphanedData moves the data of a member that the cluster no longer knows to a folder that a reset leaves alone.
type KeepOrphanedData struct{ Removal }

// Describe implements Action.
func (a KeepOrphanedData) Describe() Description {
	return a.onHost("keep-data", "Keep its etcd data", Consequence{DeletesData, "%s may have etcd data that the " +
		"cluster lacks. That data won't be merged, but a copy stays on the disk.", a.hosts()})
}

func (a KeepOrphanedData) effect(p prediction) { p.eachController(a.hosts(), dropData) }

// ResetTarget deletes k0s's data and configuration from the host.
type ResetTarget struct{ Removal }

// Describe implements Action.
func (a ResetTarget) Describe() Description {
	return a.onHost("reset", "Reset k0s on the host",
		Consequence{DeletesData, "%s will be reset, which deletes all of k0s's data there.", a.hosts()})
}

func (a ResetTarget) effect(p prediction) {
	if !a.Worker {
		p.eachController(a.hosts(), p.reset)
	}
	p.eachWorker(a.hosts(), func(w *worker) {
		w.Service, w.Disabled, w.Bypasses, w.Server, w.CA = "absent", false, false, "", ""
	})
}

// RemoveFromBalancer removes the controller's servers from the load balancer.
type RemoveFromBalancer struct {
	Removal
	noEffect
}

// Describe implements Action.
func (RemoveFromBalancer) Describe() Description {
	return Description{ID: "remove-from-load-balancer", Title: "Remove it from the load balancer"}
}

// RemoveFromConfigMap removes the controller from the ConfigMap kubectl-ha.
type RemoveFromConfigMap struct {
	Removal
	noEffect
}

// Describe implements Action.
func (RemoveFromConfigMap) Describe() Description { return ConfigMap.Describe() }

// RecordRemoval saves Target.Argument in the ConfigMap kubectl-ha. Once nothing else is left of the host, this record
// lets ha eject distinguish a rerun from a misspelled name.
type RecordRemoval struct {
	Removal
	noEffect
}

// Describe implements Action.
func (RecordRemoval) Describe() Description {
	return Description{ID: "record-removal", Title: "Record the removal"}
}

// RemoveFromFile removes the host's entry from the cluster file. The host stays in the state until the command ends.
type RemoveFromFile struct {
	Removal
	noEffect
}

// Describe implements Action.
func (RemoveFromFile) Describe() Description {
	return Description{ID: "remove-from-file", Title: "Remove it from the cluster file"}
}

// NodeDeletion says what deleting the target's Node means for the user.
type NodeDeletion struct {
	HasNode   bool
	Undrained bool // the plan doesn't drain the Node, and no interrupted run has begun to
}

func (d NodeDeletion) consequences(r Removal) []Consequence {
	return []Consequence{
		{EvictsPods, "Node %s will be deleted.", r.node(d.HasNode)},
		{EvictsPods, "The pods on %s will be deleted without a drain.", r.node(d.Undrained)},
	}
}

// DeleteTargetObjects deletes the controller's Node, ControlNode, Lease and EtcdMember.
type DeleteTargetObjects struct {
	Removal
	NodeDeletion
}

// Describe implements Action.
func (a DeleteTargetObjects) Describe() Description {
	return Description{
		ID: "delete-objects", Title: "Delete its Node, ControlNode and EtcdMember", Consequences: a.consequences(a.Removal),
	}
}

func (a DeleteTargetObjects) effect(p prediction) {
	p.changeObjects(func(o *health.Objects) {
		o.Nodes = slices.DeleteFunc(o.Nodes, a.owns)
		o.EtcdMembers = filter(o.EtcdMembers, func(object kube.EtcdMember) bool { return object.Name != a.EtcdMember })
	})
}

// RestrictSyncer keeps an installed syncer from sending traffic to the controller's address, which another machine may
// get. While the EtcdMember exists, the syncer still needs that address.
type RestrictSyncer struct {
	Removal
	noEffect
}

// Describe implements Action.
func (RestrictSyncer) Describe() Description {
	return Description{ID: "restrict-syncer", Title: "Remove it from the syncer's policy"}
}

// DeleteTargetNode deletes the worker's Node.
type DeleteTargetNode struct {
	Removal
	NodeDeletion
}

// Describe implements Action.
func (a DeleteTargetNode) Describe() Description {
	return Description{ID: "delete-objects", Title: "Delete its Node", Consequences: a.consequences(a.Removal)}
}

func (a DeleteTargetNode) effect(p prediction) {
	p.changeObjects(func(o *health.Objects) { o.Nodes = slices.DeleteFunc(o.Nodes, a.owns) })
}

// VerifyRemoval waits until nothing is left of the controller, and the remaining ones are healthy.
type VerifyRemoval struct {
	Removal
	noEffect
}

// Describe implements Action.
func (VerifyRemoval) Describe() Description {
	return Description{ID: "verify-removal", Title: "Verify the removal"}
}
