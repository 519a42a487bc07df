package loadbalancer

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/keepalived"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
)

// Resume sends traffic to a controller again that an earlier run has paused. Meanwhile, the syncer may have disabled its
// backend servers.
func (lb *LoadBalancer) Resume(ctx context.Context, cp *controlplane.Scope, m *controlplane.Controller) error {
	if err := lb.Pause(cp, m).Undo(ctx); err != nil {
		return err
	}
	return lb.configure(ctx, cp.MemberServers)
}

// FailsOver reports whether keepalived moves the address of the control plane between the load balancers.
func (lb *LoadBalancer) FailsOver() bool {
	return lb.VirtualAddress().IsValid() && !slices.ContainsFunc(lb.Hosts, func(h *HAProxyMachine) bool {
		return !h.hasService(keepalivedService)
	})
}

// Services returns the services that a load balancer needs.
func (lb *LoadBalancer) Services() []string {
	if lb.FailsOver() {
		return []string{"haproxy", keepalivedService}
	}
	return []string{"haproxy"}
}

// CheckCanStart returns an error if a host's HAProxy wouldn't start again with its configuration.
func (lb *LoadBalancer) CheckCanStart(ctx context.Context, h *HAProxyMachine) error {
	return h.At(lb.client(h, h.certified).CheckCanStart(ctx))
}

// CheckOthers returns a cli.RefusedError unless another host can serve the clients of this one, or there's no other.
func (lb *LoadBalancer) CheckOthers(ctx context.Context, h *HAProxyMachine, servers Servers) error {
	var problems []error
	for _, other := range lb.Unreachable {
		problems = append(problems, other.Problem)
	}
	for _, other := range lb.Hosts {
		if other == h {
			continue
		}
		err := lb.CheckHost(ctx, other, servers)
		if err == nil {
			return nil
		}
		problems = append(problems, err)
	}
	if len(problems) == 0 {
		return nil
	}
	return cli.Refuse("refused to stop %s, because no other load balancer is healthy: %w", h.Conn.Name(),
		errors.Join(problems...))
}

// CheckHost returns an error unless a host's services run, and its HAProxy sends traffic to all active servers.
func (lb *LoadBalancer) CheckHost(ctx context.Context, h *HAProxyMachine, servers Servers) error {
	for _, name := range lb.Services() {
		running, err := h.Conn.Service(name).Running(ctx)
		if err == nil && !running {
			err = fmt.Errorf("%s isn't running: start it", name)
		}
		if err != nil {
			return h.At(err)
		}
	}
	one := &LoadBalancer{Settings: lb.Settings, Config: lb.Config, Hosts: []*HAProxyMachine{h}}
	_, check := haProxy{lb: one}.Verification(servers, health.Selection{})
	_, err := check(ctx)
	return err
}

// HandOver keeps a host from having the virtual address, and waits until another one has it. Without one, it does
// nothing.
func (lb *LoadBalancer) HandOver(ctx context.Context, h *HAProxyMachine) error {
	if !lb.FailsOver() {
		return nil
	}
	if lb.isStandby(ctx, h) {
		return h.At(h.Conn.Service(keepalivedService).Stop(ctx))
	}
	if err := h.Conn.Script(ctx, keepalived.HandOver(append([]netip.Addr{lb.VirtualAddress()}, lb.Kept...))); err != nil {
		return h.At(err)
	}
	return lb.awaitHolder(ctx, lb.VirtualAddress().String())
}

// StartServices reverts HandOver, and waits until the host can serve clients.
func (lb *LoadBalancer) StartServices(ctx context.Context, h *HAProxyMachine, servers Servers) error {
	for _, name := range lb.Services() {
		if err := h.Conn.Service(name).Start(ctx); err != nil {
			return h.At(err)
		}
	}
	if err := lb.configure(ctx, servers); err != nil { // controllers may have changed while it was down
		return err
	}
	err := lb.Await(ctx, h.Conn.Name()+" is healthy", func(ctx context.Context) error {
		return lb.CheckHost(ctx, h, servers)
	})
	if err != nil || !lb.FailsOver() {
		return err
	}
	return lb.awaitHolder(ctx, lb.VirtualAddress().String())
}

// Active reports whether clients use a host now.
func (lb *LoadBalancer) Active(ctx context.Context, h *HAProxyMachine) bool {
	return !lb.isStandby(ctx, h)
}
