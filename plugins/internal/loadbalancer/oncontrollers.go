package loadbalancer

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/keepalived"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// FindRoute returns the state's route, with where the address leads if it isn't the one of an HAProxy host. Once a
// command has found the address on the controllers, that stays so, because its own steps can take the address away.
func FindRoute(ctx context.Context, cp *controlplane.Scope) health.Route {
	route := cp.State.Route
	if cp.File.LoadBalancer.None && cp.Seed != nil && cp.Seed.Config.ExternalAddress() != "" {
		route.Host, route.Lost = cp.Seed.Config.ExternalAddress(), false
	}
	lb := controlplane.Routed(*cp.File.LoadBalancer, route)
	if route.OnControllers || !lb.External() || lb.Address == "" || lb.Command != "" || len(cp.Controllers()) == 0 {
		return route
	}
	from := cp.Controllers()[0]
	found, err := machine.Resolve(ctx, from.Conn, lb.Address)
	if err != nil || len(found) == 0 {
		return route // ha init reports it
	}
	isOneOf := func(m *controlplane.Controller) bool {
		return slices.ContainsFunc(found, func(address netip.Addr) bool {
			return config.SameAddress(m.Entry.Address(), address.String()) ||
				m.Inspected && slices.Contains(m.Facts.Addresses, address)
		})
	}
	lost := slices.IndexFunc(cp.Unreachable(), isOneOf)
	switch {
	case slices.ContainsFunc(cp.Controllers(), isOneOf):
		route.OnControllers = true
	case lost >= 0 && cp.Seed != nil:
		cp.Report.Warn(fmt.Sprintf("the cluster's address %s belongs to %s, which is unreachable: "+
			"workers and kubectl can't connect until another controller has that address",
			lb.Address, cp.Unreachable()[lost].Entry.Conn))
		route.Lost = true
	default:
		// If no machine has the address, keepalived or kube-vip hasn't assigned it yet. A load balancer would have it.
		route.OnControllers = lost >= 0 ||
			inNetwork(from, found[0]) && checkUnused(ctx, from.Conn, found[0], lb.Ports.KubeAPI) == nil
	}
	return route
}

// inNetwork reports whether the address is in a network of the controller.
func inNetwork(m *controlplane.Controller, address netip.Addr) bool {
	for _, prefixes := range m.Facts.Interfaces {
		if slices.ContainsFunc(prefixes, func(p netip.Prefix) bool { return p.Contains(address) }) {
			return true
		}
	}
	return false
}

// onControllers is an address that the user's keepalived or kube-vip moves between the controllers, or the own address
// of one of them.
type onControllers struct{ floating }

// Add waits until a controller has the address. keepalived or kube-vip may only assign it once k0s is running.
// Controllers join without it, but workers and clients need it.
func (k onControllers) Add(servers, _ Servers) step.Step {
	cp, lb := k.cp, k.lb
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			list, _ := servers()
			switch {
			case slices.ContainsFunc(list, func(s haproxy.BackendServer) bool { return !s.Active }):
				return "controllers join without it", nil
			case responds(ctx, cp) == nil:
				return "a controller has it", nil
			}
			return "", ctx.Err()
		},
		Detail: func(context.Context) ([]string, error) {
			return []string{"wait until keepalived or kube-vip assigns " + lb.Address + " to a controller"}, nil
		},
		Run: func(ctx context.Context) error {
			cp.Report.Info(fmt.Sprintf("Waiting for the address %s. If keepalived or kube-vip isn't running on the "+
				"controllers yet, start it.", lb.Address))
			return awaitResponse(ctx, cp, "a controller")
		},
	}
}

// responds returns an error unless one of the controllers has the address, and its API server responds there.
func responds(ctx context.Context, cp *controlplane.Scope) error {
	lb := cp.File.LoadBalancer
	if len(Holders(ctx, cp, cp.Controllers())) == 0 {
		return errors.New("none has it")
	}
	_, err := machine.ServingCertificate(ctx, cp.Seed.Conn, hostPort(lb.Address, lb.Ports.KubeAPI))
	return err
}

const keepalivedService = "keepalived"

