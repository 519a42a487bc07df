package simulator

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
)

// setUpArea has ha init and ha join. Its longer parts are in area_setup_*.go.
func setUpArea() area {
	return area{
		commands: map[string]func(*run, []string) plan.Goal{
			"init": func(*run, []string) plan.Goal { return plan.Init{} },
			"join": (*run).joinGoal,
		},
		execute: (*run).executeSetUp,
		check:   (*run).checkSetUp,
		random: func(s *scenario, c *cluster) []string {
			switch s.rand.IntN(5) {
			case 0:
				return []string{"join"}
			case 1:
				return []string{"join", pick(s, slices.Concat(c.file.controllers, c.file.workers)).address.String()}
			case 2:
				return []string{"join", s.newHost(c, controller).address.String()}
			}
			return []string{"init"}
		},
	}
}

// joinGoal is like hajoin.Options.Complete.
func (r *run) joinGoal(targets []string) plan.Goal {
	var goal plan.Join
	for _, target := range targets {
		h := r.find(target)
		if goal.Hosts = append(goal.Hosts, h.name); !slices.Contains(r.file.hosts(), h) {
			r.file.add(h)
			r.added = append(r.added, h)
		}
	}
	if r.line = append([]string{"join"}, goal.Hosts...); len(targets) > 0 { // for a rerun, an address may be outdated
		r.file.workers = filter(r.file.workers, func(h *host) bool { return slices.Contains(goal.Hosts, h.name) })
	}
	return goal
}

func (r *run) executeSetUp(action plan.Action) error {
	switch a := action.(type) {
	case plan.Configure:
		return r.configure(a)
	case plan.PrepareHosts, plan.CopyFiles, plan.RunHooks, plan.InstallK0s, plan.AllowSyncer:
		return r.visit(a)
	case plan.InstallPackages:
		return errors.Join(r.visit(a), r.installHAProxy())
	case plan.CreateCluster:
		return inOrder(func() error { return r.install(r.seed, false) }, func() error { return r.start(r.seed) })
	case plan.StartControllers:
		return r.each(r.hostsOf(a.Hosts), r.start)
	case plan.AwaitAPI:
		return r.awaitAPI(r.hostsOf(a.Started))
	case plan.AddExternalAddress:
		return r.addExternalAddress(r.hostsOf(a.Hosts))
	case plan.JoinControllers:
		return r.join(r.hostsOf(a.Hosts), r.hostsOf(a.MayReset))
	case plan.UpdatePeers:
		return r.updatePeers()
	case plan.JoinWorkers:
		return r.joinWorkers(r.hostsOf(a.Hosts))
	case plan.RepointWorkers:
		return r.eachWorker(r.hostsOf(a.Hosts), r.repoint)
	case plan.ClearTokens:
		return r.withdrawTokens(r.hostsOf(a.Hosts))
	case plan.AwaitWorkers:
		return r.eachWorker(filter(r.workers, func(h *host) bool { return !slices.Contains(r.tolerated, h) }), r.awaitNode)
	case plan.VerifyCluster:
		return r.verify()
	}
	return errOtherArea
}

func (r *run) configure(part plan.Configure) error {
	switch part {
	case plan.BalancerPackages:
		return r.installHAProxy()
	case plan.ReservedServers:
		return r.setServers(r.servers(r.isMember))
	case plan.AllServers:
		return r.setServers(r.servers(func(*host) bool { return true }))
	case plan.VirtualAddress:
		return r.assignAddress()
	case plan.ConfigMap:
		return r.write("write the ConfigMap", func(s *state) { s.saved = saved{r.file.address, r.file.balancers} })
	case plan.Syncer, plan.SyncerLabels:
		return r.installSyncer(part == plan.Syncer)
	case plan.FileEntries:
		for _, h := range filter(r.added, func(h *host) bool { return !slices.Contains(r.cluster.file.hosts(), h) }) {
			r.cluster.file.add(h)
		}
		return nil
	}
	return r.ask(r.seed) // the world doesn't have the other parts
}

// visit stands for an action that needs its hosts, but changes nothing that the world has.
func (r *run) visit(a plan.Action) error {
	hosts := r.hostsOf(a.Describe().Hosts)
	visit := func(h *host) error {
		err := r.ask(h)
		if err == nil {
			r.checkTouch(h)
		}
		return err
	}
	return errors.Join(r.each(filter(hosts, isController), visit), r.eachWorker(hosts, visit))
}

