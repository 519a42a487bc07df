package loadbalancer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Target is a controller to drain. HAProxy may have a server for each of its addresses.
type Target struct {
	Name    string
	Servers []haproxy.BackendServer
}

// inState returns the target's servers that are in one of the states. It returns an error if HAProxy doesn't respond.
func (lb *LoadBalancer) inState(
	ctx context.Context, h *HAProxyMachine, t Target, states ...haproxy.AdminState,
) (*haproxy.Balancer, []haproxy.BackendServer, error) {
	client, current, err := lb.current(ctx, h)
	if err != nil {
		return nil, nil, err
	}
	var found []haproxy.BackendServer
	for _, server := range t.Servers {
		matches := func(s haproxy.ServerState) bool { return slices.Contains(states, s.Admin) }
		if slices.ContainsFunc(current.Servers(server), matches) {
			found = append(found, server)
		}
	}
	return client, found, nil
}

// skipUnless returns a Skip function. The reason applies if no HAProxy has a server for the target in one of the
// states.
func (lb *LoadBalancer) skipUnless(
	t Target, reason string, states ...haproxy.AdminState,
) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) {
		found, err := lb.any(ctx, func(ctx context.Context, h *HAProxyMachine) (bool, error) {
			_, servers, err := lb.inState(ctx, h, t, states...)
			return len(servers) > 0, err
		})
		if err != nil || found {
			return "", err
		}
		return reason, nil
	}
}

// detailEach returns a Detail function with one line for each host.
func (lb *LoadBalancer) detailEach(what string) func(context.Context) ([]string, error) {
	return func(context.Context) ([]string, error) {
		var lines []string
		for _, h := range lb.Working() {
			lines = append(lines, h.Conn.Name()+": "+what)
		}
		return lines, nil
	}
}

func (k haProxy) Drain(t Target) step.Step {
	lb := k.lb
	var mu sync.Mutex
	var drained []*HAProxyMachine // where this run drained the controller
	return step.Step{
		Skip:   lb.skipUnless(t, "already drained", haproxy.Ready),
		Detail: lb.detailEach("drain " + t.Name),
		Run: func(ctx context.Context) error {
			return lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error {
				client, servers, err := lb.inState(ctx, h, t, haproxy.Ready)
				if len(servers) > 0 {
					mu.Lock()
					drained = append(drained, h)
					mu.Unlock()
				}
				if err != nil {
					return err
				}
				return lb.drain(ctx, h, t, client, servers)
			})
		},
		// HAProxy only sends traffic to the servers once their health checks pass.
		Undo: func(ctx context.Context) error {
			return lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error {
				if !slices.Contains(drained, h) {
					return nil
				}
				return lb.undrain(ctx, h, t)
			})
		},
	}
}

func (lb *LoadBalancer) undrain(ctx context.Context, h *HAProxyMachine, t Target) error {
	client, servers, err := lb.inState(ctx, h, t, haproxy.Drain)
	for _, server := range servers {
		err = errors.Join(err, client.SetServerState(ctx, server, haproxy.Ready))
	}
	return err
}

// drain drains the servers, and checks that none of the target's servers is still ready.
func (lb *LoadBalancer) drain(
	ctx context.Context, h *HAProxyMachine, t Target, client *haproxy.Balancer, servers []haproxy.BackendServer,
) error {
	for _, server := range servers {
		if err := client.SetServerState(ctx, server, haproxy.Drain); err != nil {
			var last *haproxy.LastServerError
			if errors.As(err, &last) {
				return cli.Refuse("%w", err)
			}
			return err
		}
	}
	_, left, err := lb.inState(ctx, h, t, haproxy.Ready)
	if err == nil && len(left) > 0 {
		err = t.stillConnecting()
	}
	if err != nil {
		return err
	}
	lb.Report.Host(h.Conn.Name()).Done("drained " + t.Name)
	return nil
}

func (t Target) stillConnecting() error {
	return fmt.Errorf("HAProxy still sends new connections to %s: rerun the command", t.Name)
}

// quietTime is how long a controller must have received no new connections before k0s is stopped there. When an API
// server shuts down, it finishes its requests, but drops connections without a request. So clients that are still in
// the TLS handshake would get an error.
const quietTime = 3 * time.Second

// quietTimeout limits how long AwaitQuiet waits.
const quietTimeout = 15 * time.Second

