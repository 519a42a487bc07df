package plan

import (
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// Init is the goal of ha init: the hosts and the load balancer in the cluster file form a cluster. Running hosts and
// existing objects keep their settings.
type Init struct{}

func (Init) next(s *health.Snapshot) Stage {
	stage := refuse(obstacles(s, "init")...)
	if len(stage.Problems) == 0 {
		stage = withManifests(s, setUp(s, nil), NewManifests)
		stage.require(KubeconfigIsOurs)
		stage.requireIf(len(stage.Problems) == 0, SettingsMatch)
	}
	mayFail := len(stage.Problems) > 0 || !stage.Last // an earlier stage may wait in vain for a quorum
	if mayFail && lacksBalancers(s) && health.NeedsRepair(s) {
		return setUpBalancers(s)
	}
	return stage
}

// lacksBalancers reports whether an existing control plane has an HAProxy host that isn't set up yet.
func lacksBalancers(s *health.Snapshot) bool {
	return slices.ContainsFunc(s.Endpoint.Balancers, isUnconfigured) && slices.ContainsFunc(reachable(s), hasData)
}

func isUnconfigured(b health.LoadBalancer) bool { return b.Setup != nil && b.Setup.Block == nil }

// setUpBalancers only configures HAProxy, and leaves the controllers alone. The commands that repair a controller
// need HAProxy, and the rest of Init needs those repairs.
func setUpBalancers(s *health.Snapshot) Stage {
	seed := chooseSeed(s, inServiceFirst(s))
	failed := filter(except(s.Controllers, seed), func(c controller) bool {
		return c.Listed && (!isReady(c, s.Etcd.Members) || s.ControllerOutOfService(c))
	})
	stage := Stage{
		Scope:  Scope{Seed: HostOf(seed.Host), Ignored: on(failed, s.Workers...).Hosts, WithoutAPI: true},
		Checks: []Check{BalancersCanBeSetUp},
	}
	if s.Etcd.HasQuorum() { // as on any other HAProxy, members that are down have servers, which fail their health checks
		stage.Scope.Members = s.Etcd.Members
	}
	stage.refuse(append(balancersOutOfService(s), balancerProblems(s)...)...)
	stage.checkControllers(s, reachable(s))
	stage.warn("setting up only the load balancer, because a controller needs a repair first")
	stage.add(BalancerPackages, BalancerFirewall, ReservedServers, VirtualAddress)
	stage.addIf(seed.Serving(), HealthCheckCertificate)
	return stage
}

// setUp plans everything that the cluster file has, apart from the ignored workers. The load balancer is set up while
// the first controller starts. The other hosts need it, because join tokens contain its address.
func setUp(s *health.Snapshot, ignored []Host) Stage {
	stage := Stage{Scope: Scope{Ignored: ignored}, Checks: []Check{
		HostsCanFormCluster, InstallationsWork, ReleaseIsAvailable, BalancersCanBeSetUp, RoutesAreOpen, SyncerIsAvailable,
	}}
	stage.refuse(slices.Concat(balancersOutOfService(s), sshProblems(unreachable(s)), balancerProblems(s))...)
	controllers := reachable(s)
	if len(controllers) == 0 {
		stage.chooseWorkers(s, false)
		return stage
	}
	seed := chooseSeed(s, controllers)
	stage.Scope.Seed = HostOf(seed.Host)
	members := stage.findMembers(s, seed, controllers)
	stage.postponeNewWorkers(s, seed, members)
	workers := stage.chooseWorkers(s, hasCA(seed))
	stage.checkOwnership(s, controllers, workers)
	hasCluster := func(c controller) bool { return c.EtcdData || c.Starts() && c.Serving() }
	if hasCA(seed) && !slices.ContainsFunc(controllers, hasCluster) {
		stage.Checks = append(stage.Checks, NoDataWasMovedAside) // k0s would create an empty cluster with the same CA
	}

	var (
		fresh     = on(filter(controllers, isNew), filter(workers, isNewWorker)...)
		stopped   = on(filter(members, func(c controller) bool { return !c.Running }))
		bypassing = filter(members, func(c controller) bool { return c.Bypasses })
		active    = filter(bypassing, func(c controller) bool { return c.Service == "active" })
		joining   = filter(except(controllers, seed), func(c controller) bool { return !isReady(c, stage.Scope.Members) })
		peers     = withNewPeers(s, seed, controllers, members)
		previous  = previousAddresses(s, members)
		retired   = withRetiredKeys(s, workers)
		restarted = on(nil, filter(retired, func(w worker) bool { return w.Starts() && !w.Bypasses })...)
	)
	stage.checkRestarts(s, active, peers)
	// HAProxy hosts have their own checks, which are enough if the cluster had no address before.
	stage.requireIf(len(previous) > 0 || len(active) > 0 && len(s.Endpoint.Balancers) == 0, NewAddressIsOurs)
	// Only a running etcd leads to members that aren't in the file, and only the API knows whether a stopped worker is
	// out of service, or whose Node a retired certificate names. In these cases, the rest is another stage.
	membersUnknown := seed.Stored != nil && len(otherVoters(controllers, seed.Stored.Members)) > 0
	workersUnknown := s.Objects.Unknown != nil && hasCA(seed) &&
		slices.ContainsFunc(workers, func(w worker) bool { return isStopped(w) || s.HasRetiredKeys(w) })
	if len(stopped.Hosts) > 0 && (membersUnknown || workersUnknown) {
		stage.add(StartControllers{stopped}, AwaitAPI{Started: stopped.Hosts})
		stage.Incomplete = nil
		return stage
	}

	stage.add(
		PrepareHosts{On: fresh},
		CopyFiles{On: on(filter(controllers, lacksFiles))},
		RunHooks{On: fresh, When: "before"},
		InstallPackages{Hosts: fresh.Hosts},
		BalancerFirewall,
		SyncerHelper,
	)
	stage.addIf(!hasCA(seed), CreateCluster{one(seed)})
	stage.addIf(hasCA(seed), StartControllers{stopped})
	stage.add(ReservedServers)
	stage.addIf(len(previous) == 0, VirtualAddress)
	stage.addIf(len(stopped.Hosts) > 0 || !seed.Serving(), AwaitAPI{Started: stopped.Hosts})
	if change := (AddExternalAddress{On: on(bypassing), Active: on(active).Hosts}); len(previous) > 0 {
		stage.changeAddress(s, members, change)
	} else {
		stage.add(change)
	}
	stage.addIf(hasCA(seed), APIService) // only clusters that once ran without externalAddress can need it
	stage.add(
		HealthCheckCertificate,
		endPreviousMaintenance(s, joining),
		joinControllers(joining, stage.Scope.Members),
		UpdatePeers{on(peers)},
		AllServers,
		KonnectivityKeepalive,
		StopKubelets{restarted},
		renewKubelets(s, on(nil, retired...)),
		RestartKubelets{On: restarted},
		JoinWorkers{on(nil, filter(workers, needsStart)...)},
		ClearTokens{on(controllers, workers...)},
		BackupSchedule,
		RepointWorkers{on(nil, filter(workers, func(w worker) bool { return w.Bypasses })...)},
		AwaitNodes{On: restarted},
	)
	stage.addIf(s.HasRotated(), KubeconfigKeys)
	stage.add(
		Kubeconfig,
		KubeconfigRenewal,
		ConfigMap,
		Syncer,
		AwaitWorkers{},
	)
	stage.addIf(len(previous) > 0, AwaitPods{From: previous})
	stage.add(VerifyCluster{})
	// A learner keeps its k0s.yaml, and can only be converted once it's a voter.
	stage.Last = !slices.ContainsFunc(joining, func(c controller) bool {
		return c.Bypasses && hasData(c) && !HostOf(c.Host).In(on(members).Hosts)
	})
	stage.addIf(stage.Last,
		afterHooks(controllers, workers),
		DeleteCheckpoints{on(filter(controllers, hasCheckpoint))},
	)
	return stage
}

// withManifests adds the cluster file's manifests to a stage of setUp that ends a plan. In an earlier stage, the API may
// still be too old for them. They come before the syncer, because they may have the network plugin. A restore doesn't
// apply them: it has to bring back the backup's objects, and must not fail because of a manifest.
func withManifests(s *health.Snapshot, stage Stage, manifests Action) Stage {
	needsNetwork := func(a Action) bool { return a == Action(Syncer) || a == Action(AwaitWorkers{}) }
	if i := slices.IndexFunc(stage.Actions, needsNetwork); i >= 0 && stage.Last && s.Options.HasManifests {
		stage.Actions = slices.Insert(stage.Actions, i, manifests)
	}
	return stage
}

// obstacles returns the findings that keep a command from running, in the words of ha status.
func obstacles(s *health.Snapshot, command string) []error {
	return append(health.Obstacles(s, command), health.InMaintenance(s)...).Errors()
}

// findMembers returns the controllers that are members. While k0s is stopped on the seed, every controller with etcd
// data counts as one. In a new cluster, the seed is the first member.
func (stage *Stage) findMembers(s *health.Snapshot, seed controller, controllers []controller) []controller {
	isMember := func(c controller) bool { return c.ID == seed.ID || hasCA(seed) && hasCA(c) && c.EtcdData }
	if !hasCA(seed) || !seed.Running {
		return filter(controllers, isMember)
	}
	members, problems := membersOf(s, seed)
	if len(problems) == 0 {
		problems = stage.compareMembers(s, controllers, members, len(unreachable(s)) == 0)
		isMember = func(c controller) bool { return c.ID == seed.ID || isVoter(c, members) }
	}
	if len(problems) == 0 && len(filter(controllers, isMember)) < len(controllers) {
		// The stage completes the joins of controllers in the file, so their members aren't a problem.
		others := filter(members, func(m etcd.Member) bool { return !m.Idle() || !runsAny(controllers, m) })
		problems = slices.Concat(checkPeers(s, controllers, members), []error{s.Objects.CheckUpgrade()},
			split(etcd.CanAdd(others, s.Etcd.AlarmTexts())))
	}
	stage.refuse(problems...)
	return filter(controllers, isMember)
}

// compareMembers returns the reasons why the controllers don't match etcd's members, or why members that aren't among
// them don't serve clients. Those members keep receiving traffic, and count toward etcd's quorum. complete is false if
// hosts are unreachable, because they would look like members that aren't in the file.
func (stage *Stage) compareMembers(s *health.Snapshot, controllers []controller, members []etcd.Member,
	complete bool) []error {
	problems := health.Misplaced(s, controllers, members)
	if len(problems) > 0 || !complete {
		return problems
	}
	stage.Scope.Members = members
	for _, member := range otherVoters(controllers, members) {
		causes := health.NotServing(s, member)
		if c, _ := s.ControllerOf(member); len(causes) == 0 && !c.Listed {
			stage.warn(fmt.Sprintf("controller %s (%s) isn't in the cluster file: it keeps receiving traffic, but "+
				"this command doesn't manage it", member.Argument(), member.PeerHost()))
		}
		problems = append(problems, causes...)
	}
	return problems
}

// otherVoters returns the voters that none of the controllers runs.
func otherVoters(controllers []controller, members []etcd.Member) []etcd.Member {
	return filter(members, func(m etcd.Member) bool { return !m.Idle() && !runsAny(controllers, m) })
}

// checkPeers returns an error for each member whose unicast peers can't be updated if other controllers join.
func checkPeers(s *health.Snapshot, controllers []controller, members []etcd.Member) []error {
	var problems []error
	for _, m := range filter(otherVoters(controllers, members), func(etcd.Member) bool { return s.Endpoint.Unicast }) {
		problems = append(problems, fmt.Errorf("%s (%s): its %s has to list the new controllers as unicast peers: "+
			"restore SSH access, and add the host to the cluster file", m.Argument(), m.PeerHost(), k0s.ConfigPath))
	}
	return problems
}

// withNewPeers returns the controllers whose unicast peers may change. A joining controller turns on its load
// balancing once the members list it as a peer. The controllers of a new cluster list each other from the start,
// unless a host still has the k0s.yaml of a previous cluster.
func withNewPeers(s *health.Snapshot, seed controller, controllers, members []controller) []controller {
	grows := hasCA(seed) && len(members) < len(controllers)
	stale := slices.ContainsFunc(controllers, func(c controller) bool { return c.StalePeers })
	if s.Endpoint.Unicast && (grows || stale) {
		return controllers
	}
	return nil
}

// checkRestarts refuses to restart running controllers if k0s's next leader could delete workloads. A control plane
// that can't tolerate a failure still gets its new peer, because that may replace a dead controller.
func (stage *Stage) checkRestarts(s *health.Snapshot, converted, withNewPeers []controller) {
	converts := len(converted) > 0
	restarts := converts || len(withNewPeers) > 0 && etcd.Tolerates(etcd.Voters(s.Etcd.Members)) > 0
	findings := health.LeaderChange(s)
	if !restarts || len(findings) == 0 {
		stage.warnOfWorkloads(s)
		return
	}
	for i, f := range findings {
		if converts && len(f.Otherwise) > 0 { // ha apply would have to convert them first, too
			findings[i].Fix, findings[i].Otherwise = f.Otherwise, nil
		}
	}
	stage.refuse(findings.Errors()...)
}

// chooseWorkers returns the workers that the stage works on. In a large cluster, a worker is often down, which must not
// keep a command from working on all other hosts. But a new worker has to be reachable, because its address may be wrong.
func (stage *Stage) chooseWorkers(s *health.Snapshot, clusterExists bool) []worker {
	var chosen []worker
	for _, w := range s.Workers {
		h := HostOf(w.Host)
		node, hasNode := s.NodeOf(w.Host)
		unknown := s.Objects.Unknown != nil // the stage starts the API first, and then finds out
		switch badClaim := checkClaim(s, w); {
		case h.In(stage.Scope.Ignored):
		case w.Leaving && (w.SSH != nil || needsStart(w) || !node.Ready):
			stage.Scope.Ignored = append(stage.Scope.Ignored, h)
		case s.WorkerOutOfService(w):
			stage.Scope.Ignored = append(stage.Scope.Ignored, h)
			stage.warn(w.ID + " is out of service: continuing without this worker")
		case !unknown && s.HasRetiredKeys(w) && badClaim != nil:
			stage.leaveOut(w, badClaim)
		case w.SSH == nil:
			chosen = append(chosen, w)
			if w.Joined() && !unknown && !node.Ready {
				stage.Scope.Tolerated = append(stage.Scope.Tolerated, h)
			}
		case !clusterExists:
			stage.refuse(w.SSH.Err())
		case hasNode || unknown:
			stage.Scope.Tolerated = append(stage.Scope.Tolerated, h)
			stage.warn(w.SSH.Text + ": continuing without this worker")
		default:
			stage.refuse(fmt.Errorf("%w: no Node has the address of this worker, so it seems to be new: bring it up, or "+
				"remove it from the cluster file. If it's already in the cluster, set privateAddress to its Node's address",
				w.SSH.Err()))
		}
	}
	return chosen
}

// postponeNewWorkers leaves out the new workers if they'd be newer than a controller, which k0s doesn't support. The
// stage still does everything else, because ha apply may need that.
func (stage *Stage) postponeNewWorkers(s *health.Snapshot, seed controller, members []controller) {
	older := filter(members, func(c controller) bool { return c.Running && k0s.Older(c.RunningVersion, seed.RunningVersion) })
	if len(older) == 0 {
		return
	}
	for _, w := range filter(newWorkers(s), func(w worker) bool { return !HostOf(w.Host).In(stage.Scope.Ignored) }) {
		stage.leaveOut(w, fmt.Errorf("%s: it would get k0s %s, but %s still runs %s: finish the upgrade with `%s`", w.ID,
			seed.RunningVersion, older[0].Name, older[0].RunningVersion, s.Selection.Suggest("kubectl ha apply")))
	}
}

// leaveOut continues without a worker that the goal includes.
func (stage *Stage) leaveOut(w worker, reason error) {
	stage.Scope.Ignored = append(stage.Scope.Ignored, HostOf(w.Host))
	stage.Incomplete = append(stage.Incomplete, reason)
	stage.warn(fmt.Sprintf("continuing without the worker %s", w.ID))
}

// isReady reports whether a controller is a voter whose API server works.
func isReady(c controller, members []etcd.Member) bool {
	return isVoter(c, members) && c.Running && c.Serving()
}

func lacksFiles(c controller) bool    { return !c.HasJoined() }
func hasCheckpoint(c controller) bool { return c.Unfinished.Checkpoint != nil }
func isNewWorker(w worker) bool       { return !w.Joined() }
func needsStart(w worker) bool        { return !w.Joined() || w.Service != "active" }