func isController(h *host) bool { return h.role == controller }

func (r *run) start(h *host) error {
	if !h.installed {
		return fmt.Errorf("%s: k0s has no service", h)
	}
	return r.change(h, "start k0s", h.start)
}

// install writes a controller's k0s.yaml, and installs its service.
func (r *run) install(h *host, needsToken bool) error {
	c := r.configFor(h)
	isKnown := !slices.ContainsFunc(r.controllers, func(other *host) bool {
		known := r.inspected(other).config
		return other != h && known.unicast && !slices.Contains(known.peers, h.address)
	})
	c.balances = c.balances && isKnown
	return inOrder(
		func() error { return r.inheritKeys(h) },
		func() error {
			return r.change(h, "write k0s.yaml", func() { h.config, h.outdated = c, r.seed.outdated })
		},
		func() error { return r.change(h, "install the service", func() { h.install(needsToken) }) })
}

// configFor is like k0sconfig.WithAddresses.
func (r *run) configFor(h *host) config {
	c := config{address: h.address}
	switch {
	case r.file.kind.isK0s():
		c.virtual, c.balances, c.unicast = r.file.address, true, r.file.kind == unicast
	case r.file.kind != none:
		c.external = r.file.address
		base := h.config
		if !base.exists() && r.seed != nil {
			base = r.seed.config
		}
		if c.sans = base.sans; base.external.IsValid() && !c.accepts(base.external) {
			c.sans = with(c.sans, base.external)
		}
	}
	if c.unicast {
		c.peers = r.peersOf(h, r.controllers)
	}
	return c
}

func (r *run) peersOf(h *host, controllers []*host) []netip.Addr {
	peers := r.otherVoters(controllers)
	for _, other := range without(controllers, h) {
		peers = append(peers, other.address)
	}
	slices.SortFunc(peers, netip.Addr.Compare)
	return peers
}

// otherVoters returns the addresses of the known voters that aren't among the controllers.
func (r *run) otherVoters(controllers []*host) []netip.Addr {
	var addresses []netip.Addr
	for _, m := range r.members {
		if !m.Idle() && !slices.ContainsFunc(controllers, func(h *host) bool { return m.HasAddress(h.address) }) {
			addresses = append(addresses, netip.MustParseAddr(m.PeerHost()))
		}
	}
	return addresses
}

// isVoter is like Controller.Voter.
func (r *run) isVoter(h *host) bool {
	m, found := etcd.ByAddress(r.members, h.address)
	return found && !m.Idle()
}

// isMember is like Scope.IsMember.
func (r *run) isMember(h *host) bool {
	seen := r.inspected(h)
	return h == r.seed || r.isVoter(h) || r.members == nil && r.existed() && seen.ca != "" && seen.data != nil
}

// existed reports whether there was a control plane before the stage.
func (r *run) existed() bool { return r.inspected(r.seed).ca != "" }

func (r *run) awaitReady(h *host) error { return r.await(h, "is ready", h.serves) }

func (r *run) awaitNode(h *host) error {
	return r.await(r.seed, "has a ready Node for "+h.name, func() bool { return r.hasAPI() && r.isReady(h, r.seed) })
}

func (r *run) awaitAPI(started []*host) error {
	if err := r.awaitReady(r.seed); err != nil {
		return err
	}
	r.members = membersOf(r.seed.data)
	observed := filter(r.state.Controllers, func(c health.Controller) bool {
		return slices.Contains(r.controllers, r.find(c.ID))
	})
	if problems := health.Misplaced(r.state, observed, r.members); len(problems) > 0 {
		return errors.Join(problems...)
	}
	return r.each(filter(started, r.isVoter), r.awaitReady)
}

