package simulator

import (
	"errors"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
)

// This file is like the packages loadbalancer and syncerinstall.

// eachBalancer is like LoadBalancer.Each. It continues without a failed HAProxy that no longer serves clients.
func (r *run) eachBalancer(do func(*host) error) error {
	return r.each(filter(r.file.balancers, r.seen.reached), func(lb *host) error {
		if err := do(lb); r.stopped != nil || r.reaches(lb) || !r.mayContinueWithout(lb) {
			return err
		}
		return nil
	})
}

func (r *run) mayContinueWithout(lb *host) bool {
	return len(r.reachable(without(r.file.balancers, lb))) > 0 && r.route(usersNetwork, lb.address) == nil
}

func (r *run) installHAProxy() error {
	return r.eachBalancer(func(lb *host) error {
		if lb.proxy.installed {
			return nil
		}
		return r.change(lb, "install HAProxy", func() { lb.proxy.installed = true })
	})
}

func (r *run) assignAddress() error {
	kept := r.kept()
	return r.eachBalancer(func(lb *host) error {
		if r.file.kind != twoHAProxies || lb.proxy.virtual == r.file.address && slices.Equal(lb.proxy.kept, kept) {
			return nil
		}
		return r.change(lb, "configure keepalived", func() { lb.proxy.virtual, lb.proxy.kept = r.file.address, kept })
	})
}

// servers is like Scope.servers. If complete is false, there may be other members.
func (r *run) servers(enabled func(*host) bool) (servers []server, complete bool) {
	for _, h := range r.controllers {
		servers = append(servers, server{h.address, enabled(h)})
	}
	for _, address := range r.otherVoters(r.controllers) {
		m, _ := etcd.ByAddress(r.members, address)
		servers = append(servers, server{address, !r.state.StaysDrained(m)})
	}
	return servers, r.members != nil || !r.existed()
}

// setServers is like Kind.Add.
func (r *run) setServers(servers []server, complete bool) error {
	switch {
	case r.file.kind.isExternal():
		return r.addToAppliance(servers)
	case r.file.kind == kubeVIP && len(filter(servers, isEnabled)) == len(servers):
		return r.await(r.seed, "reaches the virtual address", func() bool {
			return r.route(usersNetwork, r.file.address) != nil
		})
	}
	return r.eachBalancer(func(lb *host) error { return r.configureHAProxy(lb, servers, complete) })
}

// addToAppliance adds the enabled servers. Without a program, the user also adds those that don't run yet.
func (r *run) addToAppliance(servers []server) error {
	lb := r.at(r.file.address)
	isMissing := func(s server) bool { return !lb.proxy.server(s.address).enabled }
	if r.file.kind == manual && slices.ContainsFunc(filter(servers, isEnabled), isMissing) {
		if err := r.change(lb, "the user adds all servers", func() {
			for _, s := range servers {
				lb.proxy.set(server{s.address, true})
			}
		}); err != nil {
			return err
		}
	}
	for _, s := range filter(servers, isEnabled) {
		if isMissing(s) {
			if err := r.change(lb, "add "+s.address.String(), func() { lb.proxy.set(s) }); err != nil {
				return err
			}
		}
		if err := r.await(lb, "reaches "+s.address.String(), func() bool {
			return r.route(usersNetwork, s.address) != nil
		}); err != nil {
			return err
		}
	}
	return nil
}

func isEnabled(s server) bool { return s.enabled }

// configureHAProxy is like haproxy.MakePlan and Apply. It enables new servers first, and never removes the last healthy
// one.
func (r *run) configureHAProxy(lb *host, servers []server, complete bool) error {
	if err := r.ask(lb); err != nil {
		return err
	}
	for _, s := range filter(lb.proxy.servers, func(s server) bool { return s.enabled && !complete }) {
		if !slices.ContainsFunc(servers, func(wanted server) bool { return wanted.address == s.address }) {
			servers = with(servers, s)
		}
	}
	if !lb.proxy.running {
		r.changeNow(lb, "configure and start HAProxy", func() {
			lb.proxy.configured, lb.proxy.running, lb.proxy.servers = true, true, servers
		})
	}
	anyHealthy := len(r.healthy(lb)) > 0
	for _, s := range filter(servers, func(s server) bool { return s.enabled && !lb.proxy.server(s.address).enabled }) {
		passes := func() bool { return !anyHealthy || r.passesCheck(lb, s.address) }
		if err := r.await(lb, "has checked "+s.address.String(), passes); err != nil {
			return err
		}
		r.changeNow(lb, "enable "+s.address.String(), func() { lb.proxy.set(s) })
	}
	if sameServers(lb.proxy.servers, servers) {
		return nil
	}
	if err := r.ask(lb); err != nil {
		return err
	}
	stays := func(s server) bool { return s.enabled && r.passesCheck(lb, s.address) }
	if len(r.healthy(lb)) > 0 && !slices.ContainsFunc(servers, stays) {
		return errors.New("it would remove the last healthy server")
	}
	r.changeNow(lb, "remove the other servers", func() { lb.proxy.servers = servers })
	return nil
}

// drain is like LoadBalancer.Pause.
func (r *run) drain(h *host) (resume func() error, err error) {
	if servers, _ := r.servers(r.isMember); len(filter(servers, isEnabled)) == 1 {
		return func() error { return nil }, nil
	}
	resume = func() error {
		return r.eachBalancer(func(lb *host) error {
			return r.change(lb, "enable "+h.name, func() { lb.proxy.set(server{h.address, true}) })
		})
	}
	return resume, r.eachBalancer(func(lb *host) error {
		err := r.await(lb, "has another healthy server", func() bool { return len(without(r.healthy(lb), h)) > 0 })
		if err == nil {
			r.changeNow(lb, "drain "+h.name, func() { lb.proxy.set(server{h.address, false}) })
		}
		return err
	})
}

// installSyncer labels the Nodes that may run the syncer. If install isn't set, it only does that for an existing one.
func (r *run) installSyncer(install bool) error {
	if !r.file.syncer {
		return nil
	}
	r.settle() // until new hosts have their Nodes
	return r.write("set up the syncer", func(s *state) {
		if install {
			s.syncer = r.file.balancers
		}
		hosts := filter(r.controllers, func(h *host) bool { return h.kubelet })
		if len(hosts) == 0 && install {
			hosts = r.workers
		}
		for _, h := range filter(hosts, func(h *host) bool { return objectOf(s.nodes, h).host != nil && len(s.syncer) > 0 }) {
			s.nodes = changed(s.nodes, h, func(o *object) { o.runsSyncer = true })
		}
	})
}
