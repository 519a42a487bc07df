package controlplane

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// sharedConfig returns the running cluster's configuration, because all controllers need the same settings. For a new
// cluster, it's the one in the cluster file.
func (cp *ControlPlane) sharedConfig() config.Object {
	if cp.Existed() && cp.Seed.Config != nil {
		return cp.Seed.Config
	}
	return cp.File.Cluster.K0s.Config
}

// NeedsNetwork reports whether the cluster's Nodes wait for a network plugin that the user installs.
func (cp *ControlPlane) NeedsNetwork(nodes []kube.Node) bool {
	return kube.NoNetwork(nodes) && (cp.sharedConfig().NetworkProvider() == "custom" || cp.Disables("network-provider"))
}

// newConfig returns the k0s.yaml for a controller that joins.
func (cp *ControlPlane) newConfig(m *Controller) config.Object {
	object, _ := cp.WithAddresses(cp.sharedConfig(), m)
	if s := m.Entry.Conn.SSH; s != nil && s.Address != m.Address.String() {
		// Clients may use the same name or public address as we do. With NAT, the host doesn't know it itself. k0sctl
		// adds it, too.
		object, _ = object.ForController("", "", []string{s.Address})
	}
	if lb := cp.File.LoadBalancer; lb.CPLB && !cp.isPeer(m) {
		// Until UpdatePeers has run, the controller would also assign the virtual address to itself. But the others
		// already forward connections to it, so its certificate needs the address. k0s only adds that if its own load
		// balancing is on.
		object, _ = object.WithCPLB(false).ForController("", "", []string{lb.Address})
	}
	return object
}

// WithAddresses returns a copy of a k0s.yaml with the addresses of the controller and the load balancer, and a
// description of each change.
func (cp *ControlPlane) WithAddresses(base config.Object, m *Controller) (config.Object, []string) {
	lb := cp.File.LoadBalancer
	if lb.Internal() { // k0s itself adds the virtual address to the certificate
		object, changes := base.ForController(m.Address.String(), "", nil)
		if lb.CPLB {
			object = object.ForPeers(m.Address.String(), cp.othersThan(m))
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

// MissingExternalAddress returns the existing members that don't have the load balancer's address as externalAddress.
// Controllers that haven't joined get the address when they join.
func (cp *ControlPlane) MissingExternalAddress() []*Controller {
	return machine.Filter(cp.Controllers(), func(m *Controller) bool { return cp.isMember(m) && cp.bypasses(m) })
}

// bypasses reports whether the load balancer's address isn't in a controller's k0s.yaml, or k0s wasn't restarted after
// the change.
func (cp *ControlPlane) bypasses(m *Controller) bool {
	lb := cp.File.LoadBalancer
	if m.New || lb.Internal() {
		return false
	}
	return !config.SameAddress(m.Config.ExternalAddress(), lb.Address) ||
		m.Running() && !config.SameAddress(m.Status().ExternalAddress(), lb.Address)
}

// checkRunningConfig returns the reasons why the running control plane doesn't work with this load balancer.
func (cp *ControlPlane) checkRunningConfig() []error {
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
		problems = append(problems, cp.checkCPLB()...)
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

// install writes the host's k0s.yaml and installs the k0s service. It can also finish an interrupted installation.
func (cp *ControlPlane) install(ctx context.Context, m *Controller, tokenFile string, flags []string) error {
	if err := m.WriteConfig(ctx, cp.newConfig(m)); err != nil {
		return err
	}
	return m.InstallService(ctx, tokenFile, flags...)
}

// InstallRestored installs the k0s service on a host with restored data of a control plane. If that had dynamic
// configuration, it keeps it, for the reason in KeptFlags.
func (cp *ControlPlane) InstallRestored(ctx context.Context, m *Controller, backup k0s.Description) error {
	flags := cp.KeptFlags()
	if backup.DynamicConfig {
		flags = []string{dynamicConfig}
	}
	if err := cp.install(ctx, m, "", flags); err != nil {
		return err
	}
	return m.K0s.OwnEtcdData(ctx)
}

// DetailConfig describes what happens on the host, and shows how its k0s.yaml changes.
func (m *Controller) DetailConfig(ctx context.Context, object config.Object, what string) ([]string, error) {
	diff, err := m.DiffConfig(ctx, object)
	return append([]string{m.Name() + ": " + what}, diff...), err
}

// DiffConfig shows how the host's k0s.yaml changes, without secrets.
func (m *Controller) DiffConfig(ctx context.Context, object config.Object) ([]string, error) {
	text, err := m.Conn.ReadFile(ctx, k0s.ConfigPath)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, m.At(err)
	}
	var before []byte
	if current, err := config.ParseObject(text); err == nil && len(current) > 0 { // an invalid file is replaced
		if before, err = m.wanted.Show(current).YAML(); err != nil {
			return nil, err
		}
	}
	after, err := m.wanted.Show(object).YAML()
	if err != nil {
		return nil, err
	}
	return cli.Diff(k0s.ConfigPath, before, after), nil
}

// WriteConfig writes k0s.yaml, and keeps a backup of the user's original.
func (m *Controller) WriteConfig(ctx context.Context, object config.Object) error {
	text, err := object.YAML()
	if err != nil {
		return fmt.Errorf("writing %s: %w", k0s.ConfigPath, err)
	}
	old, err := m.Conn.ReadFile(ctx, k0s.ConfigPath)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return err
	case string(old) == string(text):
		return nil
	default:
		// Don't replace an existing backup, because it's closer to what the user wrote.
		backUp := shell.Format("[ -e %[2]s ] || cp -p %[1]s %[2]s", k0s.ConfigPath, k0s.ConfigBackupPath)
		if _, err := m.Conn.Output(ctx, backUp, nil); err != nil {
			return fmt.Errorf("backing up %s: %w", k0s.ConfigPath, err)
		}
	}
	if _, err := m.Conn.Output(ctx, shell.Script("mkdir -p /etc/k0s"), nil); err != nil {
		return fmt.Errorf("writing %s: %w", k0s.ConfigPath, err)
	}
	if err := m.Conn.WriteFile(ctx, k0s.ConfigPath, text, 0o600); err != nil {
		return fmt.Errorf("writing %s: %w", k0s.ConfigPath, err)
	}
	return nil
}
