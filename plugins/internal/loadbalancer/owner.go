package loadbalancer

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/keepalived"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// setup returns what the inspection has found out about the cluster that the host is configured for.
func (h *HAProxyMachine) setup() *health.BalancerSetup {
	setup := &health.BalancerSetup{Issuer: h.issuer}
	block := h.block()
	if block == nil {
		_, found, err := haproxy.FindBlock(h.cfg)
		setup.Unreadable = found || err != nil
		return setup
	}
	setup.Block = &health.ManagedBlock{Name: block.Spec.Name, UsesCA: block.Spec.CAFile != ""}
	for _, slot := range machine.Filter(block.Slots, haproxy.Slot.Used) {
		setup.Block.Servers = append(setup.Block.Servers, slot.Address)
	}
	return setup
}

// CheckOtherFiles returns an error for each host on which kubectl-ha has files for another cluster that the state
// doesn't have: keepalived's, or a managed block outside of configPath.
func (lb *LoadBalancer) CheckOtherFiles(ctx context.Context) []error {
	return machine.Problems(lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error {
		if len(h.virtual) > 0 && !slices.ContainsFunc(h.virtual, lb.isOurs) {
			return fmt.Errorf("%s assigns %s, which isn't this cluster's address: correct the cluster file",
				keepalived.IncludedPath, h.virtual[0])
		}
		if setup := h.setup(); setup.Block != nil || setup.Unreadable {
			return nil
		}
		loaded, err := LoadedConfig(ctx, h.Conn)
		if err != nil || loaded == "" {
			return err
		}
		return fmt.Errorf("the kubectl-ha block is in %s, not in %s, so it may belong to another cluster: correct "+
			"the cluster file", loaded, lb.Config.ConfigPath)
	}))
}

// CheckNotTaken returns an error for each host that serves another running control plane. A managed block for hosts that
// are gone is fine, so that a new cluster can replace a lost one.
func (lb *LoadBalancer) CheckNotTaken(ctx context.Context, id health.Identity) []error {
	return machine.Problems(lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error {
		if block := h.setup().Block; block == nil || slices.ContainsFunc(block.Servers, id.HasController) {
			return nil
		}
		address, err := lb.RunningOther(ctx, h, id)
		if address.IsValid() {
			return fmt.Errorf("it serves another cluster, whose controller %s is running: use another load balancer, or "+
				"correct the controllers in the cluster file", address)
		}
		return err
	}))
}

// RunningOther returns the address of one of a host's backend servers that responds, but isn't a controller of this
// control plane. If there's none, the address is invalid.
func (lb *LoadBalancer) RunningOther(ctx context.Context, h *HAProxyMachine, id health.Identity) (netip.Addr, error) {
	if !h.installed() {
		return netip.Addr{}, nil
	}
	current, err := lb.client(h, true).Current(ctx)
	if err != nil {
		return netip.Addr{}, h.At(err)
	}
	running := make([]netip.Addr, len(current.Slots))
	var asking sync.WaitGroup
	for i, slot := range current.Slots {
		if slot.Address.IsValid() && !id.HasController(slot.Address) {
			asking.Go(func() {
				if machine.CompletesHandshake(ctx, h.Conn, hostPort(slot.Address.String(), lb.Config.Ports.KubeAPI)) {
					running[i] = slot.Address
				}
			})
		}
	}
	asking.Wait()
	return cmp.Or(running...), nil
}
