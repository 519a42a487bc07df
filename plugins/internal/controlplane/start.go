package controlplane

import (
	"context"
	"errors"

	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Start starts the seed, which the others join. In an existing control plane, it starts all stopped members. AwaitAPI
// has to follow.
func Start(title string, cp *ControlPlane) step.Step {
	return step.Step{
		ID:    "start-first",
		Title: title,
		Skip:  step.SkipIfNone(cp.stopped, "already running"),
		Detail: func(ctx context.Context) ([]string, error) {
			if !cp.Existed() {
				return cp.Seed.DetailConfig(ctx, cp.newConfig(cp.Seed), "write k0s.yaml, install and start k0s")
			}
			var lines []string
			for _, m := range cp.stopped() {
				lines = append(lines, m.Name()+": start k0s")
			}
			return lines, nil
		},
		Run: cp.start,
	}
}

// stopped lists the members on which k0s isn't running. etcd may need all of them for its quorum.
func (cp *ControlPlane) stopped() []*Controller {
	var hosts []*Controller
	for _, m := range cp.Controllers() {
		if cp.isMember(m) && !m.Running() {
			hosts = append(hosts, m)
		}
	}
	return hosts
}

// start starts the seed and all stopped members. In a new cluster, it first installs k0s on the seed.
func (cp *ControlPlane) start(ctx context.Context) error {
	m := cp.Seed
	line := cp.Report.Host(m.Name())
	if !cp.Existed() {
		line.Update("installing")
		if err := cp.install(ctx, m, "", cp.InstallFlags()); err != nil {
			return err
		}
	}
	line.Update("starting")
	return machine.Each(ctx, cp.stopped(), cp.Parallel, func(ctx context.Context, m *Controller) error {
		return m.K0s.Start(ctx)
	})
}

// AwaitAPI waits until the API servers are ready that Start has started.
func AwaitAPI(title string, cp *ControlPlane) step.Step {
	return step.Step{
		ID:       "await-api",
		Title:    title,
		ReadOnly: true,
		Skip: func(ctx context.Context) (string, error) {
			if len(cp.stopped()) == 0 && cp.Seed.Ready(ctx) == nil {
				return cp.Seed.Name() + " is ready", nil
			}
			return "", nil
		},
		Run: cp.awaitAPI,
	}
}

func (cp *ControlPlane) awaitAPI(ctx context.Context) error {
	m, stopped := cp.Seed, cp.stopped()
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
	return machine.Each(ctx, stopped, cp.Parallel, func(ctx context.Context, m *Controller) error {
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
