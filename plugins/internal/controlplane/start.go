package controlplane

import (
	"context"
	"errors"

	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Create installs and starts k0s on the seed, as the first controller of a new cluster. AwaitAPI has to follow.
func Create(cp *ControlPlane) step.Step {
	m := cp.Seed
	return step.Step{
		Detail: func(ctx context.Context) ([]string, error) {
			return m.DetailConfig(ctx, cp.newConfig(m), "write k0s.yaml, install and start k0s")
		},
		Run: func(ctx context.Context) error {
			cp.Report.Host(m.Name()).Update("installing")
			if err := cp.install(ctx, m, "", cp.InstallFlags()); err != nil {
				return err
			}
			return Start(cp, []*Controller{m}).Run(ctx)
		},
	}
}

// Start starts k0s on members. AwaitAPI has to follow.
func Start(cp *ControlPlane, hosts []*Controller) step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		return machine.Each(ctx, hosts, cp.Parallel, func(ctx context.Context, m *Controller) error {
			cp.Report.Host(m.Name()).Update("starting")
			return m.K0s.Start(ctx)
		})
	}}
}

// AwaitAPI waits until the API servers are ready on the seed, and on the voters among the started controllers.
func AwaitAPI(cp *ControlPlane, started []*Controller) step.Step {
	return step.Step{ReadOnly: true, Run: func(ctx context.Context) error { return cp.awaitAPI(ctx, started) }}
}

func (cp *ControlPlane) awaitAPI(ctx context.Context, started []*Controller) error {
	m := cp.Seed
	line := cp.Report.Host(m.Name())
	line.Update("waiting for its API server")
	if err := cp.AwaitStart(ctx, m.Machine, "the API server on "+m.Name()+" is ready", m.up); err != nil {
		return err
	}
	line.Done("ready")
	members, err := cp.EtcdMembers(ctx)
	if err != nil {
		return err
	}
	if err := errors.Join(cp.CompareMembers(members)...); err != nil {
		return err
	}
	// Later steps restart members, which is safe only while all others are healthy.
	return machine.Each(ctx, started, cp.Parallel, func(ctx context.Context, m *Controller) error {
		if m == cp.Seed || !m.Voter {
			return nil
		}
		return cp.awaitReady(ctx, m)
	})
}

// awaitReady waits until the host's API server is ready. Then it inspects the host again, because joining has changed
// it.
func (cp *ControlPlane) awaitReady(ctx context.Context, m *Controller) error {
	if err := cp.AwaitStart(ctx, m.Machine, "the API server on "+m.Name()+" is ready", m.up); err != nil {
		return err
	}
	if err := m.identify(ctx); err != nil {
		return m.At(err)
	}
	cp.Report.Host(m.Name()).Done("ready")
	return nil
}
