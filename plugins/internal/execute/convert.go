package execute

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/k0sconfig"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

// addExternalAddress adds the load balancer's address to the configuration of running controllers, and restarts k0s on
// them. The hosts are all those in the cluster file.
func addExternalAddress(cp *controlplane.Scope, lb *loadbalancer.LoadBalancer,
	controllers []*controlplane.Controller, hosts []*machine.Machine) step.Step {
	return step.Step{
		Detail: func(ctx context.Context) ([]string, error) {
			var lines []string
			for _, m := range controllers {
				object, changes := k0sconfig.WithAddresses(cp, m.Config, m)
				what := "restart k0s"
				if len(changes) > 0 {
					what = k0s.ConfigPath + ": " + strings.Join(changes, ", ") + "; " + what
				}
				detail, err := m.DetailConfig(ctx, object, what)
				if err != nil {
					return nil, err
				}
				lines = append(lines, detail...)
			}
			unlisted, err := unlistedWorkers(ctx, cp, hosts)
			return slices.Concat(lines, previousAddresses(cp, controllers), unlisted), err
		},
		Run: func(ctx context.Context) error {
			// The user has to know about these clients even if the run is interrupted.
			unlisted, err := unlistedWorkers(ctx, cp, hosts)
			if err != nil {
				return err
			}
			for _, line := range append(previousAddresses(cp, controllers), unlisted...) {
				cp.Report.Warn(line)
			}
			return addExternalAddresses(ctx, cp, lb, controllers)
		},
	}
}

// previousAddresses returns instructions for clients that use a controller's own address, which was the externalAddress.
func previousAddresses(cp *controlplane.Scope, controllers []*controlplane.Controller) []string {
	var lines []string
	for _, m := range controllers {
		previous := m.Config.ExternalAddress()
		line := fmt.Sprintf("%s belongs to a controller, and keeps working only as long as that one does: change it "+
			"to %s in your kubeconfigs", previous, cp.File.LoadBalancer.Address)
		if isControllers(cp, previous) && !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	return lines
}

// isControllers reports whether an address belongs to one of the controllers. Behind NAT, it may not be on any interface.
func isControllers(cp *controlplane.Scope, address string) bool {
	return slices.ContainsFunc(cp.Controllers(), func(m *controlplane.Controller) bool {
		return config.SameAddress(address, m.Entry.Conn.Address()) ||
			slices.ContainsFunc(m.Facts.Addresses, func(a netip.Addr) bool { return config.SameAddress(address, a.String()) })
	})
}

// addExternalAddresses sets externalAddress on existing controllers and restarts k0s on them, one after another. It
// refuses to do that unless all etcd members are healthy, because a restart could cost the quorum. k0s reissues its
// certificates at the restart. Data and workloads stay.
func addExternalAddresses(ctx context.Context, cp *controlplane.Scope, lb *loadbalancer.LoadBalancer,
	controllers []*controlplane.Controller) error {
	for _, m := range controllers {
		object, _ := k0sconfig.WithAddresses(cp, m.Config, m)
		if err := rollout.Restart(cp, m, lb.Pause(cp, m), m.ChangeConfig(object)).Run(ctx, cp.Report); err != nil {
			return err
		}
		cp.Report.Host(m.Name()).Done("externalAddress is " + cp.File.LoadBalancer.Address)
	}
	return nil
}

// repairService points the Service kubernetes.default at the load balancer. Pods reach the API through this Service.
// Only clusters that once ran without externalAddress can need the repair.
func repairService(cp *controlplane.Scope) step.Step {
	return step.Step{
		Skip: func(ctx context.Context) (string, error) { return skipRepair(ctx, cp) },
		Run: withAPI(cp, func(ctx context.Context, k *kube.Cluster) error {
			ctx, cancel := context.WithTimeout(ctx, cp.Timeout)
			defer cancel()
			return k.RepairAPIService(ctx, func(address netip.Addr) bool { return isLoadBalancer(cp, address) })
		}).Run,
	}
}

func skipRepair(ctx context.Context, cp *controlplane.Scope) (string, error) {
	// See k0s v1.36.3, cmd/controller.
	if cp.File.LoadBalancer.None || cp.Seed.Config.CPLB() || k0sconfig.Disables(cp, "endpoint-reconciler") {
		return "the API servers manage its endpoints", nil
	}
	k, err := cp.API(ctx)
	if errors.Is(err, controlplane.ErrNotRunning) {
		return "", nil // a dry run
	}
	if err != nil {
		return "", err
	}
	service, err := k.APIService(ctx)
	if err != nil || service.NeedsRepair() {
		return "", err
	}
	return "already done", nil
}

// isLoadBalancer reports whether an endpoint is the load balancer's address, and not one that an API server wrote for
// itself. If the load balancer's address is a hostname, k0s writes the IP addresses that it resolves to. Then every
// address that isn't a controller's counts.
func isLoadBalancer(cp *controlplane.Scope, address netip.Addr) bool {
	if balancer, err := netip.ParseAddr(cp.File.LoadBalancer.Address); err == nil {
		return address == balancer.Unmap()
	}
	return !slices.ContainsFunc(cp.Controllers(), func(m *controlplane.Controller) bool {
		return slices.Contains(m.Facts.Addresses, address)
	})
}
