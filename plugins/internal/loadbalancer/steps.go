package loadbalancer

import (
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
)

// Add makes the load balancer forward connections to the active servers. For before, see Configure.
func Add(id, title string, lb *LoadBalancer, cp *controlplane.ControlPlane, servers, before Servers) step.Step {
	switch {
	case lb.Config.OnControllers:
		return awaitAddress(id, cp, servers)
	case lb.Config.External():
		return addExternally(id, title, cp, servers)
	}
	return Configure(id, title, lb, servers, before)
}

// Drain stops new connections to a controller. If no other controller would receive them, the error is a cli.RefusedError.
func Drain(title string, lb *LoadBalancer, cp *controlplane.ControlPlane, t Target) step.Step {
	switch {
	case lb.Config.OnControllers:
		return moveAddress(cp, t)
	case lb.Config.External():
		return drainExternally(title, cp, t)
	}
	return drainHAProxy(title, lb, t)
}

// Remove removes a controller from the load balancer.
func Remove(title string, lb *LoadBalancer, cp *controlplane.ControlPlane, t Target, remaining Servers) step.Step {
	switch {
	case lb.Config.OnControllers:
		return dropAddress(cp, t)
	case lb.Config.External():
		return removeExternally(title, cp, t)
	}
	return Configure("remove-from-load-balancer", title, lb, remaining, nil)
}
