package controlplane

import (
	"github.com/kubectl-ha/kubectl-ha/pkg/config"
)

// DesiredConfig returns the k0s.yaml that an existing member should have: the cluster file's, with the member's
// addresses. It keeps additional SANs, because clients may use them.
func (cp *ControlPlane) DesiredConfig(m *Controller) config.Object {
	object, _ := cp.WithAddresses(cp.File.Cluster.K0s.Config, m)
	object, _ = object.ForController("", "", m.Config.SANs())
	if cp.File.LoadBalancer.CPLB && m.Config.Unicast() { // ha-join and ha-eject change them
		object = object.ForPeers(m.Address.String(), m.Config.Peers())
	}
	return object
}

const dynamicConfig = "--enable-dynamic-config"

// InstallFlags returns the flags for `k0s install` that the cluster file doesn't list on a host.
func (cp *ControlPlane) InstallFlags() []string {
	if cp.File.Cluster.K0s.DynamicConfig {
		return []string{dynamicConfig}
	}
	return nil
}
