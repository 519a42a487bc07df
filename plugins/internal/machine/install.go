package machine

import (
	"context"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// InstallService installs the k0s service. It can also finish an interrupted installation. tokenFile is the path of
// the join token, or empty for the first controller. The flags are added to those in the cluster file.
func (m *Machine) InstallService(ctx context.Context, tokenFile string, flags ...string) error {
	if err := m.MarkPendingHooks(ctx); err != nil {
		return err
	}
	return m.K0s.Install(ctx, m.Installation(tokenFile, flags...))
}

// Installation returns how k0s should run on the host. The flags are added to those in the cluster file.
func (m *Machine) Installation(tokenFile string, flags ...string) k0s.Install {
	return k0s.Install{
		Controller:     m.Entry.IsController(),
		EnableWorker:   m.Entry.Role == config.RoleControllerWorker,
		NoTaints:       m.Entry.NoTaints,
		TokenFile:      tokenFile,
		KubeletRootDir: m.Entry.KubeletRootDir,
		Flags:          slices.Concat(config.WithKubeletArgs(m.Entry.InstallFlags, m.kubeletArgs()...), flags),
		Environment:    m.Entry.Environment,
	}
}

// kubeletArgs returns the kubelet's arguments that follow from the host's entry and its address, the same as in k0sctl.
func (m *Machine) kubeletArgs() []string {
	var args []string
	if !m.Entry.RunsKubelet() {
		return nil
	}
	if address := m.nodeIP(); address.IsValid() && !m.Entry.UsesCloudProvider() { // a cloud provider sets the address itself
		args = append(args, "--node-ip="+address.String())
	}
	if m.Entry.Hostname != "" {
		args = append(args, "--hostname-override="+m.Entry.Hostname)
	}
	return args
}
