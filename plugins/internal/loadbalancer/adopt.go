package loadbalancer

import (
	"context"
	"net"
	"net/netip"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// FindSections looks for the user's own sections for the control plane, on the hosts that have no managed block yet.
// controllers are all addresses of the controllers. If sections can't be replaced, Check says why.
func (lb *LoadBalancer) FindSections(ctx context.Context, controllers []netip.Addr) {
	_ = lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error {
		if h.adoption = nil; !h.installed() || h.block() != nil {
			return nil
		}
		current, err := lb.client(h, h.certified).Current(ctx)
		if err == nil {
			h.adoption, err = lb.adopt(ctx, h, current, controllers)
		}
		return err
	})
}

// needsConsent reports whether the managed block would replace sections of the user, who hasn't agreed to that.
func (h *HAProxyMachine) needsConsent() bool {
	return h.adoption != nil && h.adoption.Found() && !h.adoptable
}

// adopt finds the sections that the managed block replaces.
func (lb *LoadBalancer) adopt(
	ctx context.Context, h *HAProxyMachine, current *haproxy.Current, controllers []netip.Addr,
) (*haproxy.Adoption, error) {
	cluster := haproxy.Cluster{Ports: haproxy.Ports(lb.Config.Ports), Addresses: lb.clientAddresses(ctx, h)}
	servers, err := current.UserServers(cluster.Ports)
	if err != nil {
		return nil, err
	}
	var others []string
	for _, server := range servers {
		if h.reaches(ctx, server, controllers) {
			cluster.Controllers = append(cluster.Controllers, server)
		} else {
			others = append(others, server)
		}
	}
	if len(cluster.Controllers) > 0 {
		responds := make([]bool, len(others))
		_ = host.Each(ctx, others, lb.Parallel, func(ctx context.Context, server string) error {
			responds[slices.Index(others, server)] = machine.CompletesHandshake(ctx, h.Conn, server)
			return nil
		})
		for i, server := range others {
			if responds[i] {
				cluster.Unrelated = append(cluster.Unrelated, server)
			}
		}
	}
	return haproxy.Adopt(current, cluster)
}

// clientAddresses returns the host's addresses that clients, workers and controllers connect to.
func (lb *LoadBalancer) clientAddresses(ctx context.Context, h *HAProxyMachine) []netip.Addr {
	// Another check reports a name that can't be resolved.
	addresses, _ := machine.Resolve(ctx, h.Conn, lb.Config.Address)
	addresses = slices.DeleteFunc(addresses, func(a netip.Addr) bool {
		return !slices.Contains(h.Facts.Addresses, a) && a != lb.VirtualAddress()
	})
	if len(addresses) == 0 {
		return h.Facts.Addresses // NAT may forward connections to any of them
	}
	slices.SortFunc(addresses, netip.Addr.Compare)
	return slices.Compact(addresses)
}

// reaches reports whether HAProxy reaches a controller at the server's address, which is HOST:PORT.
func (h *HAProxyMachine) reaches(ctx context.Context, server string, controllers []netip.Addr) bool {
	name, _, _ := net.SplitHostPort(server)
	addresses, _ := machine.Resolve(ctx, h.Conn, name) // if this fails, HAProxy can't reach the server either
	// Some addresses exist on several hosts, such as Docker's 172.17.0.1. If this host has one, HAProxy reaches this
	// host.
	isLocal := func(a netip.Addr) bool { return a.IsLoopback() || slices.Contains(h.Facts.Addresses, a) }
	if slices.ContainsFunc(addresses, isLocal) {
		own, _ := netip.ParseAddr(h.Entry.Address())
		return slices.Contains(controllers, own)
	}
	return slices.ContainsFunc(addresses, func(a netip.Addr) bool { return slices.Contains(controllers, a) })
}
