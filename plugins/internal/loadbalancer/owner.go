package loadbalancer

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// CheckNotTaken returns an error for each host that serves another running control plane. A managed block for hosts that
// are gone is fine, so that a new cluster can replace a lost one.
func (lb *LoadBalancer) CheckNotTaken(ctx context.Context, cp *controlplane.ControlPlane) []error {
	isOurs := func(s haproxy.Slot) bool { return slices.Contains(cp.Addresses(), s.Address) }
	return machine.Problems(lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error {
		if block := h.block(); block == nil || slices.ContainsFunc(block.Slots, isOurs) {
			return nil
		}
		address, err := lb.RunningOther(ctx, h, cp)
		if address.IsValid() {
			return fmt.Errorf("it serves another cluster, whose controller %s is running: use another load balancer, or "+
				"correct the controllers in the cluster file", address)
		}
		return err
	}))
}

// RunningOther returns the address of one of a host's backend servers that responds, but isn't a controller of this
// control plane. If there's none, the address is invalid.
func (lb *LoadBalancer) RunningOther(ctx context.Context, h *HAProxyMachine,
	cp *controlplane.ControlPlane) (netip.Addr, error) {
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
		if slot.Address.IsValid() && !slices.Contains(cp.Addresses(), slot.Address) {
			asking.Go(func() {
				if machine.CompletesHandshake(ctx, h.Conn, cp.APIServerAt(slot.Address)) {
					running[i] = slot.Address
				}
			})
		}
	}
	asking.Wait()
	return cmp.Or(running...), nil
}
