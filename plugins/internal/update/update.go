// Package update carries out the actions and checks of updates and repairs. It also compares the hosts with the cluster file,
// and adds the result to the state. Package execute calls it.
package update

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/node"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/k0sconfig"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

// Updater has the checks and steps of one stage.
type Updater struct {
	cp      *controlplane.Scope
	lb      *loadbalancer.LoadBalancer
	drift   *drift.Drift
	drain   node.Options
	gate    rollout.Gate
	release *machine.Release // set by CheckRelease
}

// New returns an updater for the hosts of a stage, which was planned from the result of Compare.
func New(cp *controlplane.Scope, lb *loadbalancer.LoadBalancer, d *drift.Drift, drain node.Options,
	gate rollout.Gate) *Updater {
	return &Updater{cp: cp, lb: lb, drift: d, drain: drain, gate: gate}
}

// Compare compares all reachable hosts with the cluster file, and adds the result to the state. It changes nothing on
// the hosts.
func Compare(ctx context.Context, cp *controlplane.Scope, goal plan.Apply, known drift.Known) *drift.Drift {
	unlisted := k0sconfig.UnlistedSANs(cp)
	released := machine.Filter(unlisted, func(san string) bool { return slices.Contains(goal.Release, san) })
	s, d := cp.State, drift.CompareHosts(ctx, cp, known, released...)
	for _, u := range d.Controllers {
		if c := cp.Observed(u.Controller); c.Bypasses && c.Configured {
			u.IgnoreAddresses(cp)
		}
	}
	d.CompareNodes(s.Objects.Nodes)
	s.Drift = health.ClusterDrift{Quota: quotaIn(cp.File.Cluster.K0s.Config), UnlistedSANs: unlisted}
	lb := cp.File.LoadBalancer // without HAProxy hosts, the file may just lack its LoadBalancer document
	s.Drift.NeedsSyncer = lb.Syncer.Enabled
	s.Drift.UnusedSyncer = s.Objects.OwnSyncer && !lb.Syncer.Enabled && len(lb.Hosts)+len(s.Route.Removed) > 0
	if s.Objects.Unknown == nil { // otherwise, the request may hang
		s.Drift.Unknown = machine.CauseOf(d.CompareObject(ctx, cp.Timeout))
		s.Drift.Exists, s.Drift.Charts = d.Dynamic.Object != nil, k0s.Charts(d.Dynamic.Object)
		s.Drift.Changes, s.Drift.WorkerConfig = texts(d.Dynamic.Changes), hasWorkerConfig(d.Dynamic.Fields)
		s.Drift.Immutable = machine.CauseOf(checkFields(d.Dynamic.Fields))
	}
	facts := factsOf(cp, d)
	var k0sLeader *controlplane.Controller
	if len(health.LeaderChange(s)) > 0 && cp.Seed != nil && cp.Observed(cp.Seed).Serving() {
		k0sLeader = findK0sLeader(ctx, cp)
	}
	for i := range s.Controllers {
		c := &s.Controllers[i]
		if m := cp.Find(c.ID); c.Listed && m.Inspected {
			_, changed := withSettings(cp, m, quotaFields()...)
			c.Drift, c.K0sLeader = facts[c.ID], m == k0sLeader
			c.Drift.QuotaDiffers = len(changed) > 0
		}
	}
	for i, w := range s.Workers {
		s.Workers[i].Drift = facts[w.ID]
		s.Workers[i].Unfinished.Update = slices.ContainsFunc(d.Workers, func(u *drift.Update) bool {
			return u.ID() == w.ID && u.Service.Interrupted
		})
	}
	return d
}

// findK0sLeader returns the controller that applies manifests and charts now, or nil if that's unknown.
func findK0sLeader(ctx context.Context, cp *controlplane.Scope) *controlplane.Controller {
	k, err := cp.API(ctx)
	if err != nil {
		return nil
	}
	id, _ := k.K0sLeader(ctx)
	for _, m := range cp.Controllers() {
		if id != "" && m.Running() && m.Status().Vars.InvocationID == id {
			return m
		}
	}
	return nil
}

