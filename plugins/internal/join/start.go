package join

import (
	"context"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/k0sconfig"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Create installs and starts k0s on the seed, as the first controller of a new cluster. AwaitAPI has to follow.
func Create(cp *controlplane.Scope) step.Step {
	m := cp.Seed
	return step.Step{
		Detail: func(ctx context.Context) ([]string, error) {
			return m.DetailConfig(ctx, k0sconfig.ForNew(cp, m), "write k0s.yaml, install and start k0s")
		},
		Run: func(ctx context.Context) error {
			cp.Report.Host(m.Name()).Update("installing")
			if err := install(ctx, cp, m, "", k0sconfig.InstallFlags(cp)); err != nil {
				return err
			}
			return Start(cp, []*controlplane.Controller{m}).Run(ctx)
		},
	}
}

// Start starts k0s on members. AwaitAPI has to follow.
func Start(cp *controlplane.Scope, hosts []*controlplane.Controller) step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		return machine.Each(ctx, hosts, cp.Parallel, func(ctx context.Context, m *controlplane.Controller) error {
			cp.Report.Host(m.Name()).Update("starting")
			return m.K0s.Start(ctx)
		})
	}}
}

// AwaitAPI waits until the API servers are ready on the seed, and on the voters among the started controllers.
func AwaitAPI(cp *controlplane.Scope, started []*controlplane.Controller) step.Step {
	return step.Step{ReadOnly: true, Run: func(ctx context.Context) error { return awaitAPI(ctx, cp, started) }}
}

func awaitAPI(ctx context.Context, cp *controlplane.Scope, started []*controlplane.Controller) error {
	m := cp.Seed
	line := cp.Report.Host(m.Name())
	line.Update("waiting for its API server")
	if err := cp.AwaitStart(ctx, m.Machine, "the API server on "+m.Name()+" is ready", m.CheckStarted); err != nil {
		return err
	}
	line.Done("ready")
	if err := cp.ReadMembers(ctx); err != nil {
		return err
	}
	// Later steps restart members, which is safe only while all others are healthy.
	return machine.Each(ctx, started, cp.Parallel, func(ctx context.Context, m *controlplane.Controller) error {
		if m == cp.Seed || !cp.IsVoter(m) {
			return nil
		}
		return awaitReady(ctx, cp, m)
	})
}

// awaitReady waits until the host's API server is ready. Then it reads the k0s.yaml that the join has written.
func awaitReady(ctx context.Context, cp *controlplane.Scope, m *controlplane.Controller) error {
	if err := cp.AwaitStart(ctx, m.Machine, "the API server on "+m.Name()+" is ready", m.CheckStarted); err != nil {
		return err
	}
	if _, err := m.ReadConfig(ctx); err != nil {
		return m.At(err)
	}
	cp.Report.Host(m.Name()).Done("ready")
	return nil
}

// install writes the host's k0s.yaml and installs the k0s service. It can also finish an interrupted installation.
func install(ctx context.Context, cp *controlplane.Scope, m *controlplane.Controller, tokenFile string,
	flags []string) error {
	object := k0sconfig.ForNew(cp, m)
	if cp.State.HasRotated() {
		if err := m.InheritKeys(ctx, cp.Seed, object); err != nil {
			return err
		}
	}
	if err := m.WriteConfig(ctx, object); err != nil {
		return err
	}
	return m.InstallService(ctx, tokenFile, flags...)
}

// InstallRestored installs the k0s service on a host with restored data of a control plane. If that had dynamic
// configuration, it keeps it, for the reason in k0sconfig.KeptFlags.
func InstallRestored(ctx context.Context, cp *controlplane.Scope, m *controlplane.Controller, backup k0s.Description) error {
	flags := k0sconfig.KeptFlags(cp)
	if backup.DynamicConfig {
		flags = []string{k0sconfig.DynamicConfig}
	}
	if err := install(ctx, cp, m, "", flags); err != nil {
		return err
	}
	return m.K0s.OwnEtcdData(ctx)
}
