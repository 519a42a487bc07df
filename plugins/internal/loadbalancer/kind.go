package loadbalancer

import (
	"context"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Kind is everything that depends on what's in front of the controllers. LoadBalancer.For chooses one.
type Kind interface {
	// Add makes the load balancer forward connections to the active servers. For before, see Configure.
	Add(servers, before Servers) step.Step
	// Drain stops new connections to a controller that leaves. If no other controller would receive them, the error is
	// a cli.RefusedError.
	Drain(t Target) step.Step
	// Remove removes a controller from the load balancer.
	Remove(t Target, remaining Servers) step.Step

	// pause returns the Run and Undo functions for LoadBalancer.Pause.
	pause(m *controlplane.Controller) (run, undo action)
	// RestartEffect says what clients notice while one of several controllers restarts. It's empty if they just use the
	// others.
	RestartEffect() string

	// CheckAddress returns an error if the address doesn't lead to the load balancer. Otherwise, new controllers would
	// try to join until --timeout, and running ones would send pods to a dead address. It needs a reachable controller.
	CheckAddress(ctx context.Context, hosts []*machine.Machine) []error
	// CheckPorts returns the reasons why the command or new hosts can't use a load balancer that has no HAProxy hosts.
	// If running is set, a controller has to respond on every port.
	CheckPorts(ctx context.Context, hosts []*machine.Machine, running bool) []error
	// CheckRemoval returns an error if clients would lose the API if only the remaining servers were left.
	CheckRemoval(ctx context.Context, t Target, remaining []haproxy.BackendServer) []error

	// Observe finds out where connections to the cluster's address go. It doesn't set Balancers and Reach.
	Observe(ctx context.Context, voters []haproxy.BackendServer) *health.Endpoint
	// Verification returns the check that clients can use the active servers, and its name.
	Verification(servers Servers, selection health.Selection) (name string, check Check)
}

// Check returns a text for the progress output, or an error that says what's unhealthy.
type Check = func(context.Context) (string, error)

func outcome(row health.Row) (string, error) { return row.Summary, row.Err() }

type action = func(context.Context) error

// FindCertificates finds out whether HAProxy's client certificates work in this cluster, and are from its present CA.
func (lb *LoadBalancer) FindCertificates(s *health.Snapshot) {
	for _, h := range lb.Hosts {
		h.checkCertificate(s.Accepts)
		h.renew = h.renew || h.certified && !s.SignsWith(h.issuer)
	}
}

// For returns the load balancer in front of the controllers in a scope. Only that has a Kind, and the scope's Config.
func (lb *LoadBalancer) For(cp *controlplane.Scope) *LoadBalancer {
	lb = &LoadBalancer{Settings: lb.Settings, Config: cp.File.LoadBalancer, Hosts: lb.Hosts, Unreachable: lb.Unreachable}
	counts := func(h *HAProxyMachine) bool { return !slices.Contains(cp.State.Route.Removed, h.Entry.Conn.ID()) }
	lb.Hosts, lb.Unreachable = machine.Filter(lb.Hosts, counts), machine.Filter(lb.Unreachable, counts)
	lb.Kept = lb.findKept(cp)
	base := unmanaged{cp, lb.Config}
	switch {
	case lb.Config.None:
		lb.Kind = none{base}
	case lb.Config.CPLB:
		lb.Kind = cplb{floating{base}}
	case cp.State.Route.OnControllers:
		lb.Kind = onControllers{floating{base}}
	case lb.Config.Command != "":
		lb.Kind = scripted{external{base}}
	case lb.Config.External():
		lb.Kind = external{base}
	default:
		lb.Kind = haProxy{lb, cp}
	}
	return lb
}

// Pause returns a step that stops new connections to a controller that's about to restart. Its Undo sends traffic to
// the controller again, even if an interrupted run has drained it. If the controller doesn't work then, health checks
// keep traffic away from it.
//
// If it's the only controller, or if kubectl-ha can't change the load balancer, both do nothing.
func (lb *LoadBalancer) Pause(cp *controlplane.Scope, m *controlplane.Controller) step.Step {
	run, undo := lb.pause(m)
	if members, _ := cp.MemberServers(); len(members) == 1 {
		run, undo = nothing, nothing
	}
	return step.Step{Title: "draining its traffic", Run: run, Undo: func(ctx context.Context) error {
		ctx, cancel := lb.WithTimeout(ctx)
		defer cancel()
		return undo(ctx)
	}}
}

func nothing(context.Context) error { return nil }

func targetOf(m *controlplane.Controller) Target {
	return Target{Name: m.Name(), Servers: []haproxy.BackendServer{{Name: m.Name(), Address: m.Address}}}
}