// AwaitQuiet waits until clients have finished connecting to a drained controller. If a failed load balancer has
// returned in the meantime, it still sends clients there, and the error is a cli.RefusedError.
func AwaitQuiet(lb *LoadBalancer, t Target) step.Step {
	return lb.onHosts(step.Step{
		ReadOnly: true,
		Skip: func(ctx context.Context) (string, error) {
			busy, err := lb.any(ctx, func(ctx context.Context, h *HAProxyMachine) (bool, error) {
				quiet, err := lb.quiet(ctx, h, t)
				return !quiet, err
			})
			if err != nil || busy || len(lb.failedHosts()) > 0 {
				return "", err
			}
			return fmt.Sprintf("no new connection for %s", quietTime), nil
		},
		Detail: func(context.Context) ([]string, error) {
			return []string{fmt.Sprintf("wait until %s has received no new connection for %s", t.Name, quietTime)}, nil
		},
		Run: func(ctx context.Context) error {
			if err := lb.awaitQuiet(ctx, t); err != nil {
				return err
			}
			if name := lb.Returned(ctx); name != "" {
				return cli.Refuse("the load balancer %s serves clients again, but this run can't drain %s there: %w: "+
					"run the same command again", name, t.Name, host.ErrDisconnected)
			}
			return nil
		},
	})
}

func (lb *LoadBalancer) awaitQuiet(ctx context.Context, t Target) error {
	ctx, cancel := context.WithTimeoutCause(ctx, quietTimeout, fmt.Errorf("timed out after %s", quietTimeout))
	defer cancel()
	return lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error {
		return kube.Wait(ctx, machine.PollInterval, func(ctx context.Context) error {
			quiet, err := lb.quiet(ctx, h, t)
			if err == nil && !quiet {
				err = t.stillConnecting()
			}
			return err
		})
	})
}

func (lb *LoadBalancer) quiet(ctx context.Context, h *HAProxyMachine, t Target) (bool, error) {
	client := lb.client(h, h.certified)
	for _, server := range t.Servers {
		if quiet, err := client.Settled(ctx, server, quietTime); err != nil || !quiet {
			return false, err
		}
	}
	return true, nil
}

// AwaitDrained waits until a drained controller has no connections left, but no longer than wait. Connections that are
// still open then aren't an error. Without HAProxy, nothing counts the connections, so it always waits that long.
func (lb *LoadBalancer) AwaitDrained(ctx context.Context, t Target, wait time.Duration) error {
	if len(lb.Hosts) == 0 {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(wait):
			return nil
		}
	}
	return lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error {
		for _, server := range t.Servers {
			if _, err := lb.client(h, h.certified).WaitDrained(ctx, server, wait); err != nil {
				return err
			}
		}
		return nil
	})
}

// Disconnect waits until connections to a controller end, but no longer than wait. Then it puts its servers into
// maintenance and closes the remaining connections. Otherwise, clients of an unresponsive host would keep waiting.
//
// It doesn't wait on a standby. If that had the virtual address before, it still has connections that their clients can
// no longer close.
func Disconnect(lb *LoadBalancer, t Target, wait time.Duration) step.Step {
	return lb.onHosts(step.Step{
		Skip:   lb.skipUnless(t, "none left", haproxy.Ready, haproxy.Drain),
		Detail: lb.detailEach("close the remaining connections to " + t.Name),
		Run: func(ctx context.Context) error {
			return lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error {
				if lb.isStandby(ctx, h) {
					return lb.disconnect(ctx, h, t, 0)
				}
				return lb.disconnect(ctx, h, t, wait)
			})
		},
	})
}

func (lb *LoadBalancer) disconnect(ctx context.Context, h *HAProxyMachine, t Target, wait time.Duration) error {
	client, servers, err := lb.inState(ctx, h, t, haproxy.Ready, haproxy.Drain)
	if err != nil {
		return err
	}
	line := lb.Report.Host(h.Conn.Name())
	for _, server := range servers {
		line.Update("waiting until connections to " + t.Name + " end")
		left, err := client.WaitDrained(ctx, server, wait)
		if err == nil {
			err = client.SetServerState(ctx, server, haproxy.Maint)
		}
		if err == nil && left > 0 {
			err = client.ShutdownSessions(ctx, server)
		}
		if err != nil {
			return err
		}
	}
	line.Done("no connections left to " + t.Name)
	return nil
}
