package k0sconfig

import (
	"slices"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
)

// With k0s's own load balancing, keepalived on the controllers assigns the virtual address to one of them. If it uses
// unicast, the k0s.yaml of each controller lists all others. A controller whose packets don't reach another one would
// lose the address to it, and both would have it.

// othersThan returns the addresses of the other controllers, as if every controller in the file had joined.
func othersThan(cp *controlplane.Scope, m *controlplane.Controller) []string {
	servers, _ := cp.AllServers()
	var others []string
	for _, s := range servers {
		if s.Address != m.Address {
			others = append(others, s.Address.String())
		}
	}
	return others
}

// isPeer reports whether keepalived on all other controllers knows the controller.
func isPeer(cp *controlplane.Scope, m *controlplane.Controller) bool {
	return !slices.ContainsFunc(cp.Controllers(), func(other *controlplane.Controller) bool {
		return other != m && other.Config != nil && !other.Config.HasPeer(m.Address.String())
	})
}

// WithOldPeers returns the controllers whose k0s.yaml doesn't list all others, or whose k0s hasn't restarted since.
func WithOldPeers(cp *controlplane.Scope) []*controlplane.Controller {
	if !cp.File.LoadBalancer.CPLB {
		return nil
	}
	return slices.DeleteFunc(cp.Controllers(), func(m *controlplane.Controller) bool {
		if m.Config == nil || !m.Config.Unicast() {
			return true
		}
		object, _ := WithAddresses(cp, m.Config, m)
		return len(object.Changes(m.Config, nil)) == 0 && !LacksPeer(cp, m)
	})
}

// LacksPeer reports whether keepalived on the controller is off, or doesn't know another controller. Otherwise, it only
// knows previous ones. They do no harm until k0s restarts.
func LacksPeer(cp *controlplane.Scope, m *controlplane.Controller) bool {
	return !m.Config.CPLB() || slices.ContainsFunc(othersThan(cp, m), func(address string) bool {
		return !m.Config.HasPeer(address) || m.Running() && m.Status().LacksPeer(address)
	})
}
