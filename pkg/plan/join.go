package plan

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// Join is the goal of ha join: a running cluster has these hosts, too.
type Join struct {
	// Hosts has the IDs of the controllers and workers to add. If it's empty, all in the cluster file join.
	Hosts []string
}

func (g Join) next(s *health.Snapshot) Stage {
	if problems := obstacles(s, "join"); len(problems) > 0 {
		return refuse(problems...)
	}
	return grow(s, func(c controller) bool { return len(g.Hosts) == 0 || slices.Contains(g.Hosts, c.ID) })
}

// grow plans the joins of the wanted controllers, and of all workers in the state. The load balancer only sends traffic
// to a controller once it's an etcd voter and its API server is ready.
func grow(s *health.Snapshot, wanted func(controller) bool) Stage {
	g := growthOf(s, wanted, "")
	if len(g.join) == 0 { // it has no seed
		return g.Stage
	}
	g.checkRestarts(s, nil, g.peers)
	g.add(g.join...)
	g.add(UpdatePeers{on(g.peers)}, AllServers)
	g.add(g.configure...)
	g.add(ConfigMap, FileEntries, AwaitWorkers{})
	g.add(g.verify...)
	g.Last = true
	return g.Stage
}

// growth is a stage that adds hosts. Its actions aren't added yet, because a replacement puts its own between them.
type growth struct {
	Stage
	joining                 []controller // that aren't ready members yet
	peers                   []controller // whose unicast peers may change
	join, configure, verify []Action
}

// growthOf returns the problems and the actions of a growth. leaving is the ID of a controller that's being replaced,
// or empty.
func growthOf(s *health.Snapshot, wanted func(controller) bool, leaving string) growth {
	if len(reachable(s)) == 0 {
		return growth{Stage: refuse(sshProblems(unreachable(s))...)}
	}
	seed := chooseSeed(s, reachable(s))
	members, problems := membersOf(s, seed)
	if len(problems) > 0 {
		return growth{Stage: refuse(problems...)}
	}
	g := growth{Stage: Stage{Scope: Scope{Seed: HostOf(seed.Host)}, Checks: []Check{
		BalancersWork, HostsCanFormCluster, InstallationsWork, ReleaseIsAvailable, NodeNamesAreFree, RoutesAreOpen,
	}}}
	controllers := g.chooseControllers(s, members, wanted, leaving)
	g.refuse(g.compareMembers(s, controllers, members, len(g.Problems) == 0)...)
	workers := g.chooseWorkers(s, true)
	g.checkOwnership(s, controllers, workers)

	var (
		voters    = filter(controllers, func(c controller) bool { return isVoter(c, members) })
		newcomers = filter(controllers, func(c controller) bool { return !isVoter(c, members) })
		staying   = filter(controllers, func(c controller) bool { return c.ID != leaving })
		fresh     = on(filter(controllers, isNew), filter(workers, isNewWorker)...)
	)
	if len(newcomers) > 0 {
		g.refuse(checkPeers(s, controllers, members)...)
	}
	g.refuse(slices.Concat(checkVoters(s, voters, newcomers, members), checkSettings(s, seed, voters))...)
	g.refuse(s.Objects.CheckIdle())

	g.joining = filter(except(staying, seed), func(c controller) bool { return !isReady(c, members) })
	g.peers = withNewPeers(s, seed, controllers, voters)
	g.join = []Action{
		PrepareHosts{On: fresh},
		CopyFiles{On: on(filter(controllers, lacksFiles))},
		RunHooks{On: fresh, When: "before"},
		InstallK0s{On: fresh},
		AllowSyncer{Joining: on(newcomers, workers...).Hosts},
	}
	if missesMembers(s, members) { // hosts join through the load balancer
		g.join = append(g.join, ReservedServers)
	}
	g.join = append(g.join, endPreviousMaintenance(s, g.joining), joinControllers(g.joining, members))
	g.configure = []Action{
		JoinWorkers{on(nil, filter(workers, needsStart)...)},
		SyncerLabels,
		ClearTokens{on(controllers, workers...)},
		BackupSchedule,
	}
	g.verify = []Action{
		VerifyCluster{},
		afterHooks(staying, workers),
		DeleteCheckpoints{on(filter(staying, hasCheckpoint))},
	}
	return g
}

// endPreviousMaintenance unmarks the controllers that were out of service when their previous members were removed. A new
// member takes over the EtcdMember with its name, so the syncer would keep the controller drained.
func endPreviousMaintenance(s *health.Snapshot, controllers []controller) Unmark {
	var marked Servers
	for _, o := range s.Objects.EtcdMembers {
		i := slices.IndexFunc(controllers, func(c controller) bool { return c.Name == o.Name })
		if i < 0 || !health.OutOfService(o.DrainedBy) || isVoter(controllers[i], s.Etcd.Members) {
			continue
		}
		server := Server{Host: HostOf(controllers[i].Host), Role: ControllerRole, Member: o.Name}
		if n, found := (Target{Node: o.Node()}).NodeIn(s.Objects.Nodes); found {
			server.Node = n.Name
		}
		marked = append(marked, server)
	}
	return Unmark{marked}
}

