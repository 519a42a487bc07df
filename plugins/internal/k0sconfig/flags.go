package k0sconfig

import (
	"cmp"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// DynamicConfig is the flag that turns on k0s's dynamic configuration.
const DynamicConfig = "--enable-dynamic-config"

// InstallFlags returns the flags for `k0s install` that the cluster file doesn't list on a host.
func InstallFlags(cp *controlplane.Scope) []string {
	if cp.File.Cluster.K0s.DynamicConfig {
		return []string{DynamicConfig}
	}
	return nil
}

// KeptFlags is like InstallFlags, but keeps dynamic configuration on or off as it is in the running cluster. The file
// of a cluster from k0sctl can lack that setting, and a controller without it would install the charts in an outdated
// k0s.yaml. Only ha apply changes the setting, after it has checked the releases.
func KeptFlags(cp *controlplane.Scope) []string {
	installed := machine.Filter(cp.Inspected(), func(m *controlplane.Controller) bool {
		return cp.Observed(m).HasJoined() && len(m.Facts.K0sArgs) > 0
	})
	if len(installed) == 0 {
		return InstallFlags(cp)
	}
	if slices.ContainsFunc(installed, func(m *controlplane.Controller) bool { return m.ServiceFlags().DynamicConfig() }) {
		return []string{DynamicConfig}
	}
	return nil
}

// Disables reports whether the controllers run without a component of k0s, or will do so in a new cluster.
func Disables(cp *controlplane.Scope, component string) bool {
	if cp.Seed == nil {
		return false
	}
	return cmp.Or(cp.Seed.Status(), &k0s.Status{Args: cp.Seed.Entry.InstallFlags}).Disables(component)
}
