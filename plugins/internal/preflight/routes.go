package preflight

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Routes checks that hosts can reach each other's ports. A refused connection is fine, because it shows that no
// firewall blocks the port.
func Routes(ctx context.Context, cp *controlplane.Scope, lb *loadbalancer.LoadBalancer) []error {
	var routes []route
	toController := func(from machine.Conn, m *controlplane.Controller, port int) {
		r := route{from: from, target: m.Conn, to: netip.AddrPortFrom(m.Address, uint16(port)).String()}
		r.fix = allowPort(m.Machine, port)
		if m.Entry.Address() != m.Address.String() {
			r.guess = m.Conn.Name()
		}
		routes = append(routes, r)
	}
	controllers := cp.Controllers()
	for _, a := range controllers {
		for _, b := range controllers {
			if a != b && !(cp.IsVoter(a) && cp.IsVoter(b)) {
				toController(a.Conn, b, 2380)
			}
		}
	}
	for _, s := range cp.OtherVoters() {
		serves := func(c health.Controller) bool { return c.Address == s.Address && c.Serving() }
		for _, m := range controllers {
			if !cp.IsVoter(m) && slices.ContainsFunc(cp.State.Controllers, serves) { // otherwise, no firewall is the cause
				routes = append(routes, route{from: m.Conn, to: netip.AddrPortFrom(s.Address, 2380).String()})
			}
		}
	}
	ports := lb.Config.Ports
	all := ports.List()
	if lb.Config.Internal() || cp.State.Route.OnControllers { // then controllers join through the seed
		for _, m := range machine.FilterNew(cp.Hosts()) {
			for _, port := range all {
				if m != cp.Seed.Machine && (m.Entry.IsController() || port != ports.ControllerJoin) {
					routes = append(routes, route{from: m.Conn, fix: allowPort(cp.Seed.Machine, port),
						to: netip.AddrPortFrom(cp.Seed.Address, uint16(port)).String()})
				}
			}
		}
	}
	for _, h := range lb.Working() {
		for _, m := range controllers {
			for _, port := range all {
				toController(h.Conn, m, port)
			}
		}
		// A virtual IP may only appear once HAProxy is running, so test the address only if the host already has it.
		// The firewall's ports are opened in a later step.
		if address, err := netip.ParseAddr(lb.Config.Address); err == nil && !h.Facts.HasFirewall() &&
			slices.Contains(h.Facts.Addresses, address.Unmap()) {
			for _, m := range machine.FilterNew(cp.Hosts()) {
				needed := all
				if !m.Entry.IsController() {
					needed = ports.ForWorkers()
				}
				for _, port := range needed {
					routes = append(routes, route{from: m.Conn, to: netip.AddrPortFrom(address, uint16(port)).String()})
				}
			}
		}
	}
	return machine.Problems(host.Each(ctx, routes, 4*cp.Parallel, func(ctx context.Context, r route) error {
		return r.check(ctx)
	}))
}

// Route checks that a host can reach an address and port.
func Route(ctx context.Context, from machine.Conn, to string) error {
	return route{from: from, to: to}.check(ctx)
}

// route is a connection that a host has to be able to open.
type route struct {
	from   machine.Conn
	to     string
	target machine.Conn // the host with that address; may be nil
	guess  string       // the host, if the file doesn't contain its address
	fix    string       // from allowPort
}

// allowPort returns the end of an error: the command that opens a port in the host's firewall, if it has one.
func allowPort(m *machine.Machine, port int) string {
	switch {
	case m.Facts.UFW:
		return fmt.Sprintf(": on %s, run `ufw allow %d/tcp`", m.Name(), port)
	case m.Facts.Firewalld:
		return fmt.Sprintf(": on %s, run `firewall-cmd --permanent --add-port=%d/tcp && firewall-cmd --reload`",
			m.Name(), port)
	}
	return ""
}

func (r route) check(ctx context.Context) error {
	err := machine.WithDialTimeout(ctx, r.from, func(ctx context.Context) error {
		conn, err := r.from.DialContext(ctx, "tcp", r.to)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	if err == nil || machine.ConnectionRefused(err) {
		return nil
	}
	for _, h := range []machine.Conn{r.from, cmp.Or(r.target, r.from)} { // either may have failed since the inspection
		if _, err := h.Output(ctx, shell.Script("true"), nil); errors.Is(err, host.ErrDisconnected) {
			return fmt.Errorf("%s: %w", h.Name(), host.ErrDisconnected)
		}
	}
	if r.guess != "" {
		return fmt.Errorf("%s: it can't connect to %s, the address found on %s: set privateAddress to another one, "+
			"or allow that in the firewalls between them (%w)%s", r.from.Name(), r.to, r.guess, err, r.fix)
	}
	return fmt.Errorf("%s: it can't connect to %s: allow that in the firewalls between them (%w)%s", r.from.Name(),
		r.to, err, r.fix)
}
