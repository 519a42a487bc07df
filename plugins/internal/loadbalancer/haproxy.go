package loadbalancer

import (
	"context"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// haProxy is HAProxy on hosts that kubectl-ha manages over SSH.
type haProxy struct {
	lb *LoadBalancer
	cp *controlplane.Scope
}

func (k haProxy) Add(servers, before Servers) step.Step {
	return Configure(k.lb, servers, before)
}

func (k haProxy) Remove(_ Target, remaining Servers) step.Step {
	return Configure(k.lb, remaining, nil)
}

// pause tries again and again to drain the controller. The only other one may just have restarted, and not have passed
// its health checks yet.
func (k haProxy) pause(m *controlplane.Controller) (run, undo action) {
	lb, t := k.lb, targetOf(m)
	run = func(ctx context.Context) error {
		if err := lb.Await(ctx, "HAProxy can drain "+t.Name, k.Drain(t).Run); err != nil {
			return err
		}
		return AwaitQuiet(lb, t).Run(ctx)
	}
	return run, func(ctx context.Context) error {
		return lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error { return lb.undrain(ctx, h, t) })
	}
}

func (haProxy) RestartEffect() string { return "" }

// CheckPorts and CheckRemoval leave it to LoadBalancer.Check and CheckRunning, which ask HAProxy itself.
func (haProxy) CheckPorts(context.Context, []*machine.Machine, bool) []error { return nil }

func (haProxy) CheckRemoval(context.Context, Target, []haproxy.BackendServer) []error { return nil }

func (k haProxy) Observe(ctx context.Context, _ []haproxy.BackendServer) *health.Endpoint {
	return &health.Endpoint{URL: k.lb.Config.APIServer(), VirtualAddress: k.lb.ObserveAddress(ctx)}
}

// Verification also checks that no HAProxy has other servers.
func (k haProxy) Verification(servers Servers, selection health.Selection) (string, Check) {
	return "HAProxy", func(ctx context.Context) (string, error) {
		if err := k.lb.Ping(ctx); err != nil {
			return "", err
		}
		list, _ := servers()
		balancers := slices.DeleteFunc(k.lb.Health(ctx), func(b health.LoadBalancer) bool { return k.lb.Find(b.ID).failed.Load() })
		for i := range balancers {
			balancers[i].Expires = time.Time{} // only a setup issues certificates, so this isn't a problem of this run
		}
		return outcome(health.LoadBalancers(balancers, list, time.Now(), selection))
	}
}