// moveTimeout limits how long another controller may take to get the address. With keepalived, it usually takes less
// than a second.
const moveTimeout = 20 * time.Second

func awaitMove(ctx context.Context, cp *controlplane.Scope) error {
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	return awaitResponse(ctx, cp, "another controller")
}

func awaitResponse(ctx context.Context, cp *controlplane.Scope, holder string) error {
	condition := holder + " has the address " + cp.File.LoadBalancer.Address
	return cp.Await(ctx, condition, func(ctx context.Context) error { return responds(ctx, cp) })
}

// Drain stops keepalived on a controller that leaves, if it can assign the address there. Otherwise, the address could
// stay there, or come back later, although k0s no longer runs. kube-vip needs no such step, because it ends with k0s.
func (k onControllers) Drain(t Target) step.Step {
	cp, lb, m := k.cp, k.lb, leaving(k.cp, t)
	stopped := false
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			if m == nil {
				return "the host is unreachable", nil
			}
			assigns, err := keepalivedAssigns(ctx, m, lb.Address)
			if err != nil || assigns {
				return "", m.At(err)
			}
			return "keepalived doesn't assign it there", nil
		},
		Detail: func(context.Context) ([]string, error) {
			return []string{fmt.Sprintf("%s: stop and disable keepalived, so that another controller gets %s",
				m.Name(), lb.Address)}, nil
		},
		Run: func(ctx context.Context) error {
			service := m.Conn.Service(keepalivedService)
			stopped = true
			if err := errors.Join(service.Disable(ctx), service.Stop(ctx)); err != nil {
				return m.At(err)
			}
			cp.Report.Host(m.Name()).Done("stopped and disabled keepalived")
			return awaitMove(ctx, cp)
		},
		Undo: func(ctx context.Context) error {
			if !stopped {
				return nil
			}
			service := m.Conn.Service(keepalivedService)
			return m.At(errors.Join(service.Enable(ctx), service.Start(ctx)))
		},
	}
}

// pause stops the user's keepalived on the controller, so that another one gets the address. The service stays enabled,
// so the next run starts it after an interruption.
func (k onControllers) pause(m *controlplane.Controller) (run, undo action) {
	service, assigns := m.Conn.Service(keepalivedService), false
	run = func(ctx context.Context) (err error) {
		if assigns, err = keepalivedAssigns(ctx, m, k.lb.Address); err != nil || !assigns {
			return m.At(err)
		}
		if err := service.Stop(ctx); err != nil {
			return m.At(err)
		}
		return awaitMove(ctx, k.cp)
	}
	return run, func(ctx context.Context) error {
		enabled, err := keepalivedAssigns(ctx, m, k.lb.Address) // an earlier run may have stopped it
		if !assigns && !enabled {
			return m.At(err)
		}
		return m.At(service.Start(ctx))
	}
}

// keepalivedAssigns reports whether the host's own keepalived is running, or starts at boot, and can assign the
// address.
func keepalivedAssigns(ctx context.Context, m *controlplane.Controller, address string) (bool, error) {
	found, err := machine.Resolve(ctx, m.Conn, address)
	if err != nil {
		return false, err
	}
	read := shell.Script("if systemctl -q is-active keepalived || systemctl -q is-enabled keepalived || " +
		"rc-service keepalived status >/dev/null || ls /etc/runlevels/*/keepalived >/dev/null; then " +
		"find /etc/keepalived -type f -name '*.conf' -exec cat {} +; fi 2>/dev/null || true")
	text, err := m.Conn.Output(ctx, read, nil)
	return slices.ContainsFunc(found, func(a netip.Addr) bool { return keepalived.Assigns([]byte(text), a) }), err
}

