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

// FindDown finds the unreachable hosts that no longer serve clients. Commands can continue without those. They can't if
// a host is only unreachable over SSH, because its HAProxy would keep sending requests to removed controllers.
func (lb *LoadBalancer) FindDown(ctx context.Context) {
	_ = host.Each(ctx, withoutFailed(lb.Unreachable), lb.Parallel, func(ctx context.Context, h *HAProxyMachine) error {
		h.failed.Store(lb.isDown(ctx, h))
		return nil
	})
}

// WarnOfDown says that the command continues without the hosts that FindDown has found.
func (lb *LoadBalancer) WarnOfDown() {
	for _, h := range lb.Unreachable {
		if h.failed.Load() {
			lb.warnOfDown(h, h.Problem)
		}
	}
}

func (lb *LoadBalancer) warnOfDown(h *HAProxyMachine, problem error) {
	lb.Report.Warn(fmt.Sprintf("%v: continuing without this load balancer, because it doesn't serve clients. "+
		"Once it's back, run `%s` to update it", h.At(problem), lb.Selection.Suggest("kubectl ha apply")))
}

// isDown reports whether another host confirms that a failed host no longer serves clients. If the control plane's
// address belongs to the failed host, a command can't continue without it.
func (lb *LoadBalancer) isDown(ctx context.Context, h *HAProxyMachine) bool {
	if config.SameAddress(h.Entry.Address(), lb.Config.Address) {
		return false
	}
	for _, other := range lb.Working() {
		if other != h && other.ping(ctx) == nil { // it may have failed, too
			return !lb.serves(ctx, h, other)
		}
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
		if !errors.Is(err, host.ErrDisconnected) || !lb.isDown(ctx, h) {
			return err
		}
		if !h.failed.Swap(true) {
			lb.warnOfDown(h, err)
		}
		return nil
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
