package loadbalancer

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/keepalived"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// This file is about a new address for the control plane, and the previous ones.

// findKept returns the previous virtual addresses. A load balancer must not make the others take any address that it
// likes, so a controller's certificate has to contain it, and it must not belong to a host.
func (lb *LoadBalancer) findKept(cp *controlplane.Scope) []netip.Addr {
	var kept []netip.Addr
	for _, h := range lb.Hosts {
		for _, address := range h.virtual {
			isIt := func(text string) bool { return config.SameAddress(text, address.String()) }
			certified := slices.ContainsFunc(cp.All.Listed, func(m *controlplane.Controller) bool {
				return isIt(m.Config.ExternalAddress()) || slices.ContainsFunc(m.Config.SANs(), isIt)
			})
			taken := isIt(lb.Config.Address) || lb.Config.HasHost(address.String()) ||
				cp.State.Identity().HasController(address) ||
				slices.ContainsFunc(cp.File.Cluster.Hosts, func(e *config.HostEntry) bool { return isIt(e.Address()) })
			if certified && !taken && !slices.Contains(kept, address) {
				kept = append(kept, address)
			}
		}
	}
	return kept
}

// HasAddress reports whether an address is that of the control plane, or a previous virtual address.
func (lb *LoadBalancer) HasAddress(address string) bool {
	return config.SameAddress(address, lb.Config.Address) ||
		slices.ContainsFunc(lb.Kept, func(kept netip.Addr) bool { return config.SameAddress(address, kept.String()) })
}

func (lb *LoadBalancer) isOurs(address netip.Addr) bool { return lb.HasAddress(address.String()) }

// CheckNewAddress returns an error if a host can't resolve the new address, or if other servers respond there. A
// restored copy has the same CA, so it compares the certificates themselves.
func CheckNewAddress(ctx context.Context, cp *controlplane.Scope) []error {
	address := cp.File.LoadBalancer.Address
	err := machine.Each(ctx, cp.Hosts(), cp.Parallel, func(ctx context.Context, m *machine.Machine) error {
		return m.CheckResolves(ctx, address)
	})
	if err == nil {
		_, err = probeNewAddress(ctx, cp)
	}
	return machine.Problems(err)
}

func probeNewAddress(ctx context.Context, cp *controlplane.Scope) (health.Forwarding, error) {
	servers, _ := cp.AllServers()
	f := probe(ctx, cp, servers)
	if f.ReachesOthers() {
		return f, fmt.Errorf("the new address %s leads to a server that isn't one of the controllers, such as another "+
			"cluster or a load balancer that terminates TLS: correct the cluster file, or the load balancer", f.Address)
	}
	return f, nil
}

// AwaitNewAddress waits until the new address leads to the controllers, also from the workers.
func AwaitNewAddress(cp *controlplane.Scope) step.Step {
	lb := cp.File.LoadBalancer
	check := func(ctx context.Context) error {
		f, err := probeNewAddress(ctx, cp)
		if err != nil {
			return err
		}
		if ports := f.Unforwarded(); len(ports) > 0 {
			return fmt.Errorf("no connection reached %s of a controller: check the load balancer", health.PortList(ports))
		}
		workers := machine.Filter(cp.Workers(), func(m *machine.Machine) bool { return !cp.Tolerates(m) })
		return machine.Each(ctx, workers, cp.Parallel, func(ctx context.Context, m *machine.Machine) error {
			for _, port := range lb.Ports.ForWorkers() {
				if !opens(ctx, m.Conn, lb, port, true) {
					return fmt.Errorf("it can't connect to %s: check its routes and the firewalls", hostPort(lb.Address, port))
				}
			}
			return nil
		})
	}
	return step.Step{ReadOnly: true, Run: func(ctx context.Context) error {
		return cp.AwaitEvery(ctx, probeInterval, lb.Address+" leads to the controllers", check)
	}}
}

// CheckUnneeded returns an error if the control plane's address is a name for one of these previous addresses.
func CheckUnneeded(ctx context.Context, cp *controlplane.Scope, previous []string) error {
	address := cmp.Or(cp.File.Cluster.K0s.Config.ExternalAddress(), cp.File.LoadBalancer.Address)
	found, err := resolve(ctx, cp.Seed, address)
	for _, a := range found {
		if slices.Contains(previous, a.String()) {
			return fmt.Errorf("can't release %s, because %s resolves to it: point that name at another load balancer "+
				"first, or keep the address and its load balancers", a, address)
		}
	}
	return err
}

// ReleasePrevious removes previous virtual addresses from keepalived's configuration.
func ReleasePrevious(lb *LoadBalancer, addresses []string) step.Step {
	release := func(ctx context.Context, h *HAProxyMachine) error {
		before, err := h.readIncluded(ctx)
		after := before
		for _, address := range h.virtual {
			if slices.Contains(addresses, address.String()) {
				after = keepalived.Without(after, address)
			}
		}
		switch {
		case err != nil || bytes.Equal(before, after):
			return err
		case len(keepalived.Addresses(after)) == 0:
			return h.Conn.Script(ctx, keepalived.Remove())
		}
		return h.configureKeepalived(ctx, after)
	}
	return step.Step{Run: func(ctx context.Context) error { return lb.Each(ctx, release) }}
}