// missesMembers reports whether a reachable HAProxy forwards to no member, such as one that isn't running.
func missesMembers(s *health.Snapshot, members []etcd.Member) bool {
	isMember := func(address netip.Addr) bool { _, found := etcd.ByAddress(members, address); return found }
	return slices.ContainsFunc(s.Endpoint.Balancers, func(b health.LoadBalancer) bool {
		return b.SSH == nil && !slices.ContainsFunc(b.EnabledAddresses(), isMember)
	})
}

// chooseControllers returns the reachable controllers that are members or wanted. It tolerates members whose hosts are
// unreachable over SSH if the API shows that they're healthy, so that other controllers can still join.
func (stage *Stage) chooseControllers(s *health.Snapshot, members []etcd.Member,
	wanted func(controller) bool, leaving string) []controller {
	var chosen []controller
	for _, c := range filter(s.Controllers, func(c controller) bool { return c.Listed }) {
		i := slices.IndexFunc(members, c.Runs)
		switch {
		case i < 0 && !wanted(c) && c.Address.IsValid(), // without an address, it could be any member
			i < 0 && c.ID == leaving:
			stage.Scope.Ignored = append(stage.Scope.Ignored, HostOf(c.Host))
		case c.SSH == nil:
			chosen = append(chosen, c)
		case i < 0 || members[i].Idle():
			stage.refuse(c.SSH.Err())
		case doubtAbout(c, members[i], s.Objects) != "":
			stage.refuse(fmt.Errorf("%w: its API server isn't known to be healthy either: %s", c.SSH.Err(),
				doubtAbout(c, members[i], s.Objects)))
		default:
			stage.Scope.Tolerated = append(stage.Scope.Tolerated, HostOf(c.Host))
			stage.warn(c.SSH.Text + ": continuing, because its API server reports ready")
		}
	}
	return chosen
}

// doubtAbout returns why a controller that SSH can't reach isn't known to be healthy, or "". A ready API server shows
// that its etcd member serves linearizable reads, and so has applied all membership changes. The member's own alarms
// aren't needed, because the seed's etcd reports those of the whole cluster.
func doubtAbout(c controller, member etcd.Member, objects *health.Objects) string {
	for _, o := range objects.EtcdMembers {
		if member.HasAddress(o.PeerAddress) && !o.Joined {
			return fmt.Sprintf("EtcdMember %s isn't Joined", o.Name)
		}
	}
	switch {
	case !c.Serves:
		return "it doesn't respond"
	case c.Doubt != nil:
		return c.Doubt.Text
	}
	return ""
}

// checkVoters returns the reasons why etcd can't get another member. The members of newcomers don't have to be healthy,
// and compareMembers checks the voters that the stage doesn't work on.
func checkVoters(s *health.Snapshot, voters, newcomers []controller, members []etcd.Member) []error {
	var ids []uint64
	var joined []etcd.Member
	for _, c := range voters {
		member, _ := etcd.ByAddress(members, c.Address)
		if ids = append(ids, member.ID); !c.Token { // otherwise, the stage waits for its API server
			joined = append(joined, member)
		}
	}
	exempt := func(m etcd.Member) bool { return runsAny(newcomers, m) || !m.Idle() && !runsAny(voters, m) }
	return append(health.NotServing(s, joined...), split(etcd.CanGrow(s.Etcd.SeenBy(ids...), exempt))...)
}

// checkSettings returns an error for each voter that shows that an upgrade or ha init is incomplete.
func checkSettings(s *health.Snapshot, seed controller, voters []controller) []error {
	var problems []error
	for _, c := range voters {
		if !k0s.SameVersion(c.Version, seed.Version) {
			problems = append(problems, fmt.Errorf("%s: it runs k0s %s, but %s runs %s: finish the upgrade with `%s`",
				c.ID, c.Version, seed.ID, seed.Version, s.Selection.Suggest("kubectl ha apply")))
		}
		if err := checkExternalAddress(s, c); err != nil {
			problems = append(problems, err)
		}
	}
	return problems
}

// checkExternalAddress returns an error if a voter doesn't use the load balancer yet.
func checkExternalAddress(s *health.Snapshot, c controller) error {
	if !c.Bypasses {
		return nil
	}
	return fmt.Errorf("%s: its externalAddress isn't the address of the load balancer: run `%s` first", c.ID,
		s.Selection.Suggest("kubectl ha apply"))
}
