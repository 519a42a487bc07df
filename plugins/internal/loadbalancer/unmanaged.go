package loadbalancer

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// unmanaged is the base of all kinds without HAProxy hosts. It changes nothing.
type unmanaged struct {
	cp *controlplane.Scope
	lb *config.LoadBalancer
}

const noHAProxy = "there's no HAProxy host"

func skipped() step.Step {
	return step.Step{Run: nothing}.SkipIf(func() string { return noHAProxy })
}

func (unmanaged) Add(_, _ Servers) step.Step                        { return skipped() }
func (unmanaged) Drain(_ Target) step.Step                          { return skipped() }
func (unmanaged) Remove(_ Target, _ Servers) step.Step              { return skipped() }
func (unmanaged) pause(*controlplane.Controller) (run, undo action) { return nothing, nothing }

func (unmanaged) RestartEffect() string {
	return "A few requests can fail, because the command can't drain them."
}

func (k unmanaged) CheckAddress(ctx context.Context, _ []*machine.Machine) []error {
	_, err := resolve(ctx, k.cp.Controllers()[0], k.lb.Address)
	return machine.Problems(err)
}

// resolve returns the IP addresses of the load balancer. It resolves a name on the host, because k0s does that, too.
func resolve(ctx context.Context, m *controlplane.Controller, address string) ([]netip.Addr, error) {
	found, err := machine.Resolve(ctx, m.Conn, address)
	if err != nil {
		return nil, m.At(fmt.Errorf("resolving the load balancer's address %s: %w", address, err))
	}
	return found, nil
}

func (k unmanaged) CheckPorts(ctx context.Context, _ []*machine.Machine, _ bool) []error {
	return checkForgotten(ctx, k.cp)
}

func (k unmanaged) CheckRemoval(ctx context.Context, _ Target, _ []haproxy.BackendServer) []error {
	return checkForgotten(ctx, k.cp)
}

// checkForgotten returns an error if the cluster has HAProxy hosts, but neither the file nor --lb names any load
// balancer. Then the command would leave HAProxy as it is.
func checkForgotten(ctx context.Context, cp *controlplane.Scope) []error {
	if cp.File.LoadBalancer.Line > 0 {
		return nil
	}
	before, err := cp.SavedFile(ctx)
	if before == nil || before.LoadBalancer == nil || len(before.LoadBalancer.Hosts) == 0 {
		return machine.Problems(err)
	}
	flags := ""
	for _, h := range before.LoadBalancer.Hosts {
		flags += " --lb " + h.Conn.String()
	}
	return []error{fmt.Errorf("the cluster uses HAProxy, but the cluster file has no load balancer: add%s", flags)}
}

// none is no load balancer at all. Clients use one of the controllers.
type none struct{ unmanaged }

func (none) RestartEffect() string { return "kubectl can't connect while its controller restarts." }

func (none) CheckAddress(context.Context, []*machine.Machine) []error { return nil }

func (none) Observe(context.Context, []haproxy.BackendServer) *health.Endpoint {
	return &health.Endpoint{}
}

func (k none) Verification(servers Servers, _ health.Selection) (string, Check) {
	return "API servers", func(ctx context.Context) (string, error) {
		list, _ := servers()
		ready := func(ctx context.Context, m *controlplane.Controller) error {
			isActive := func(s haproxy.BackendServer) bool { return s.Active && s.Address == m.Address }
			if !slices.ContainsFunc(list, isActive) {
				return nil
			}
			return m.Ready(ctx)
		}
		return "all ready", machine.Each(ctx, k.cp.Controllers(), k.cp.Parallel, ready)
	}
}

// floating is the base of the kinds with which one of the controllers has the address.
type floating struct{ unmanaged }

func (k floating) Observe(ctx context.Context, _ []haproxy.BackendServer) *health.Endpoint {
	return &health.Endpoint{URL: k.lb.APIServer(), VirtualAddress: observeHolders(ctx, k.cp)}
}

func (k floating) Verification(_ Servers, selection health.Selection) (string, Check) {
	return "virtual address", func(ctx context.Context) (string, error) {
		return outcome(observeHolders(ctx, k.cp).Row(selection))
	}
}

// cplb is k0s's own control plane load balancing. It's part of k0s.yaml, so package k0sconfig configures it.
type cplb struct{ floating }

// CheckAddress also returns an error if another machine has a virtual address that's new in the cluster file.
func (k cplb) CheckAddress(ctx context.Context, hosts []*machine.Machine) (problems []error) {
	if k.cp.Existed() {
		problems = k.unmanaged.CheckAddress(ctx, hosts)
	}
	first := k.cp.Controllers()[0]
	for _, text := range k.cp.File.Cluster.K0s.Config.VirtualAddresses() {
		assigns := func(c health.Controller) bool { return c.CA != "" && slices.Contains(c.VirtualAddresses, text) }
		if address, err := netip.ParseAddr(text); err == nil && !slices.ContainsFunc(k.cp.State.Controllers, assigns) {
			problems = append(problems, machine.Problems(first.At(checkUnused(ctx, first.Conn, address, k.lb.Ports.KubeAPI)))...)
		}
	}
	return problems
}

func (cplb) CheckPorts(context.Context, []*machine.Machine, bool) []error { return nil }

func (cplb) CheckRemoval(context.Context, Target, []haproxy.BackendServer) []error { return nil }
