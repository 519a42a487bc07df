package plan

import (
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// This file has the actions of a recovery and a restore.

// Checkpoints has what each controller records when k0s stops there, by the controller's ID.
type Checkpoints map[string]k0s.Checkpoint

// StopControllers stops k0s, but not the pods, and writes a checkpoint. It also disables k0s. Otherwise, k0s would
// start at the next boot, and either serve old data or, without data, create an empty cluster.
type StopControllers struct {
	On
	Checkpoints Checkpoints
	// StaysEnabled is the survivor of a recovery, or zero. Its data stays, and the plan starts it again.
	StaysEnabled Host
	// Rollback are the controllers to start again if the stage fails before it has changed any data.
	Rollback []Host
}

// Describe implements Action.
func (a StopControllers) Describe() Description {
	return a.describe("stop-all", "Stop k0s", Consequence{Restarts, "k0s will be stopped on %s.", a.Hosts})
}

func (a StopControllers) effect(p prediction) {
	p.eachController(a.Hosts, func(c *controller) {
		p.stop(c)
		c.Disabled = c.Installed() && c.ID != a.StaysEnabled.ID
		if checkpoint := a.Checkpoints[c.ID]; c.EtcdData {
			checkpoint.Unchanged = true
			c.Unfinished.Checkpoint = &checkpoint
		}
	})
}

// RouteToSeed makes the seed HAProxy's only server.
type RouteToSeed struct{ noEffect }

// Describe implements Action.
func (RouteToSeed) Describe() Description {
	return Description{ID: "route-to-survivor", Title: "Send traffic only to the survivor"}
}

// CopyData copies a stopped controller's etcd data to a folder that a reset leaves alone.
type CopyData struct {
	On
	noEffect
	Began time.Time // names the folder, so that the next run doesn't copy data that has changed
}

// Describe implements Action.
func (a CopyData) Describe() Description {
	return a.describe("copy-data", "Copy the survivor's etcd data")
}

// ForceNewCluster runs a stopped controller's etcd once with --force-new-cluster, which removes all other members.
type ForceNewCluster struct {
	On
	Checkpoint k0s.Checkpoint
	// Lost are the voters whose hosts are unreachable.
	Lost []etcd.Member
}

// Describe implements Action.
func (a ForceNewCluster) Describe() Description {
	var lost []Host
	for _, m := range a.Lost {
		lost = append(lost, asSubject(m)...)
	}
	return a.describe("isolate-member", "Make the survivor the only etcd member",
		Consequence{DeletesData, "%s will become the only etcd member. Changes that it doesn't have are lost.", a.Hosts},
		Consequence{DeletesData, "etcd will continue without %s.", lost})
}

// LostMayHaveQuorum reports whether the lost members could still have a quorum, if they're running.
func (a ForceNewCluster) LostMayHaveQuorum() bool {
	return len(a.Lost) > 0 && len(a.Lost) >= etcd.Quorum(etcd.Voters(a.Checkpoint.Members))
}

func (a ForceNewCluster) effect(p prediction) {
	a.Checkpoint.Unchanged = true
	p.eachController(a.Hosts, func(c *controller) {
		c.Stored, c.Unfinished.Checkpoint = &etcd.View{Status: etcd.Status{ID: a.Checkpoint.Member}}, &a.Checkpoint
		p.makeOnlyMember(c)
	})
}

// WriteAddress makes k0s use a host's new address. k0s renews its certificates when it starts.
type WriteAddress struct{ On }

// Describe implements Action.
func (a WriteAddress) Describe() Description {
	return a.describe("write-address", "Write its new address")
}

func (a WriteAddress) effect(p prediction) {
	p.eachController(a.Hosts, func(c *controller) { c.PeerAddress = c.Address })
}

// AddSeed adds the seed to any kind of load balancer.
type AddSeed struct{ noEffect }

// Describe implements Action.
func (AddSeed) Describe() Description {
	return Description{ID: "add-survivor", Title: "Add it to the load balancer"}
}

// DeleteStaleObjects deletes the Node, ControlNode, Lease and EtcdMember of each controller that's no longer an etcd
// member, and the Leases of lost leaders.
type DeleteStaleObjects struct {
	// Returning keep their objects, because they join again with their pods.
	Returning []Host
}

// Describe implements Action.
func (DeleteStaleObjects) Describe() Description {
	return Description{ID: "delete-objects", Title: "Delete the objects of previous controllers"}
}

func (a DeleteStaleObjects) effect(p prediction) {
	kept := filter(p.Controllers, func(c controller) bool { return c.MemberID != 0 || HostOf(c.Host).In(a.Returning) })
	p.changeObjects(func(o *health.Objects) {
		o.EtcdMembers = filter(o.EtcdMembers, func(object kube.EtcdMember) bool {
			return len(filter(kept, func(c controller) bool { return c.Name == object.Name })) > 0
		})
	})
}

// MoveDataAside moves the etcd data of stopped controllers to a folder that a reset leaves alone. It also copies
// their certificates, manifests and the files that a restore overwrites.
type MoveDataAside struct {
	On
	// Checkpoints are for controllers that someone may have started again, and that have to be stopped first.
	Checkpoints Checkpoints
	// WithData are those of the hosts that have etcd data.
	WithData []Host
}

// Describe implements Action.
func (a MoveDataAside) Describe() Description {
	return a.describe("keep-data", "Move etcd's data aside",
		Consequence{DeletesData, "etcd's data on %s will be moved aside. It stays on the disk.", a.WithData})
}

func (a MoveDataAside) effect(p prediction) {
	p.eachController(a.Hosts, func(c *controller) {
		if _, stops := a.Checkpoints[c.ID]; stops {
			p.stop(c)
		}
		dropData(c)
		c.Unfinished.Update = false
	})
}

// ResetControllers deletes k0s's data and configuration from hosts that join the same cluster again. They keep their
// network plugin, which the user may have installed by hand.
type ResetControllers struct{ On }

// Describe implements Action.
func (a ResetControllers) Describe() Description {
	return a.describe("reset", "Reset the other controllers",
		Consequence{DeletesData, "%s will be reset and join again.", a.Hosts})
}

func (a ResetControllers) effect(p prediction) { p.eachController(a.Hosts, p.reset) }

// reset makes a controller a new host.
func (p prediction) reset(c *controller) {
	p.stop(c)
	h := c.Host
	h.Service, h.Disabled, h.Bypasses = "absent", false, false
	h.Unfinished = health.Unfinished{Hooks: h.Unfinished.Hooks} // a reset leaves their marker alone
	*c = controller{Host: h, Listed: c.Listed, Address: c.Address, Zone: c.Zone, Unused: true}
}

// VerifyAPI waits until clients reach the API.
type VerifyAPI struct {
	noEffect
	// Joining are the controllers that join next. One of them may still have the virtual address, although its k0s is
	// stopped. The API then only works at that address after the join.
	Joining []Host
}

// Describe implements Action.
func (VerifyAPI) Describe() Description {
	return Description{ID: "verify", Title: "Verify the control plane"}
}

// WriteCheckpoint replaces a controller's checkpoint, so that the next run continues after this action.
type WriteCheckpoint struct {
	On
	Checkpoint k0s.Checkpoint
}

// Describe implements Action.
func (a WriteCheckpoint) Describe() Description {
	return a.describe("write-checkpoint", "Record the progress")
}

func (a WriteCheckpoint) effect(p prediction) {
	p.eachController(a.Hosts, func(c *controller) { c.Unfinished.Checkpoint = &a.Checkpoint })
}

// DeleteCheckpoints ends a recovery or restore. It also lets k0s start at boot again.
type DeleteCheckpoints struct{ On }

// Describe implements Action.
func (a DeleteCheckpoints) Describe() Description {
	return a.describe("delete-checkpoints", "Mark the recovery as finished")
}

func (a DeleteCheckpoints) effect(p prediction) {
	p.eachController(a.Hosts, func(c *controller) { c.Unfinished.Checkpoint, c.Disabled = nil, false })
}

// StageVersion copies the backup's k0s version to hosts that have another one. They don't use it yet.
type StageVersion struct {
	On
	noEffect
}

// Describe implements Action.
func (a StageVersion) Describe() Description {
	return a.describe("stage-k0s", "Upload the backup's k0s version")
}

// UnpackBackup unpacks the backup beside a controller's data.
type UnpackBackup struct {
	On
	Keys k0s.Keys // replaces the record in the backup
	noEffect
	Began time.Time // determines etcd's new revision
}

// Describe implements Action.
func (a UnpackBackup) Describe() Description { return a.describe("unpack-backup", "Unpack the backup") }

// BackUpPresent takes the backup that undoes a restore. It stays on the controller.
type BackUpPresent struct {
	On
	noEffect
}

// Describe implements Action.
func (a BackUpPresent) Describe() Description {
	return a.describe("save-backup", "Back up the present state")
}

// ChangeVersion makes stopped controllers use the binary from StageVersion.
type ChangeVersion struct {
	On
	noEffect
}

// Describe implements Action.
func (a ChangeVersion) Describe() Description {
	return a.describe("change-version", "Change their k0s version")
}

// RestoreData makes the unpacked backup the data of a controller that has none.
type RestoreData struct {
	On
	Keys       k0s.Keys // as in UnpackBackup
	Checkpoint k0s.Checkpoint
}

// Describe implements Action.
func (a RestoreData) Describe() Description {
	return a.describe("restore-backup", "Restore the backup",
		Consequence{DeletesData, "%s will get the backup's data, and the other controllers will join it.", a.Hosts})
}

func (a RestoreData) effect(p prediction) {
	p.eachController(a.Hosts, func(c *controller) {
		c.CA, c.Unfinished.Checkpoint, c.PeerAddress, c.Unused = a.Checkpoint.Cluster, &a.Checkpoint, c.Address, false
		c.Keys = a.Keys
		p.useAddress(c)
		p.makeOnlyMember(c)
		p.stop(c)
	})
	p.Objects = health.UnknownObjects()
}

// RestoreFiles writes the configuration files in the backup. It comes after the data, which may contain some of these
// files with other owners.
type RestoreFiles struct {
	On
	noEffect
}

// Describe implements Action.
func (a RestoreFiles) Describe() Description {
	return a.describe("restore-files", "Restore the configuration files")
}

// InstallService installs and enables k0s's service on a controller with restored data.
type InstallService struct{ On }

// Describe implements Action.
func (a InstallService) Describe() Description {
	return a.describe("install-service", "Install the k0s service")
}

func (a InstallService) effect(p prediction) {
	p.eachController(a.Hosts, func(c *controller) { c.Service, c.Disabled = "inactive", false })
}

// VerifyRestore fails unless the seed serves the backup's cluster.
type VerifyRestore struct {
	noEffect
	Began time.Time // of the run that has restored the data
}

// Describe implements Action.
func (VerifyRestore) Describe() Description {
	return Description{ID: "check-restored", Title: "Check the restored data"}
}

// EndOperations ends what was in progress when the backup was taken: an upgrade by k0s's autopilot, which would
// otherwise continue, and a command's Lease, such as that of the upgrade that took the backup.
type EndOperations struct{}

// Describe implements Action.
func (EndOperations) Describe() Description {
	return Description{ID: "end-operations", Title: "End operations in the backup"}
}

func (EndOperations) effect(p prediction) {
	p.changeObjects(func(o *health.Objects) { o.Upgrade, o.Held, o.Interrupted = nil, nil, "" })
}

// DetachBalancers deletes the syncer and empties the ConfigMap kubectl-ha, because both refer to previous load balancers.
// After a restore, these may still serve the original cluster, and the syncer would point them at the restored one.
type DetachBalancers struct{ noEffect }

// Describe implements Action.
func (DetachBalancers) Describe() Description {
	return Description{ID: "detach-load-balancers", Title: "Detach the previous load balancers"}
}

// ReplaceMarks removes the marks and cordons that our commands had set when the backup was taken. The restore brings
// these marks back, but they describe the hosts as they were at that time.
type ReplaceMarks struct {
	// OutOfService are the workers whose Nodes get a mark.
	OutOfService []Host
}

// Describe implements Action.
func (a ReplaceMarks) Describe() Description {
	return Description{ID: "replace-marks", Title: "Update the maintenance marks", Consequences: []Consequence{
		{NoRisk, "%s will stay out of service.", a.OutOfService},
	}}
}

func (a ReplaceMarks) effect(p prediction) {
	p.changeObjects(func(o *health.Objects) {
		o.Maintenance = kube.Maintenance{}
		for _, n := range o.Nodes {
			markNode(o.Nodes, n.Name, "")
		}
		p.eachWorker(a.OutOfService, func(w *worker) { markNode(o.Nodes, w.Node, health.MaintenanceMark) })
	})
}

// RestartWorkers restarts k0s on those of the workers that get another version, or joined after the backup. A kubelet
// only registers its Node when it starts.
type RestartWorkers struct {
	On
	noEffect
}

// Describe implements Action.
func (a RestartWorkers) Describe() Description {
	return a.describe("restart-workers", "Restart workers that need it",
		Consequence{Restarts, "k0s may restart on %s. Pods keep running.", a.Hosts})
}
