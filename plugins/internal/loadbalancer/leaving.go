package loadbalancer

import (
	"context"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// This file is about load balancers with `reset: true`. Until ha apply has removed them, they're hosts like any other.

// Removed adds to the IDs of the hosts with `reset: true` that have nothing of this cluster left, or are gone. A host on
// which only SSH fails still counts, because it would take the virtual address once the others have forgotten it.
func (lb *LoadBalancer) Removed(ctx context.Context, known []string, id health.Identity,
	controllers []*controlplane.Controller) []string {
	belongs := func(h *HAProxyMachine) bool {
		if h.Problem != nil {
			api := hostPort(h.Entry.Address(), lb.Config.Ports.KubeAPI)
			return len(controllers) > 0 && machine.CompletesHandshake(ctx, controllers[0].Conn, api)
		}
		setup := *h.setup()
		owner := id.Balancer(setup).Ownership
		return setup.Issuer != "" && owner == health.Ours || (setup.Block != nil || setup.Unreadable) && owner < health.Elsewhere
	}
	removed := slices.Clip(known)
	for _, h := range slices.Concat(lb.Hosts, lb.Unreachable) {
		if h.Entry.Reset && !slices.Contains(known, h.Entry.Conn.ID()) && !belongs(h) {
			removed = append(removed, h.Entry.Conn.ID())
		}
	}
	return removed
}

// Only returns the load balancer with only those reachable hosts that an action names.
func (lb *LoadBalancer) Only(hosts []plan.Host) *LoadBalancer {
	only := *lb
	only.Hosts = machine.Filter(lb.Hosts, func(h *HAProxyMachine) bool { return plan.Host{ID: h.Entry.Conn.ID()}.In(hosts) })
	return &only
}

// CheckCanLeave returns an error unless the control plane's address works without a host.
func (lb *LoadBalancer) CheckCanLeave(ctx context.Context, cp *controlplane.Scope, h *HAProxyMachine) error {
	found, err := resolve(ctx, cp.Seed, lb.Config.Address)
	if err != nil {
		return err
	}
	for _, address := range found {
		hasIt := slices.Contains(h.Facts.Addresses, address) || slices.Contains(h.virtual, address)
		takesOver := func(other *HAProxyMachine) bool { return !other.Entry.Reset && slices.Contains(other.virtual, address) }
		if hasIt && !slices.ContainsFunc(lb.Hosts, takesOver) {
			return fmt.Errorf("can't remove this load balancer, because clients reach the control plane at its "+
				"address %s: give that to another host, or change spec.address", address)
		}
	}
	if len(lb.Config.Staying()) == 0 {
		return nil
	}
	staying := *lb
	staying.Hosts = machine.Filter(lb.Hosts, func(other *HAProxyMachine) bool { return !other.Entry.Reset })
	return staying.CheckOthers(ctx, h, cp.MemberServers)
}

// TakeOut gives the virtual address of a host that leaves to another one.
func TakeOut(lb *LoadBalancer, h *HAProxyMachine) step.Step {
	return step.Step{Run: func(ctx context.Context) error { return lb.HandOver(ctx, h) }}.SkipIf(func() string {
		if !lb.FailsOver() {
			return "there's no virtual address"
		}
		return ""
	})
}
