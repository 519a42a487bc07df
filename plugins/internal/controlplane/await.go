package controlplane

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Limits for how long checks wait until a controller is ready.
const (
	// startTimeout applies while k0s is starting, such as after an interrupted run. k0s itself gives up if one of its components takes longer
	// (k0s v1.36.3, pkg/component/manager).
	startTimeout = 2 * time.Minute
	// readyTimeout applies while k0s is running. Then only an API server or etcd can be restarting.
	readyTimeout = 20 * time.Second
)

// starting reports whether k0s is running on the host, but doesn't respond yet. It only responds once its API server is ready.
func (m *Controller) starting() bool { return m.Starts() && !m.Running() }

// AwaitStart waits until a condition is met that can depend on any controller. The text completes "waiting until ...".
func (cp *ControlPlane) AwaitStart(ctx context.Context, what string, condition func(context.Context) error) error {
	limit := readyTimeout
	if slices.ContainsFunc(cp.Controllers, (*Controller).starting) {
		limit = startTimeout
	}
	return cp.awaitWithin(ctx, limit, what, condition)
}

// AwaitComponent waits for a condition as long as k0s needs to restart one of its components.
func (cp *ControlPlane) AwaitComponent(ctx context.Context, what string, condition func(context.Context) error) error {
	return cp.awaitWithin(ctx, readyTimeout, what, condition)
}

// AwaitReady waits until the API server on a running controller is ready. It may be restarting.
func (cp *ControlPlane) AwaitReady(ctx context.Context, m *Controller) error {
	return cp.AwaitComponent(ctx, "the API server on "+m.Name()+" is ready", m.Ready)
}

// awaitUp waits until k0s has started on a controller and its API server is ready.
func (cp *ControlPlane) awaitUp(ctx context.Context, m *Controller) error {
	what := "the API server on " + m.Name() + " is ready"
	if !m.starting() {
		err := cp.awaitWithin(ctx, readyTimeout, what, m.up)
		if err == nil || !m.Running() || errors.Is(err, host.ErrDisconnected) {
			return err
		}
		if m.askStatus(ctx); !m.starting() { // otherwise, k0s was restarted after the inspection
			return err
		}
	}
	return cp.awaitWithin(ctx, startTimeout, what, m.up)
}

// awaitWithin waits for a condition, but no longer than the limit and --timeout. If it isn't met at once, it says what it's waiting for.
func (cp *ControlPlane) awaitWithin(ctx context.Context, limit time.Duration, what string, condition func(context.Context) error) error {
	limit = min(limit, cp.Timeout)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("timed out after %s", limit))
	defer cancel()
	waiting := false
	return kube.Wait(ctx, machine.PollInterval, func(ctx context.Context) error {
		err := condition(ctx)
		if err != nil && !waiting && ctx.Err() == nil {
			cp.Report.Info("waiting until " + what)
			waiting = true
		}
		return err
	})
}

// awaitSeed waits until k0s is running on a member of the control plane, and makes that one the seed.
func (cp *ControlPlane) awaitSeed(ctx context.Context) error {
	if cp.Seed.Running() {
		return nil
	}
	members := slices.DeleteFunc(slices.Clone(cp.Controllers), func(m *Controller) bool { return !m.complete() || !m.starting() })
	if len(members) == 0 {
		return errors.New("k0s isn't running: start the control plane with `kubectl ha-init -f FILE`")
	}
	err := cp.awaitWithin(ctx, startTimeout, "an API server is ready", func(ctx context.Context) error {
		err := machine.Each(ctx, members, cp.Parallel, func(ctx context.Context, m *Controller) error { return m.up(ctx) })
		if i := slices.IndexFunc(members, (*Controller).Running); i >= 0 {
			cp.SetSeed(members[i])
			return nil
		}
		return err
	})
	if err != nil {
		return members[0].explain(ctx, err)
	}
	return nil
}

// AwaitMembers waits for the etcd members on which k0s is still starting, except for one host. If one doesn't become ready, that's not an error,
// because later checks say what's wrong.
func (cp *ControlPlane) AwaitMembers(ctx context.Context, except *config.HostEntry) {
	if !slices.ContainsFunc(cp.Controllers, (*Controller).starting) {
		return
	}
	s, _, _ := cp.Ask(ctx, cp.Controllers)
	_ = machine.Each(ctx, cp.Controllers, cp.Parallel, func(ctx context.Context, m *Controller) error {
		if m.Entry == except || !m.BelongsToCluster() || !m.EtcdData || !m.starting() || m.Removed(s) {
			return nil
		}
		return cp.awaitUp(ctx, m)
	})
}