func (r *run) addExternalAddress(hosts []*host) error {
	for _, h := range hosts {
		if err := r.restart(h, r.configFor(h)); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) updatePeers() error {
	hosts := filter(r.controllers, func(h *host) bool { return r.hasStalePeers(h, r.controllers) })
	balancing := filter(hosts, func(h *host) bool { return h.config.balances })
	for _, h := range append(balancing, filter(hosts, func(h *host) bool { return !h.config.balances })...) {
		s, err := r.read()
		if err != nil {
			return err
		}
		c := r.configFor(h)
		isAbsent := func(m etcd.Member) bool {
			return !slices.ContainsFunc(r.controllers, func(other *host) bool { return m.HasAddress(other.address) })
		}
		members := membersOf(&data{state: *s})
		mayRestart := etcd.CanSpareVoter(members, isAbsent)
		switch {
		case !mayRestart && !h.lacksPeer(c.peers):
			err = r.change(h, "write k0s.yaml", func() { h.config = c })
		case !mayRestart && etcd.Tolerates(etcd.Voters(members)) > 0:
			err = plan.PeersRefusal(h.name, members, isAbsent)
		default:
			err = r.restart(h, c)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkOthers is like rollout.checkOthers.
func (r *run) checkOthers(h *host) error {
	others := filter(without(r.controllers, h), r.isVoter)
	if err := r.ask(h); err != nil || len(others) == 0 || !h.etcdRuns {
		return err
	}
	exempt := func(m etcd.Member) bool {
		other := first(r.controllers, func(other *host) bool { return m.HasAddress(other.address) })
		return other == h || other != nil && !r.isVoter(other) || other == nil && !m.Idle()
	}
	ready := filter(r.reachable(others), (*host).serves)
	return errors.Join(problemIf(len(ready) < len(others), "another controller is unhealthy"),
		etcd.CanRestart(viewsOf(ready), exempt))
}

// restart is like rollout.Restart.
func (r *run) restart(h *host, c config) error {
	if err := r.checkOthers(h); err != nil {
		return err
	}
	previous := h.config
	resume, err := r.drain(h)
	if err == nil {
		err = r.change(h, "write k0s.yaml", func() { h.config = c })
	}
	if err == nil {
		if err = r.checkOthers(h); err != nil {
			_ = r.change(h, "write the previous k0s.yaml", func() { h.config = previous }) // the restart has already failed
		}
	}
	if err == nil {
		r.tell("%s: restart k0s", h)
		r.checkRestart(h)
		err = r.awaitReady(h)
	}
	return errors.Join(err, resume())
}

func (r *run) joinWorkers(hosts []*host) error {
	t, err := r.createToken(worker)
	if err != nil {
		return err
	}
	err = r.eachWorker(hosts, func(h *host) error {
		if r.inspected(h).ca == "" {
			if err := r.change(h, "write a token, and install the service", func() { h.token = t; h.install(true) }); err != nil {
				return err
			}
		}
		if err := r.change(h, "restart k0s", h.restart); err != nil {
			return err
		}
		r.tolerated = without(r.tolerated, h)
		return r.awaitNode(h)
	})
	return errors.Join(err, r.withdrawTokens(hosts))
}

func (r *run) repoint(h *host) error {
	return inOrder(
		func() error { return r.change(h, "stop k0s", h.stop) },
		func() error { return r.change(h, "change the kubelet's server", func() { h.server = r.file.address }) },
		func() error { return r.start(h) })
}

// verify also finds out that an unreachable worker is new, if the API was down before the stage.
func (r *run) verify() error {
	if err := r.await(r.seed, "has a healthy cluster", r.isVerified); err != nil {
		return err
	}
	for _, h := range r.tolerated {
		if h.role == worker && !r.seen.reached(h) && objectOf(r.seed.data.nodes, h).host == nil {
			r.incomplete = append(r.incomplete, errors.New(noResponse(h)))
		}
	}
	return nil
}

// isVerified is like the checks in Executor.verifications.
func (r *run) isVerified() bool {
	if !r.hasAPI() || !r.clientsHaveAPI() || !r.allVotersFollow(r.seed.leader) {
		return false
	}
	fails := func(h *host) bool {
		return !r.reaches(h) || !h.serves() || h.leader != r.seed.leader || h.kubelet && !r.isReady(h, r.seed) ||
			slices.ContainsFunc(r.reachable(r.file.balancers), func(lb *host) bool { return !slices.Contains(r.healthy(lb), h) })
	}
	holders := filter(r.holders(usersNetwork, r.file.address), func(h *host) bool {
		return h.role == balancer || slices.Contains(r.controllers, h)
	})
	return !slices.ContainsFunc(r.controllers, fails) && len(holders) < 2 &&
		len(filter(r.seed.data.members, isVoter)) == len(r.seed.data.members)
}

// clientsHaveAPI is like LoadBalancer.Reach.
func (r *run) clientsHaveAPI() bool {
	api := r.route(usersNetwork, r.clientAddress())
	return api != nil && api.serves() && api.ca == r.seed.ca
}

// clientAddress is the address of the load balancer, or else that of the seed.
func (r *run) clientAddress() netip.Addr {
	if r.file.kind == none {
		return r.seed.address
	}
	return r.file.address
}