// Remove removes the address from a controller that has left, if it's still there. That happens if what assigned it was
// killed.
func (k onControllers) Remove(t Target, _ Servers) step.Step {
	cp, lb, m := k.cp, k.lb, leaving(k.cp, t)
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			if m == nil || len(Holders(ctx, cp, []*controlplane.Controller{m})) > 0 {
				return "", nil
			}
			return "the host no longer has it", nil
		},
		Detail: func(context.Context) ([]string, error) {
			return []string{fmt.Sprintf("%s: remove %s if it's still there", t.Name, lb.Address)}, nil
		},
		Run: func(ctx context.Context) error {
			if m == nil {
				cp.Report.Warn(fmt.Sprintf("if %s comes back, it could take the address %s: "+
					"then stop keepalived or kube-vip there", t.Name, lb.Address))
				return nil
			}
			found, err := machine.Resolve(ctx, m.Conn, lb.Address)
			for _, address := range found {
				if err == nil && !isOwn(m, address) {
					_, err = m.Conn.Output(ctx, shell.Format("ip -o addr show to %s"+
						" | while read -r _ device _ address _; do ip addr del \"$address\" dev \"$device\"; done",
						address), nil)
				}
			}
			return m.At(err)
		},
	}
}

// isOwn reports whether the address always belongs to the controller, so that it can't move to another one.
func isOwn(m *controlplane.Controller, address netip.Addr) bool {
	return address == m.Address || config.SameAddress(address.String(), m.Entry.Conn.Address())
}

// leaving returns the reachable controller that the target stands for, or nil.
func leaving(cp *controlplane.Scope, t Target) *controlplane.Controller {
	for _, m := range cp.Inspected() {
		if slices.ContainsFunc(t.Servers, func(s haproxy.BackendServer) bool { return s.Address == m.Address }) {
			return m
		}
	}
	return nil
}

// CheckRemoval returns an error if the address belongs to a running controller that leaves, and can't move to another
// one.
func (k onControllers) CheckRemoval(ctx context.Context, t Target, _ []haproxy.BackendServer) []error {
	lb, m := k.lb, leaving(k.cp, t)
	if m == nil {
		return nil
	}
	found, err := machine.Resolve(ctx, m.Conn, lb.Address)
	if err != nil {
		return []error{m.At(err)}
	}
	if len(found) > 0 && !slices.ContainsFunc(found, func(address netip.Addr) bool { return !isOwn(m, address) }) {
		return []error{fmt.Errorf("the cluster's address %s (externalAddress) is %s's own, "+
			"so workers and kubectl would lose the API: "+
			"set up a load balancer first with `kubectl ha apply --lb HOST -f FILE`", lb.Address, m.Name())}
	}
	return nil
}

// observeHolders returns the state of a virtual address that moves between the controllers.
func observeHolders(ctx context.Context, cp *controlplane.Scope) *health.VirtualAddress {
	var holders, unreachable []string
	for _, m := range Holders(ctx, cp, cp.Controllers()) {
		holders = append(holders, m.Name())
	}
	for _, m := range cp.Unreachable() {
		unreachable = append(unreachable, m.Entry.Conn.String())
	}
	lb := cp.File.LoadBalancer
	if _, err := netip.ParseAddr(lb.Address); err != nil && len(holders) > 1 { // a name can lead to several controllers
		holders = []string{strings.Join(holders, ", ")}
	}
	by := health.UsersKeepalived
	if lb.CPLB {
		by = health.K0sKeepalived
	}
	v := &health.VirtualAddress{Address: lb.Address, Holders: holders, Unreachable: unreachable, By: by}
	if inspected := cp.Inspected(); len(inspected) > 0 {
		v.InitSystem = inspected[0].Facts.InitSystem
	}
	return v
}

// Holders returns those of the given controllers that have the load balancer's address now.
func Holders(ctx context.Context, cp *controlplane.Scope,
	controllers []*controlplane.Controller) []*controlplane.Controller {
	has := make([]bool, len(controllers))
	_ = host.Each(ctx, controllers, cp.Parallel, func(ctx context.Context, m *controlplane.Controller) error {
		addresses, err := machine.Resolve(ctx, m.Conn, cp.File.LoadBalancer.Address)
		for _, address := range addresses {
			var found string
			found, err = m.Conn.Output(ctx, shell.Format("ip -o addr show to %s", address), nil)
			if err == nil && strings.TrimSpace(found) != "" {
				has[slices.Index(controllers, m)] = true
			}
		}
		return err
	})
	var holders []*controlplane.Controller
	for i, m := range controllers {
		if has[i] {
			holders = append(holders, m)
		}
	}
	return holders
}
