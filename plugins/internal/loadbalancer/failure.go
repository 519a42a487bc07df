package loadbalancer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// TolerateFailed lets the run continue without unreachable hosts that no longer serve clients. If a host is only
// unreachable over SSH, the run can't continue, because its HAProxy would keep sending requests to removed controllers.
func (lb *LoadBalancer) TolerateFailed(ctx context.Context) {
	_ = host.Each(ctx, withoutFailed(lb.Unreachable), lb.Parallel, func(ctx context.Context, h *HAProxyMachine) error {
		lb.tolerate(ctx, h, h.Problem)
		return nil
	})
}

// tolerate marks a host as failed, and reports whether the run can continue without it. Another host has to confirm
// that it no longer serves clients. If the control plane's address belongs to the failed host, clients can't use the
// API anyway.
func (lb *LoadBalancer) tolerate(ctx context.Context, h *HAProxyMachine, problem error) bool {
	if config.SameAddress(h.Entry.Address(), lb.Config.Address) {
		return false
	}
	for _, other := range lb.Working() {
		if other == h {
			continue
		}
		if other.ping(ctx) != nil {
			continue // it may have failed, too
		}
		if lb.serves(ctx, h, other) {
			return false
		}
		if !h.failed.Swap(true) {
			lb.Report.Warn(fmt.Sprintf("%v: continuing without this load balancer, because it doesn't serve clients. "+
				"Once it's back, run `%s` to update it", h.At(problem), lb.Selection.Suggest("kubectl ha-init")))
		}
		return true
	}
	return false
}

// serves reports whether another host can connect to the API through a host's HAProxy.
func (lb *LoadBalancer) serves(ctx context.Context, h, from *HAProxyMachine) bool {
	return machine.CompletesHandshake(ctx, from.Conn, hostPort(h.Entry.Address(), lb.Config.Ports.KubeAPI))
}

// Returned returns the name of a failed host that serves clients again, or an empty string. If it was only frozen or
// disconnected, it can have taken the virtual address back.
func (lb *LoadBalancer) Returned(ctx context.Context) string {
	working := lb.Working()
	for _, h := range lb.failedHosts() {
		if slices.ContainsFunc(working, func(other *HAProxyMachine) bool { return lb.serves(ctx, h, other) }) {
			return h.Entry.Conn.String()
		}
	}
	return ""
}

// failedHosts returns the hosts without which the run continues.
func (lb *LoadBalancer) failedHosts() []*HAProxyMachine {
	all := slices.Concat(lb.Hosts, lb.Unreachable)
	return slices.DeleteFunc(all, func(h *HAProxyMachine) bool { return !h.failed.Load() })
}

// Working returns the hosts that haven't failed.
func (lb *LoadBalancer) Working() []*HAProxyMachine { return withoutFailed(lb.Hosts) }

func withoutFailed(hosts []*HAProxyMachine) []*HAProxyMachine {
	return slices.DeleteFunc(slices.Clone(hosts), func(h *HAProxyMachine) bool { return h.failed.Load() })
}

// Each calls a function for all hosts in parallel. Each error names its host, and doesn't stop the others. If a host
// fails during the run, the run continues without it.
func (lb *LoadBalancer) Each(ctx context.Context, f func(context.Context, *HAProxyMachine) error) error {
	return machine.Each(ctx, lb.Working(), lb.Parallel, func(ctx context.Context, h *HAProxyMachine) error {
		err := f(ctx, h)
		if errors.Is(err, host.ErrDisconnected) && lb.tolerate(ctx, h, err) {
			return nil
		}
		return err
	})
}

// any reports whether a function returns true for one of the hosts.
func (lb *LoadBalancer) any(ctx context.Context, f func(context.Context, *HAProxyMachine) (bool, error)) (bool, error) {
	var found atomic.Bool
	err := lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error {
		yes, err := f(ctx, h)
		if yes {
			found.Store(true)
		}
		return err
	})
	return found.Load(), err
}

// Ping finds out whether hosts have failed since the last step.
func (lb *LoadBalancer) Ping(ctx context.Context) error {
	return lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error { return h.ping(ctx) })
}

func (h *HAProxyMachine) ping(ctx context.Context) error {
	_, err := h.Conn.Query(ctx, shell.Script("true"))
	return err
}