// factsOf returns the result of the comparison by health.Host.ID.
func factsOf(cp *controlplane.Scope, compared *drift.Drift) map[string]health.Drift {
	all := map[string]health.Drift{}
	for _, u := range compared.Failed {
		all[u.ID()] = health.Drift{Unknown: machine.CauseOf(u.Unknown)}
	}
	for _, u := range compared.Hosts() {
		d := health.Drift{
			Changes: texts(u.Changes), Immutable: machine.CauseOf(u.At(checkImmutable(u))),
			Running: u.Running, Bundles: len(bundlesOf(u)) > 0,
			Version: u.Service.Version, Upgrade: u.NewVersion(), BadVersion: machine.CauseOf(u.At(checkVersion(u))),
			PreviousVersion: u.Service.PreviousVersion,
		}
		if u.Controller != nil {
			repair := u.ForRepair(k0sconfig.KeptFlags(cp))
			d.WorkerConfig, d.Charts, d.Dynamic = hasWorkerConfig(u.Fields), k0s.Charts(u.Config), u.UsesObject()
			d.InstallsCharts = (&k0s.Status{Args: u.Install.Flags}).InstallsCharts()
			d.GainsNode, d.LosesNode = u.Entry.RunsKubelet() && !u.HasKubelet(), u.FormerNode != ""
			d.Inherited = texts(u.Inherited())
			d.Repairable, d.RepairDynamic = len(repair.Changes) > 0, repair.UsesObject()
		}
		all[u.ID()] = d
	}
	for _, n := range compared.Nodes {
		d := all[n.Host.ID()]
		d.NodeChanges, d.Evicts = texts(n.Changes), n.Evicts()
		all[n.Host.ID()] = d
	}
	return all
}

func texts(changes []drift.Change) []string {
	var all []string
	for _, c := range changes {
		all = append(all, c.Where+": "+c.Text)
	}
	return all
}

// hasWorkerConfig reports whether one of the fields is a setting that workers get from the controllers.
func hasWorkerConfig(fields []config.Change) bool {
	return slices.ContainsFunc(fields, func(c config.Change) bool {
		return slices.ContainsFunc([]string{"spec.workerProfiles", "spec.featureGates",
			"spec.network.nodeLocalLoadBalancing", "spec.network.clusterDomain",
			"spec.images.pause", "spec.images.repository", "spec.images.default_pull_policy"},
			func(prefix string) bool { return strings.HasPrefix(c.Path, prefix) })
	})
}

// updates returns what has to change on the hosts of an action, in the same order.
func (r *Updater) updates(hosts []plan.Host) []*drift.Update {
	all := r.drift.Hosts()
	var found []*drift.Update
	for _, h := range hosts {
		if i := slices.IndexFunc(all, func(u *drift.Update) bool { return u.ID() == h.ID }); i >= 0 {
			found = append(found, all[i])
		}
	}
	return found
}

// voters returns what has to change on each controller in the stage's scope, which may be nothing.
func (r *Updater) voters() []*drift.Update {
	return machine.Filter(r.drift.Controllers, func(u *drift.Update) bool {
		return slices.Contains(r.cp.Controllers(), u.Controller)
	})
}

// withSettings returns a rollout.Change.Write that copies fields from the cluster file to k0s.yaml, and those of them that
// differ. If none differs, both are empty.
func withSettings(cp *controlplane.Scope, m *controlplane.Controller, paths ...string) (step.Step, []config.Change) {
	if m.Config == nil { // RestartFailed replaces an invalid file as a whole
		return step.Step{}, nil
	}
	object := m.Config.WithFieldsOf(cp.File.Cluster.K0s.Config, paths...)
	changes := cp.File.Cluster.K0s.Changes(object, m.Config, nil)
	if len(changes) == 0 {
		return step.Step{}, nil
	}
	return m.ChangeConfig(object), changes
}

// eachWithSettings calls withSettings for controllers that are about to restart.
func (r *Updater) eachWithSettings(hosts []plan.Host, paths ...string) (writes []step.Step, lines []string) {
	for _, m := range r.cp.FindAll(hosts) {
		write, changes := withSettings(r.cp, m, paths...)
		for _, c := range changes {
			lines = append(lines, fmt.Sprintf("%s: k0s.yaml: %s", m.Name(), c))
		}
		writes, lines = append(writes, write), append(lines, m.Name()+": restart k0s")
	}
	return writes, lines
}
