package observe

import (
	"context"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// This file adds the facts that only reboots and maintenance need.

// AddServers adds the facts to the state that plan.ServersOf needs.
func (o *Observer) AddServers(ctx context.Context) {
	s, lb := o.state, o.LoadBalancer(o.Scope())
	o.eachMachine(func(h *health.Host, m *machine.Machine) {
		h.KnownAs = []string{m.Entry.Address()}
		if m.Facts != nil {
			h.BootID = m.Facts.BootID
		}
	})
	observed := s.Endpoint.Balancers // lacks the load balancers that have failed during the run
	s.Endpoint.Balancers, s.Endpoint.FailsOver = nil, lb.FailsOver()
	for _, h := range slices.Concat(lb.Hosts, lb.Unreachable) {
		var b health.LoadBalancer
		if i := slices.IndexFunc(observed, func(b health.LoadBalancer) bool { return b.ID == h.Entry.Conn.ID() }); i >= 0 {
			b = observed[i]
		}
		if b.ID == "" || b.SSH != nil { // a host can reboot although the state of its HAProxy is unknown
			b.Host = machine.Observed(h.Entry.Conn, h.Facts, h.Problem)
		}
		b.KnownAs = []string{h.Entry.Address()}
		if h.Problem == nil {
			b.BootID, b.KnownAs, b.Active = h.Facts.BootID, append(b.KnownAs, h.Facts.Hostname), lb.Active(ctx, h)
		}
		if i := slices.IndexFunc(o.workers, func(m *machine.Machine) bool { return isSameHost(h, m) }); i >= 0 {
			b.Worker = o.workers[i].Entry.Conn.ID()
		}
		s.Endpoint.Balancers = append(s.Endpoint.Balancers, b)
	}
}

// isSameHost reports whether a load balancer is also a worker. If their entries have different connections, the boot ID
// shows that. Unlike a name or an address, another host can't guess a boot ID. Only containers share one.
func isSameHost(h *loadbalancer.HAProxyMachine, m *machine.Machine) bool {
	return h.Entry.Conn.LeadsTo(m.Entry.Conn) || h.Facts != nil && m.Facts != nil && h.Facts.BootID != "" &&
		h.Facts.BootID == m.Facts.BootID && h.Facts.Hostname == m.Facts.Hostname
}

// AddNeededReboots asks the reachable hosts whether they need a reboot. That can take seconds. Call AddServers first.
func (o *Observer) AddNeededReboots(ctx context.Context) {
	s := o.state
	var questions []func()
	ask := func(h *health.Host, entry config.Connection, conn machine.Conn, facts *host.Facts) {
		if h.SSH == nil {
			questions = append(questions, func() {
				needed, err := machine.NeedsReboot(ctx, conn, facts)
				h.NeedsReboot, h.RebootUnknown = needed, machine.CauseOf(machine.At(entry, err))
			})
		}
	}
	o.eachMachine(func(h *health.Host, m *machine.Machine) { ask(h, m.Entry.Conn, m.Conn, m.Facts) })
	for i, b := range s.Endpoint.Balancers {
		h := o.Balancers.Find(b.ID)
		ask(&s.Endpoint.Balancers[i].Host, h.Entry.Conn, h.Conn, h.Facts)
	}
	_ = host.Each(ctx, questions, o.Settings.Parallel, func(_ context.Context, question func()) error {
		question()
		return nil
	})
}

// eachMachine calls a function for the controllers and workers in the cluster file, with their part of the state.
func (o *Observer) eachMachine(f func(*health.Host, *machine.Machine)) {
	o.eachController(func(c *health.Controller, m *controller) {
		if m.listed {
			f(&c.Host, m.Machine)
		}
	})
	for i, m := range o.connections().Workers { // the state has them in the same order
		f(&o.state.Workers[i].Host, m)
	}
}
