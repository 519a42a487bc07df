// Package k0sconfig decides what's in the k0s.yaml of each controller, and which flags its k0s gets.
package k0sconfig

import (
	"context"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
)

// Shared returns the running cluster's configuration, because all controllers need the same settings. For a new
// cluster, it's the one in the cluster file.
func Shared(cp *controlplane.Scope) config.Object {
	if cp.Existed() && cp.Seed.Config != nil {
		return cp.Seed.Config
	}
	return cp.File.Cluster.K0s.Config
}

// NeedsNetwork reports whether the cluster's Nodes wait for a network plugin that the user installs.
func NeedsNetwork(cp *controlplane.Scope, nodes []kube.Node) bool {
	return kube.NoNetwork(nodes) && (Shared(cp).NetworkProvider() == "custom" || Disables(cp, "network-provider"))
}

// ForNew returns the k0s.yaml for a controller that joins.
func ForNew(cp *controlplane.Scope, m *controlplane.Controller) config.Object {
	object, _ := WithAddresses(cp, Shared(cp), m)
	if s := m.Entry.Conn.SSH; s != nil && s.Address != m.Address.String() {
		// Clients may use the same name or public address as we do. With NAT, the host doesn't know it itself. k0sctl
		// adds it, too.
		object, _ = object.ForController("", "", []string{s.Address})
	}
	if lb := cp.File.LoadBalancer; lb.CPLB && !isPeer(cp, m) {
		// Until UpdatePeers has run, the controller would also assign the virtual address to itself. But the others
		// already forward connections to it, so its certificate needs the address. k0s only adds that if its own load
		// balancing is on.
		object, _ = object.WithCPLB(false).ForController("", "", []string{lb.Address})
	}
	return object
}

// WithAddresses returns a copy of a k0s.yaml with the addresses of the controller and the load balancer, and a
// description of each change.
func WithAddresses(cp *controlplane.Scope, base config.Object, m *controlplane.Controller) (config.Object, []string) {
	lb := cp.File.LoadBalancer
	if lb.Internal() { // k0s itself adds the virtual address to the certificate
		object, changes := base.ForController(m.Address.String(), "", nil)
		if lb.CPLB {
			object = object.ForPeers(m.Address.String(), othersThan(cp, m))
		}
		return object, changes
	}
	sans := []string{lb.Address}
	if previous := base.ExternalAddress(); previous != "" && !config.SameAddress(previous, lb.Address) {
		sans = append(sans, previous) // clients may still use it
	}
	for _, h := range lb.Hosts {
		if h.PrivateAddress != "" && !slices.Contains(sans, h.PrivateAddress) {
			sans = append(sans, h.PrivateAddress)
		}
	}
	object, changes := base.ForController(m.Address.String(), lb.Address, sans)
	if object.NodeLocalLB() { // k0s doesn't accept both
		object = object.WithoutNodeLocalLB()
		changes = append(changes, "spec.network.nodeLocalLoadBalancing disabled")
	}
	return object, changes
}

// Bypasses reports whether the load balancer's address isn't in a controller's k0s.yaml, or k0s wasn't restarted after
// the change.
func Bypasses(cp *controlplane.Scope, m *controlplane.Controller) bool {
	lb := cp.File.LoadBalancer
	if m.New || lb.Internal() {
		return false
	}
	return !config.SameAddress(m.Config.ExternalAddress(), lb.Address) ||
		m.Running() && !config.SameAddress(m.Status().ExternalAddress(), lb.Address)
}

// Uncertified reports whether the load balancer's address isn't in the certificate of a controller's API server, or
// won't be after its next restart.
func Uncertified(cp *controlplane.Scope, m *controlplane.Controller) bool {
	lacks := func(external string, sans []string) bool {
		isIt := func(san string) bool { return config.SameAddress(san, cp.File.LoadBalancer.Address) }
		return !isIt(external) && !slices.ContainsFunc(sans, isIt)
	}
	return Bypasses(cp, m) && (lacks(m.Config.ExternalAddress(), m.Config.SANs()) ||
		m.Running() && lacks(m.Status().ExternalAddress(), m.Status().SANs()))
}

// Desired returns the k0s.yaml that an existing member should have: the cluster file's, with the member's
// addresses. It keeps additional SANs, because clients may use them, unless the user has released them.
func Desired(cp *controlplane.Scope, m *controlplane.Controller, released ...string) config.Object {
	object, _ := WithAddresses(cp, cp.File.Cluster.K0s.Config, m)
	sans := slices.DeleteFunc(slices.Clone(m.Config.SANs()), func(san string) bool {
		return slices.Contains(released, ipaddr.Canonical(san))
	})
	if previous := m.Config.ExternalAddress(); previous != "" && !config.SameAddress(previous, object.ExternalAddress()) {
		sans = append(sans, previous)
	}
	object, _ = object.ForController("", "", sans)
	if cp.File.LoadBalancer.CPLB && m.Config.Unicast() { // ha join and ha eject change them
		object = object.ForPeers(m.Address.String(), m.Config.Peers())
	}
	return object
}

// UnlistedSANs returns the SANs that Desired keeps, except for those that we or k0sctl add for each controller. They're
// in the form of ipaddr.Canonical.
func UnlistedSANs(cp *controlplane.Scope) []string {
	known := []string{"localhost", "127.0.0.1", "::1", cp.File.LoadBalancer.Address}
	var running []string
	for _, m := range cp.Controllers() {
		wanted, _ := WithAddresses(cp, cp.File.Cluster.K0s.Config, m)
		known = append(append(known, wanted.SANs()...), m.Address.String(), m.Entry.Conn.Address())
		for _, san := range m.Config.SANs() {
			running = append(running, ipaddr.Canonical(san))
		}
	}
	slices.Sort(running)
	return slices.DeleteFunc(slices.Compact(running), func(san string) bool {
		return slices.ContainsFunc(known, func(other string) bool { return config.SameAddress(san, other) })
	})
}

// WriteAddress writes the host's address to its k0s.yaml, and to the flags of its kubelet.
func WriteAddress(ctx context.Context, cp *controlplane.Scope, m *controlplane.Controller) error {
	m.Config, _ = WithAddresses(cp, m.Config, m)
	if err := m.WriteConfig(ctx, m.Config); err != nil || !m.Entry.RunsKubelet() {
		return m.At(err)
	}
	return m.At(m.K0s.Reinstall(ctx, m.Installation("", KeptFlags(cp)...)))
}

// DetailAddress describes what WriteAddress does.
func DetailAddress(ctx context.Context, cp *controlplane.Scope, m *controlplane.Controller) ([]string, error) {
	object, _ := WithAddresses(cp, m.Config, m)
	return m.DetailConfig(ctx, object, "use the address "+m.Address.String())
}
