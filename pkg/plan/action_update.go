package plan

import (
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// This file has the actions of an update.

// Restarting is part of the actions that restart k0s on controllers, one after the other.
type Restarting struct {
	On
	Outage string // what clients notice; empty for nothing
}

func restartOf(s *health.Snapshot, controllers []controller) Restarting {
	return Restarting{On: on(controllers), Outage: controllerOutage(s)}
}

// describe adds the restarts to the consequences. Their text is the same for all actions, because it's often unknown
// in advance whether a repair or the update is going to restart a controller.
func (r Restarting) describe(id, title string, consequences ...Consequence) Description {
	restarts := Consequence{Restarts, withOutage("k0s will restart on %s, one controller at a time.", r.Outage), r.Hosts}
	return r.On.describe(id, title, append(consequences, restarts)...)
}

// restart restarts k0s on a controller, or starts it.
func (p prediction) restart(c *controller) {
	_, responds := p.Etcd.Views[c.MemberID]
	if member, found := c.Member(p.Etcd.Members); found && !responds && c.Stored == nil { // its files couldn't be read
		c.Stored = &etcd.View{Status: etcd.Status{ID: member.ID}, Members: p.Etcd.Members}
	}
	c.Restarted, c.Crashing, c.Drift.Running = p.Taken, false, true
	p.start(c)
}

// Losses are Helm releases that k0s uninstalls or downgrades because of an action.
type Losses []k0s.Loss

func (losses Losses) with(more []k0s.Loss) Losses {
	for _, loss := range more {
		if !slices.Contains(losses, loss) {
			losses = append(losses, loss)
		}
	}
	return losses
}

func (losses Losses) lost() Losses { return losses }

func (losses Losses) consequences() []Consequence {
	var all []Consequence
	for _, loss := range losses {
		all = append(all, Consequence{DeletesData, "k0s will %s.", []Host{{ID: loss.String(), Name: loss.String()}}})
	}
	return all
}

// Losses returns the losses of all actions.
func (p Plan) Losses() Losses {
	var all Losses
	for _, a := range p.Actions() {
		if losing, loses := a.(interface{ lost() Losses }); loses {
			all = all.with(losing.lost())
		}
	}
	return all
}

// StageK0s copies the new k0s binary to the hosts, next to the running one, and checks the new settings with it.
type StageK0s struct {
	On
	noEffect
}

// Describe implements Action.
func (a StageK0s) Describe() Description {
	return a.describe("stage-k0s", "Upload and check the new k0s")
}

// BackUpBeforeUpgrade takes the backup that undoes an upgrade.
type BackUpBeforeUpgrade struct{ noEffect }

// Describe implements Action.
func (BackUpBeforeUpgrade) Describe() Description {
	return Description{ID: "save-backup", Title: "Take a backup"}
}

// CopyBundles copies image bundles to the hosts, and imports them. The first controller with a new version already
// starts new pods everywhere. So the run stops if a copy fails, even on a worker.
type CopyBundles struct{ On }

// Describe implements Action.
func (a CopyBundles) Describe() Description {
	return a.describe("copy-bundles", "Copy the image bundles")
}

func (a CopyBundles) effect(p prediction) {
	p.eachServer(a.Hosts, func(h *health.Host) { h.Drift.Bundles = false })
}

// UpdateNodes changes the labels and taints of the hosts' Nodes. It has to run before k0s restarts, because only the
// previous flags say which labels and taints to remove.
type UpdateNodes struct {
	On
	Evicted []Host // get a taint that evicts pods
}

// Describe implements Action.
func (a UpdateNodes) Describe() Description {
	return a.describe("update-nodes", "Update labels and taints",
		Consequence{NoRisk, "Labels or taints will change on %s.", a.Hosts},
		Consequence{EvictsPods, "A NoExecute taint evicts pods from %s at once, regardless of PodDisruptionBudgets.",
			a.Evicted})
}

func (a UpdateNodes) effect(p prediction) {
	p.eachServer(a.Hosts, func(h *health.Host) { h.Drift.NodeChanges, h.Drift.Evicts = nil, false })
}

// MarkKubelets annotates the Nodes of hosts that need a restart because of the controllers' settings. Once the
// controllers are updated, nothing else would tell a later run about these restarts.
type MarkKubelets struct{ Nodes []string }

// Describe implements Action.
func (MarkKubelets) Describe() Description {
	return Description{ID: "mark-kubelets", Title: "Mark the kubelets for a restart"}
}

func (a MarkKubelets) effect(p prediction) { p.markKubelets(a.Nodes, true) }

// markKubelets sets kube.Node.AwaitsRestart.
func (p prediction) markKubelets(nodes []string, awaits bool) {
	p.changeObjects(func(o *health.Objects) {
		for i, n := range o.Nodes {
			if slices.Contains(nodes, n.Name) {
				o.Nodes[i].AwaitsRestart = awaits
			}
		}
	})
}

func clusterConfig() Host { return Host{ID: "ClusterConfig", Name: "the ClusterConfig object"} }

// UpdateClusterConfig changes k0s's dynamic configuration.
type UpdateClusterConfig struct{ Losses }

// Describe implements Action.
func (a UpdateClusterConfig) Describe() Description {
	object := []Host{clusterConfig()}
	return Description{ID: "update-clusterconfig", Title: "Update the ClusterConfig object",
		Consequences: append(a.consequences(), Consequence{NoRisk, "k0s applies changes in %s at once.", object})}
}

func (UpdateClusterConfig) effect(p prediction) { p.Drift.Changes, p.Drift.WorkerConfig = nil, false }

// UpdateControllers gives controllers their new settings, in this order. It stops at the first controller that doesn't
// work with its new settings, and rolls that one back.
type UpdateControllers struct {
	Restarting
	Losses
	Drain []Host // lose their kubelets; they're only drained if their Nodes are ready by then
	Taint Taint  // for these Nodes
}

// Describe implements Action.
func (a UpdateControllers) Describe() Description {
	drains := Consequence{EvictsPods, "For the new role, the command drains %s first.", a.Drain}
	return a.describe("update-controllers", "Update the controllers", append(a.consequences(), drains)...)
}

func (a UpdateControllers) effect(p prediction) {
	p.eachController(a.Hosts, func(c *controller) {
		applySettings(&c.Host)
		c.RunningVersion = c.Version
		p.restart(c)
	})
}

// RestartControllers restarts k0s on controllers, in this order. That also renews certificates from a custom etcd CA.
type RestartControllers struct {
	Restarting
	Losses
	Marked []string // their Nodes, if the restart is for the kubelets; see MarkKubelets
}

// Describe implements Action.
func (a RestartControllers) Describe() Description {
	return a.describe("restart-controllers", "Restart the controllers", a.consequences()...)
}

func (a RestartControllers) effect(p prediction) {
	p.eachController(a.Hosts, p.restart)
	p.markKubelets(a.Marked, false)
}

// applySettings gives a host the version and the settings in the cluster file.
func applySettings(h *health.Host) {
	d := &h.Drift
	if _, err := k0s.ParseVersion(d.Upgrade); err == nil { // the version of a local binary isn't known yet
		h.Version, d.Version = d.Upgrade, d.Upgrade
	}
	d.Changes, d.Repairable, d.WorkerConfig, d.QuotaDiffers, h.Unfinished.Update = nil, false, false, false, false
	d.Upgrade, d.PreviousVersion, d.Inherited, d.GainsNode = "", "", nil, false
}

// certificateLifetime is k0s's default.
const certificateLifetime = 365 * 24 * time.Hour

// RenewKubeconfigs copies the seed's admin certificate into the user's kubeconfigs.
type RenewKubeconfigs struct{ Admins []kube.Admin }

// Describe implements Action.
func (RenewKubeconfigs) Describe() Description { return KubeconfigRenewal.Describe() }

func (RenewKubeconfigs) effect(p prediction) {
	p.Admins = slices.Clone(p.Admins)
	for i := range p.Admins {
		p.Admins[i].Expires = p.Taken.Add(certificateLifetime)
	}
}

// UpdateWorkers gives workers their new settings. It stops after a batch in which the settings don't work on a worker.
// Until they work on one worker, each batch only has one.
type UpdateWorkers struct {
	On
	Drain     []Host // if their Nodes are ready by then
	Taint     Taint
	BatchSize int
	Limit     string   // from which BatchSize results, such as "10%"
	Marked    []string // the Nodes among them that get new settings from the controllers; see MarkKubelets
}

// Describe implements Action.
func (a UpdateWorkers) Describe() Description {
	batches := "in batches of up to " + strings.ReplaceAll(a.Limit, "%", "%%")
	return a.describe("update-workers", "Update the workers", append([]Consequence{
		{Restarts, "k0s will restart on %s, " + batches + ". A restart doesn't stop pods.", a.Hosts},
		{EvictsPods, "For the new version, the command drains %s first.", a.Drain},
	}, a.Taint.evictions(a.Drain...)...)...)
}

func (a UpdateWorkers) effect(p prediction) {
	p.eachWorker(a.Hosts, func(w *worker) {
		applySettings(&w.Host)
		w.Service, w.Drift.Running = "active", true
	})
	p.markKubelets(a.Marked, false)
}

// RemoveSyncer uninstalls a syncer that the cluster file no longer enables.
type RemoveSyncer struct{}

// Describe implements Action.
func (RemoveSyncer) Describe() Description {
	namespace := []Host{{ID: kube.SyncerNamespace, Name: kube.SyncerNamespace}}
	return Description{ID: "remove-syncer", Title: "Remove the syncer", Consequences: []Consequence{
		{NoRisk, "The syncer's namespace %s will be deleted, with everything in it.", namespace},
	}}
}

func (RemoveSyncer) effect(p prediction) {
	p.Drift.UnusedSyncer = false
	p.changeObjects(func(o *health.Objects) { o.Syncer, o.SyncerRenewed, o.OwnSyncer = nil, time.Time{}, false })
}
