package simulator

import (
	"net/netip"
	"slices"
)

// kind is a kind of load balancer.
type kind int

const (
	oneHAProxy kind = iota
	twoHAProxies
	external // with a program that adds servers
	manual   // like external, but the user makes the changes that the command asks for
	kubeVIP  // the user's kube-vip assigns the address to a controller
	multicast
	unicast
	none
)

func (k kind) String() string {
	return [...]string{
		"one HAProxy", "two HAProxies", "an external load balancer", "an external load balancer without a program",
		"kube-vip", "k0s's own load balancing", "k0s's own load balancing with unicast", "no load balancer",
	}[k]
}

// anyKind returns a random kind. Those that the user runs share one chance, because commands do little with them.
func (s *scenario) anyKind() kind {
	k := pick(s, []kind{oneHAProxy, twoHAProxies, external, multicast, unicast, none})
	if k == external {
		return pick(s, []kind{external, manual, kubeVIP})
	}
	return k
}

// isExternal reports whether it's an appliance.
func (k kind) isExternal() bool { return k == external || k == manual }

// isK0s reports whether it's k0s's own load balancing.
func (k kind) isK0s() bool { return k == multicast || k == unicast }

// isInternal reports whether the controllers have no externalAddress.
func (k kind) isInternal() bool { return k.isK0s() || k == none }

// proxy is HAProxy and keepalived on a host, or an appliance.
type proxy struct {
	installed, configured, running bool
	servers                        []server
	virtual                        netip.Addr
	kept                           []netip.Addr // previous virtual addresses
}

type server struct {
	address netip.Addr
	enabled bool
}

// setBalancer gives a cluster's file a new load balancer.
func (w *world) setBalancer(c *cluster, k kind) {
	f := &c.file
	switch f.kind = k; k {
	case oneHAProxy:
		f.balancers = []*host{w.newHost(c, balancer)}
		f.address = f.balancers[0].address
	case twoHAProxies:
		f.balancers, f.address = []*host{w.newHost(c, balancer), w.newHost(c, balancer)}, w.newAddress()
	case external, manual:
		h := w.newHost(c, appliance)
		h.proxy, f.address = proxy{installed: true, configured: true, running: true}, h.address
	case kubeVIP:
		f.address = w.newAddress()
		w.kubeVIPs = append(w.kubeVIPs, f.address)
	case multicast, unicast:
		f.address = w.newAddress()
	}
}

// route returns the controller whose API server accepts a connection from a network, or nil. The API server may not be
// ready.
func (w *world) route(network int, address netip.Addr) *host {
	var candidates []*host
	switch holders := w.holders(network, address); {
	case len(holders) == 0:
	case holders[0].role != controller:
		candidates = w.backends(holders[0])
	case holders[0].address == address, slices.Contains(w.kubeVIPs, address):
		candidates = holders
	default: // k0s forwards to the API servers that the holder knows
		candidates = filter(w.hosts, func(h *host) bool {
			return h.isIn(network) && holders[0].data != nil && holders[0].data.memberAt(h.address).id != 0
		})
	}
	if ready := first(candidates, (*host).serves); ready != nil {
		return ready
	}
	return first(candidates, func(h *host) bool { return h.ready })
}

// holders returns the hosts in a network that have an address. With unicast, keepalived only yields to a controller
// that sends it packets.
func (w *world) holders(network int, address netip.Addr) []*host {
	var holders []*host
	for _, h := range w.hosts {
		if !h.isIn(network) || !address.IsValid() {
			continue
		}
		wants := h.address == address || h.proxy.running && (h.proxy.virtual == address || slices.Contains(h.proxy.kept, address)) ||
			h.loaded.balances && h.loaded.virtual == address && h.ready ||
			h.loaded.external == address && h.serves() && slices.Contains(w.kubeVIPs, address) // it needs a Lease
		yields := wants && slices.ContainsFunc(holders, func(other *host) bool {
			return !other.loaded.unicast || slices.Contains(other.loaded.peers, h.address)
		})
		if wants && !yields {
			holders = append(holders, h)
		}
	}
	return holders
}

// backends returns the hosts that a load balancer can send connections to.
func (w *world) backends(lb *host) []*host {
	var hosts []*host
	for _, s := range lb.proxy.servers {
		if h := w.at(s.address); lb.proxy.running && s.enabled && h != nil && lb.reaches(h) {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

// healthy returns the backends that pass the load balancer's health checks.
func (w *world) healthy(lb *host) []*host { return filter(w.backends(lb), (*host).serves) }

// passesCheck reports whether an address would pass the load balancer's health checks.
func (w *world) passesCheck(lb *host, address netip.Addr) bool {
	h := w.at(address)
	return h != nil && lb.reaches(h) && h.serves()
}

func (p *proxy) server(address netip.Addr) server {
	return first(p.servers, func(s server) bool { return s.address == address })
}

func (p *proxy) set(s server) { p.servers = replaced(p.servers, p.server(s.address), s) }

// syncerHost returns the host that runs the syncer of an API server's control plane, or nil.
func (w *world) syncerHost(api *host) *host {
	if len(api.data.syncer) == 0 {
		return nil
	}
	return first(api.data.nodes, func(o object) bool { return o.runsSyncer && w.isReady(o.host, api) }).host
}

// syncedServers returns the servers that the syncer wants a load balancer to have, like syncer/decide.go. It refuses to
// remove several healthy servers at once, or to leave none enabled.
func (w *world) syncedServers(api, lb *host) []server {
	var servers []server
	for _, o := range api.data.etcdMembers {
		present := lb.proxy.server(o.address)
		s := server{o.address, o.mark == "" && (present.enabled || w.passesCheck(api, o.address))}
		if s.enabled || present.address.IsValid() {
			servers = append(servers, s)
		}
	}
	vanished := filter(w.healthy(lb), func(h *host) bool {
		return !slices.ContainsFunc(servers, func(s server) bool { return s.address == h.address })
	})
	if len(vanished) > 1 || !slices.ContainsFunc(servers, func(s server) bool { return s.enabled }) {
		return lb.proxy.servers
	}
	return servers
}

func sameServers(a, b []server) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(s server) bool { return !slices.Contains(b, s) })
}
