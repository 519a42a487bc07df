package loadbalancer

import (
	"context"
	"errors"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
)

// WithoutTraffic calls f while a controller receives no new connections, and then sends it traffic again. That also happens if an
// interrupted run has drained it. If it's the only controller, or if kubectl-ha can't change the load balancer, it just calls f.
func (lb *LoadBalancer) WithoutTraffic(ctx context.Context, cp *controlplane.ControlPlane, m *controlplane.Controller,
	f func(context.Context) error) error {
	t := Target{Name: m.Name(), Servers: []haproxy.BackendServer{{Name: m.Name(), Address: m.Address}}}
	var pause step.Step
	switch members, _ := cp.MemberServers(); {
	case len(members) == 1:
		return f(ctx)
	case lb.Config.OnControllers:
		pause = pauseKeepalived(cp, m)
	case lb.Config.Command != "":
		pause = pauseExternally(cp, t)
	default:
		pause = lb.pauseHAProxy(t)
	}
	err := pause.Run(ctx)
	if err == nil {
		err = f(ctx)
	}
	// If the controller doesn't work, health checks keep traffic away from it.
	undoing, cancel := lb.WithTimeout(context.WithoutCancel(ctx))
	defer cancel()
	return errors.Join(err, pause.Undo(undoing))
}

// pauseHAProxy drains the controller. The only other one may just have restarted, and not have passed its health checks yet.
func (lb *LoadBalancer) pauseHAProxy(t Target) step.Step {
	return step.Step{
		Run: func(ctx context.Context) error {
			if err := lb.Await(ctx, "HAProxy can drain "+t.Name, drainHAProxy("", lb, t).Run); err != nil {
				return err
			}
			return AwaitQuiet("", lb, t).Run(ctx)
		},
		Undo: func(ctx context.Context) error {
			return lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error { return lb.undrain(ctx, h, t) })
		},
	}
}

// pauseExternally drains the controller with the user's program, once the load balancer forwards to all others.
func pauseExternally(cp *controlplane.ControlPlane, t Target) step.Step {
	lb := cp.File.LoadBalancer
	return step.Step{
		Run: func(ctx context.Context) error {
			members, _ := cp.MemberServers()
			others := slices.DeleteFunc(members, func(s haproxy.BackendServer) bool { return s.Name == t.Name })
			if err := awaitForwarding(ctx, cp, others); err != nil {
				return err
			}
			if err := runCommand(ctx, cp.Settings, lb, "drain", t.Servers); err != nil {
				return err
			}
			return awaitDrained(ctx, cp, t)
		},
		Undo: func(ctx context.Context) error { return runCommand(ctx, cp.Settings, lb, "add", t.Servers) },
	}
}

// pauseKeepalived stops the user's keepalived on the controller, so that another one gets the address. The service stays enabled, so the
// next run starts it after an interruption.
func pauseKeepalived(cp *controlplane.ControlPlane, m *controlplane.Controller) step.Step {
	service, assigns := m.Conn.Service(keepalivedService), false
	return step.Step{
		Run: func(ctx context.Context) (err error) {
			if assigns, err = keepalivedAssigns(ctx, m, cp.File.LoadBalancer.Address); err != nil || !assigns {
				return m.At(err)
			}
			if err := service.Stop(ctx); err != nil {
				return m.At(err)
			}
			return awaitMove(ctx, cp)
		},
		Undo: func(ctx context.Context) error {
			if !assigns {
				return nil
			}
			return m.At(service.Start(ctx))
		},
	}
}
