package preflight

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/k0sconfig"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Controllers is for commands that only need running controllers. It returns the errors of Roles, and one if the seed's
// cluster has another address than the load balancer.
func Controllers(cp *controlplane.Scope) []error {
	if cp.Seed == nil {
		return nil
	}
	return append(Roles(cp), cp.State.Identity().CheckControllers(health.Elsewhere, cp.Observed(cp.Seed))...)
}

// Installations returns the problems with k0s installations and data that already exist on the controllers.
func Installations(cp *controlplane.Scope) []error {
	var problems []error
	problem := func(m *controlplane.Controller, format string, args ...any) {
		problems = append(problems, fmt.Errorf("%s: "+format, append([]any{m.Conn.Name()}, args...)...))
	}
	for _, m := range cp.Controllers() {
		switch c := cp.Observed(m); {
		case m.Running() && m.Status().SingleNode:
			problem(m, "k0s runs with --single, so other controllers can't join: reinstall it without that flag first")
		case checkRole(cp, m) != nil: // Roles reports it
		case m.Running() && m.Status().Vars.StartupConfigPath != "" && m.Status().Vars.StartupConfigPath != k0s.ConfigPath:
			problem(m, "k0s uses the configuration file %s: move it to %s, where k0s's commands look for it, and reinstall the "+
				"service", m.Status().Vars.StartupConfigPath, k0s.ConfigPath)
		case m.New && disablesKonnectivity(m.Entry) != k0sconfig.Disables(cp, controlplane.Konnectivity):
			problem(m, "%s is enabled here or on %s, but not on both: use the same --disable-components for all "+
				"controllers", controlplane.Konnectivity, cp.Seed.Conn.Name())
		case c.CA == "" && c.EtcdData:
			problem(m, "found data of a previous etcd member in %s: reset the host with `%s`", m.Entry.DataDirOrDefault(),
				machine.ResetCommand(m.Entry))
		}
	}
	if cp.Existed() {
		problems = append(problems, checkRunningConfig(cp)...)
	}
	return problems
}

func disablesKonnectivity(h *config.HostEntry) bool {
	return (&k0s.Status{Args: h.InstallFlags}).Disables(controlplane.Konnectivity)
}

// ToValue returns the end of a message that suggests the running k0s's value, or an empty string if it's unknown.
func ToValue(value string) string {
	if value == "" {
		return ""
	}
	return " to " + value
}

// checkRunningConfig returns the reasons why the running control plane doesn't work with this load balancer.
func checkRunningConfig(cp *controlplane.Scope) []error {
	var problems []error
	problem := func(format string, args ...any) {
		problems = append(problems, fmt.Errorf("%s: %s: "+format,
			append([]any{cp.Seed.Conn.Name(), k0s.ConfigPath}, args...)...))
	}
	running := cp.Seed.Config
	if storage := running.StorageType(); storage != "etcd" {
		problem("the storage type is %s, which several controllers can't share: k0s can't convert it, so set up a new "+
			"cluster with etcd", storage)
	}
	lb := cp.File.LoadBalancer
	if lb.CPLB {
		problems = append(problems, checkCPLB(cp)...)
	}
	ports := lb.Ports
	for _, port := range []struct {
		field         string
		running, file int
	}{
		{"spec.api.port", running.APIPort(), ports.KubeAPI},
		{"spec.konnectivity.agentPort", running.KonnectivityPort(), ports.Konnectivity},
		{"spec.api.k0sApiPort", running.K0sAPIPort(), ports.ControllerJoin},
	} {
		if port.file != 0 && port.running != port.file {
			problem("%s is %d, but %d in the cluster file: write %d in spec.k0s.config.%s of the cluster file",
				port.field, port.running, port.file, port.running, port.field)
		}
	}
	return problems
}

// checkCPLB returns the reasons why the running control plane's own load balancing isn't the one in the cluster file,
// or can't be updated.
func checkCPLB(cp *controlplane.Scope) []error {
	lb := cp.File.LoadBalancer
	// After an interrupted join, it's off on some controllers.
	on := slices.ContainsFunc(cp.Controllers(), func(m *controlplane.Controller) bool { return m.Config.CPLB() })
	var problems []error
	for _, m := range cp.Controllers() {
		if m.New || m.Config == nil {
			continue
		}
		switch source := m.Config.UnicastSource(); {
		case !on || !slices.Contains(m.Config.VirtualAddresses(), lb.Address):
			problems = append(problems, fmt.Errorf("%s: %s: k0s's own load balancing is off, or doesn't have the "+
				"address %s: correct controlPlaneLoadBalancing there or in the cluster file", m.Conn.Name(),
				k0s.ConfigPath, lb.Address))
		case source != "" && source != m.Address.String():
			problems = append(problems, fmt.Errorf("%s: %s: unicastSourceIP is %s, but the other controllers use the "+
				"address %s: correct one of them", m.Conn.Name(), k0s.ConfigPath, source, m.Address))
		}
	}
	return problems
}

// Roles returns an error for each controller that runs a k0s whose cluster is unknown.
func Roles(cp *controlplane.Scope) []error {
	var problems []error
	for _, m := range cp.Controllers() {
		problems = append(problems, machine.Problems(m.At(checkRole(cp, m)))...)
	}
	return problems
}

// checkRole returns an error if the host runs a k0s whose cluster is unknown, because it isn't a controller with its
// data in the expected place.
func checkRole(cp *controlplane.Scope, m *controlplane.Controller) error {
	const otherRole = "k0s runs as %s, not as a controller: correct the host's role, or reset it with `%s`"
	switch {
	case m.Running() && !strings.HasPrefix(m.Status().Role, "controller"):
		return fmt.Errorf(otherRole, m.Status().Role, machine.ResetCommand(m.Entry))
	case m.Facts.Services[k0s.WorkerService] == "active", m.New && slices.Contains(m.Facts.K0sArgs, "worker"):
		return fmt.Errorf("k0s runs as a worker, not as a controller, and a role can't change like that: %s. If it's a "+
			"worker of another cluster, reset it with `%s`", plan.ReplaceHost, machine.ResetCommand(m.Entry))
	case m.Running() && cp.Observed(m).CA == "":
		return fmt.Errorf("k0s is running, but its data isn't in %s: change dataDir%s", m.Entry.DataDirOrDefault(),
			ToValue(m.Status().Vars.DataDir))
	}
	return checkDataDir(m.Machine)
}

// checkDataDir returns an error if a host only seems to be new, because k0s's service has another data directory.
func checkDataDir(m *machine.Machine) error {
	if !m.New || !m.Installed() || len(m.Facts.K0sArgs) == 0 {
		return nil
	}
	used := cmp.Or((&k0s.Status{Args: m.Facts.K0sArgs}).DataDir(), k0s.DefaultDataDir)
	if path.Clean(used) == path.Clean(m.Entry.DataDirOrDefault()) {
		return nil
	}
	return fmt.Errorf("k0s is installed, but its data isn't in %s: change dataDir to %s", m.Entry.DataDirOrDefault(), used)
}
