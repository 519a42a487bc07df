package simulator

import (
	"errors"
	"net/netip"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
)

// addressArea has the actions for a new address, and for a load balancer that leaves. applyArea makes the edits.
func addressArea() area { return area{execute: (*run).executeAddress, check: (*run).checkAddress} }

// editAddress gives a running cluster another virtual address, or another external load balancer.
func (s *scenario) editAddress(c *cluster) {
	f := &c.file
	previous := f.address
	switch {
	case !s.hasAddress(c, previous):
		return
	case f.kind == twoHAProxies:
		f.address = s.newAddress()
	case f.kind.isExternal():
		s.setBalancer(c, f.kind)
	default:
		return
	}
	f.previous = previous
	s.tell("The user changes the address in %s.yaml to %s.", c.name, f.address)
}

func (s *scenario) hasAddress(c *cluster, address netip.Addr) bool {
	return slices.ContainsFunc(c.file.controllers, func(h *host) bool {
		return !h.lost && h.hasVotersData() && h.config.external == address
	})
}

// takeBackAddress is what the user does if ha apply hasn't changed the address on any controller.
func (s *scenario) takeBackAddress(c *cluster) {
	if f := &c.file; f.previous.IsValid() && !s.hasAddress(c, f.address) && s.hasAddress(c, f.previous) {
		f.address, f.previous = f.previous, f.address
		s.tell("The user sets the address in %s.yaml back to %s.", c.name, f.address)
	}
}

// replaceBalancer replaces one of two HAProxy hosts.
func (s *scenario) replaceBalancer(c *cluster) {
	if f := &c.file; f.kind == twoHAProxies {
		lb := pick(s, f.staying(f.balancers))
		f.leaving, f.balancers = with(f.leaving, lb), with(f.balancers, s.newHost(c, balancer))
		s.tell("The user adds `reset: true` to %s in %s.yaml, and another load balancer.", lb, c.name)
	}
}

// dropRemovedBalancers is like LoadBalancer.Removed.
func (r *run) dropRemovedBalancers() {
	r.file.balancers = filter(r.file.balancers, func(lb *host) bool {
		return !r.file.leaves(lb) || r.reaches(lb) && lb.proxy.configured || r.route(usersNetwork, lb.address) != nil
	})
}

func (p *proxy) addresses() []netip.Addr {
	return filter(with(p.kept, p.virtual), netip.Addr.IsValid)
}

func (c config) accepts(address netip.Addr) bool {
	return c.external == address || slices.Contains(c.sans, address)
}

// kept is like LoadBalancer.findKept.
func (r *run) kept() []netip.Addr {
	var kept []netip.Addr
	for _, lb := range r.reachable(r.file.balancers) {
		kept = append(kept, filter(lb.proxy.addresses(), func(address netip.Addr) bool {
			accepts := func(h *host) bool { return h.config.accepts(address) }
			return address != r.file.address && !slices.Contains(kept, address) &&
				slices.ContainsFunc(r.reachable(r.file.controllers), accepts)
		})...)
	}
	return kept
}

func (r *run) executeAddress(action plan.Action) error {
	switch a := action.(type) {
	case plan.CertifyAddress:
		return inTurn(r.hostsOf(a.Hosts), func(h *host) error {
			c := h.config
			c.sans = with(c.sans, r.file.address)
			return r.restart(h, c)
		})
	case plan.AwaitNewAddress:
		return inOrder(r.checkNewAddress, func() error { return r.await(r.seed, "has the new address", r.clientsHaveAPI) })
	case plan.MoveKubeconfigs, plan.AwaitPods:
		return r.ask(r.seed) // the world has neither
	case plan.ReleasePrevious:
		stays := func(address netip.Addr) bool { return !slices.Contains(a.Addresses, address.String()) }
		return r.eachBalancer(func(lb *host) error {
			return r.change(lb, "release the previous address", func() {
				if lb.proxy.kept = filter(lb.proxy.kept, stays); !stays(lb.proxy.virtual) {
					lb.proxy.virtual = netip.Addr{}
				}
			})
		})
	case plan.RemoveSyncer:
		return r.write("delete the syncer", func(s *state) { s.syncer = nil })
	case plan.TakeOutBalancer:
		return r.each(r.hostsOf(a.Hosts), r.ask) // plan.ReleaseAddress moves the address
	}
	return errOtherArea
}

// checkNewAddress is like loadbalancer.CheckNewAddress.
func (r *run) checkNewAddress() error {
	api := r.route(usersNetwork, r.file.address)
	return problemIf(api != nil && !slices.Contains(r.controllers, api) && !r.isVoter(api),
		"the new address leads to another server")
}

func (r *run) checkAddress(c plan.Check) error {
	switch c {
	case plan.NewAddressIsOurs:
		return r.checkNewAddress()
	case plan.AddressIsUnneeded:
		return nil // the world has no names
	case plan.BalancerCanLeave:
		if !slices.ContainsFunc(r.reachable(r.file.staying(r.file.balancers)), func(lb *host) bool {
			return r.servesAllMembers(lb) && lb.proxy.virtual == r.file.address
		}) {
			return errors.New("no other load balancer is healthy")
		}
		return nil
	}
	return errOtherArea
}
