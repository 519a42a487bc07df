package plan

import (
	"fmt"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// This file has the stage of Apply that gives running hosts the version and the settings in the cluster file.

// Checks of an update.
const (
	BalancerForwards  Check = "a load balancer without HAProxy hosts forwards all ports"
	SettingsAreValid  Check = "k0s and its components accept the new settings, and the files that those name exist"
	SecretsStayUsable Check = "every API server can read encrypted objects, during the update and after it"
	UpgradeHasSource  Check = "the hosts can get the new k0s"
	WorkersCanDrain   Check = "the pods of workers with a new version, and of controllers with a new role, can be evicted"
)

// diffsOf returns how the hosts and the ClusterConfig object differ from the cluster file. While k0s is in a crash
// loop, each observation can find other differences. So repair stages have no diffs, and the diff of a host with an
// unfinished update is Unstable.
func diffsOf(s *health.Snapshot) []Diff {
	diffs := []Diff{{Subject: clusterConfig(), Changes: s.Drift.Changes}}
	add := func(h health.Host) {
		diffs = append(diffs, Diff{HostOf(h), slices.Concat(h.Drift.Changes, h.Drift.NodeChanges), h.Unfinished.Update})
	}
	for _, c := range filter(s.Controllers, hasCA) {
		add(c.Host)
	}
	for _, w := range s.Workers {
		add(w.Host)
	}
	return diffs
}

// update doesn't restart k0s anywhere until the new settings are checked. Workers come last, because a kubelet can't be
// newer than the API servers. A stage with problems still has its actions, so that the user sees them before a repair.
func (g Apply) update(s *health.Snapshot) Stage {
	stage, voters := rolloutStage(s, obstacles(s, "apply"))
	healthy := len(stage.Problems) == 0
	var (
		newConfig   = ChangesWorkerConfig(s)
		isStale     = func(h health.Host) bool { return newConfig || awaitsRestart(s, h) }
		allWorkers  = stage.chooseUpdatedWorkers(s)
		workers     = filter(allWorkers, func(w worker) bool { return differs(w.Drift) || isStale(w.Host) })
		controllers = inUpdateOrder(s, filter(voters, func(c controller) bool { return differs(c.Drift) }))
		where       = func(condition func(health.Drift) bool) On {
			return on(filter(voters, func(c controller) bool { return condition(c.Drift) }),
				filter(allWorkers, func(w worker) bool { return condition(w.Drift) })...)
		}
		drained = filter(workers, func(w worker) bool { return upgrades(w.Drift) && w.Drift.Running && !g.SkipDrain })
		emptied = filter(controllers, func(c controller) bool { return c.Drift.LosesNode && !g.SkipDrain })
		restart = UpdateControllers{Restarting: restartOf(s, controllers), Drain: on(emptied).Hosts, Taint: taintFor(s, true)}
		object  = UpdateClusterConfig{Losses: lossesOf(s, voters, controllers)}
	)
	if !objectDiffers(s) {
		restart.Losses = object.Losses
	}

	stage.add(StageK0s{On: where(upgrades)})
	stage.addIf(beginsUpgrade(voters), BackUpBeforeUpgrade{})
	stage.add(
		CopyBundles{where(func(d health.Drift) bool { return d.Bundles })},
		UpdateNodes{
			On:      where(func(d health.Drift) bool { return len(d.NodeChanges) > 0 && !d.LosesNode }),
			Evicted: where(func(d health.Drift) bool { return d.Evicts }).Hosts,
		},
	)
	marked := nodesOf(s, on(voters, s.Workers...), func(h health.Host) bool { return isStale(h) && !h.Leaving })
	stage.addIf(newConfig && len(marked) > 0, MarkKubelets{marked})
	stage.addIf(objectDiffers(s), object)
	stage.add(restart, DeleteNodes{where(losesNode)})
	// The controllers' own kubelets have started before k0s's leader had the new settings for them.
	kubelets := filter(voters, func(c controller) bool { return c.Node != "" && !c.Drift.LosesNode && isStale(c.Host) })
	stage.add(RestartControllers{
		Restarting: restartOf(s, inUpdateOrder(s, kubelets)), Marked: nodesOf(s, on(kubelets), isStale),
	})
	stage.add(UpdateWorkers{
		On: on(nil, workers...), Drain: on(nil, drained...).Hosts, Marked: nodesOf(s, on(nil, workers...), isStale),
		BatchSize: batchSize(s, len(allWorkers)), Limit: batchLimit(s), Taint: taintFor(s, false),
	})
	stage.addIf(len(stage.Actions) > 0, VerifyCluster{})

	if healthy {
		stage.refuse(checkDrift(s, voters, controllers, workers)...)
		stage.refuse(checkSyncerKeepsNode(s, where(losesNode)))
		stage.Checks = append(stage.Checks, BalancerForwards, SettingsAreValid, SecretsStayUsable, UpgradeHasSource,
			WorkersCanDrain)
	}
	return stage
}

// nodesOf returns the names of the existing Nodes of the hosts that meet a condition.
func nodesOf(s *health.Snapshot, hosts On, condition func(health.Host) bool) []string {
	var names []string
	for _, h := range s.Hosts() {
		if n, found := s.NodeOf(h); found && HostOf(h).In(hosts.Hosts) && condition(h) {
			names = append(names, n.Name)
		}
	}
	return names
}

// awaitsRestart reports whether an earlier run has changed the settings of a host's kubelet, but hasn't restarted it.
func awaitsRestart(s *health.Snapshot, h health.Host) bool {
	n, _ := s.NodeOf(h)
	return n.AwaitsRestart
}

// chooseUpdatedWorkers returns the workers that can be updated now. One worker must not block all other hosts.
func (stage *Stage) chooseUpdatedWorkers(s *health.Snapshot) []worker {
	var chosen []worker
	for _, w := range s.Workers {
		skip := func(list *[]Host, reason string) {
			stage.warn(reason + ": continuing without this worker")
			if !HostOf(w.Host).In(*list) {
				*list = append(*list, HostOf(w.Host))
			}
		}
		switch {
		case w.Leaving, w.SSH == nil && !w.Joined():
			stage.Scope.Ignored = append(stage.Scope.Ignored, HostOf(w.Host))
		case s.WorkerOutOfService(w):
			skip(&stage.Scope.Ignored, w.ID+" is out of service")
		case w.SSH != nil:
			skip(&stage.Scope.Ignored, w.SSH.Text)
		case w.Drift.Unknown != nil:
			stage.refuse(w.Drift.Unknown.Err())
		case !w.Starts() && !w.Unfinished.Update: // someone may be working on the host
			skip(&stage.Scope.Tolerated, w.ID+": k0s isn't running")
		case w.Drift.BadVersion != nil:
			skip(&stage.Scope.Ignored, w.Drift.BadVersion.Text)
		default:
			chosen = append(chosen, w)
		}
	}
	return chosen
}

// inUpdateOrder puts the controllers that may be broken first, because a healthy controller can't restart until those
// work. etcd's leader comes last, so that the leadership only moves once. If the other controllers would deploy
// different workloads, k0s's leader comes even later, so that its successor already has the new manifests and charts.
func inUpdateOrder(s *health.Snapshot, controllers []controller) []controller {
	order := func(c controller) int {
		switch {
		case c.K0sLeader: // it works, even if its update was interrupted
			return 5
		case c.Unfinished.Update:
			return 0
		case !c.Running:
			return 1
		case c.Drift.LosesNode: // its pods may need the Node that another controller gains
			return 4
		case c.MemberID != s.Etcd.Leader():
			return 2
		}
		return 3
	}
	return slices.SortedStableFunc(slices.Values(controllers), func(a, b controller) int { return order(a) - order(b) })
}

// checkDrift returns the reasons why the controllers and workers can't get the settings in the cluster file.
func checkDrift(s *health.Snapshot, voters, controllers []controller, workers []worker) []error {
	causes := []*health.Cause{s.Drift.Unknown, s.Drift.Immutable}
	for _, c := range voters {
		causes = append(causes, c.Drift.Unknown)
	}
	for _, c := range controllers {
		causes = append(causes, c.Drift.BadVersion, c.Drift.Immutable)
	}
	for _, w := range workers {
		causes = append(causes, w.Drift.Immutable)
	}
	var problems []error
	for _, cause := range filter(causes, func(cause *health.Cause) bool { return cause != nil }) {
		problems = append(problems, cause.Err())
	}
	if len(controllers) == 0 {
		return problems
	}
	for _, c := range controllers { // for a local binary, StageK0s checks the skew
		if to, err := k0s.ParseVersion(c.Drift.Upgrade); err == nil {
			problems = append(problems, CheckSkew(s, to))
		}
	}
	return append(problems, health.ManifestsAfterUpdate(s).Errors()...)
}

// CheckSkew returns an error if the controllers' new version would be too new for a Node. That includes the Nodes that
// this run upgrades, because the controllers come first, and a worker's upgrade can fail. Once a controller has the new
// minor version, there's no rollback, so the run has to finish the upgrade.
func CheckSkew(s *health.Snapshot, to k0s.Version) error {
	var from k0s.Version
	for _, c := range filter(s.Controllers, func(c controller) bool { return isVoter(c, s.Etcd.Members) }) {
		if running, err := k0s.ParseVersion(c.Drift.Version); err == nil && from.Before(running) {
			from = running
		}
	}
	tooOld := health.TooOld(s.Objects.Nodes, to, s.Selection)
	if to.Minor <= from.Minor || len(tooOld) == 0 {
		return nil
	}
	names := tooOld[0].Hosts
	return fmt.Errorf("can't upgrade to %s yet: %s would be more than one minor version behind, which k0s doesn't "+
		"support\nIf you no longer need such a host, remove it: `%s`\n"+
		"Otherwise, power it on, and make sure that it's in the cluster file. Set k0s back to %s in that file, and run `%s`",
		to, health.List(names), s.Selection.Suggest("kubectl ha eject "+names[0]), from,
		s.Selection.Suggest("kubectl ha apply"))
}

// ChangesWorkerConfig reports whether a setting changes that workers get from the controllers. A worker only reads
// those settings when k0s starts.
func ChangesWorkerConfig(s *health.Snapshot) bool {
	return s.Drift.WorkerConfig || slices.ContainsFunc(s.Controllers, func(c controller) bool {
		return c.Drift.WorkerConfig && (isVoter(c, s.Etcd.Members) || !s.Etcd.HasQuorum())
	})
}

func upgrades(d health.Drift) bool          { return d.Upgrade != "" }
func differs(d health.Drift) bool           { return len(d.Changes) > 0 }
func objectDiffers(s *health.Snapshot) bool { return len(s.Drift.Changes) > 0 }

// beginsUpgrade reports whether all voters get a new version, and none has had it yet. After that, it's too late for
// the backup that undoes the upgrade.
func beginsUpgrade(voters []controller) bool {
	return len(voters) > 0 && !slices.ContainsFunc(voters, func(c controller) bool {
		return !upgrades(c.Drift) || c.Unfinished.Update && !k0s.SameVersion(c.Drift.PreviousVersion, c.Drift.Version)
	})
}

// hasRestarted reports whether the command has restarted k0s on the controller.
func hasRestarted(c controller, began time.Time) bool {
	return !c.Restarted.IsZero() && !c.Restarted.Before(began)
}

// lossesOf returns the Helm releases that k0s uninstalls or downgrades once the ClusterConfig object has changed, and
// some of the voters have restarted.
func lossesOf(s *health.Snapshot, voters, restarting []controller) Losses {
	var losses Losses
	for _, c := range filter(voters, func(c controller) bool { return c.Drift.InstallsCharts }) {
		charts := c.Drift.Charts
		if c.Drift.Dynamic && s.Drift.Exists { // otherwise, k0s creates the object from k0s.yaml
			charts = s.Drift.Charts
		}
		if HostOf(c.Host).In(on(restarting).Hosts) || c.Drift.Dynamic && objectDiffers(s) {
			losses = losses.with(k0s.Losses(installedReleases(s), charts))
		}
	}
	return losses
}

// installedReleases returns the releases from k0s's configuration. Without an API, it assumes that the charts in the
// controllers' k0s.yaml are installed.
func installedReleases(s *health.Snapshot) []k0s.Release {
	if s.Objects.Unknown == nil {
		return s.Objects.Releases
	}
	var releases []k0s.Release
	for _, c := range s.Controllers {
		for _, chart := range c.Workloads.Charts {
			if r := (k0s.Release{Chart: chart}); c.Workloads.Static && !slices.Contains(releases, r) {
				releases = append(releases, r)
			}
		}
	}
	return releases
}
