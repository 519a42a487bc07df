package operation

import (
	"context"
	"errors"
	"strings"
	"sync"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

// ObserveControllers returns a snapshot without the load balancer and the objects, which is enough to decide whether a
// command can run. Meanwhile, it opens the connections that the command's checks need.
func (op *Operation) ObserveControllers(ctx context.Context) *health.Snapshot {
	cp := op.ControlPlane
	var connecting sync.WaitGroup
	defer connecting.Wait()
	connecting.Go(func() { cp.Preconnect(ctx) })
	return cp.Observe(ctx, nil)
}

// Settle returns a snapshot in which k0s isn't just restarting etcd or an API server. If one of them fails in the given
// snapshot, Settle observes again until they work, or until it's clear that they won't.
func (op *Operation) Settle(ctx context.Context, s *health.Snapshot) *health.Snapshot {
	failures := func() error {
		failed := health.Diagnose(s).Findings.With(health.EtcdDown, health.EtcdIsolated, health.APIServerDown)
		return errors.Join(failed.Errors()...)
	}
	if failures() != nil {
		_ = op.ControlPlane.AwaitComponent(ctx, "etcd and the API servers work", func(context.Context) error {
			s = op.Observe(ctx) // it mustn't end early, or everything would seem to fail
			return failures()
		})
	}
	return s
}

// Admit returns a cli.RefusedError with the findings that keep the command from running, in the words of ha-status.
func (op *Operation) Admit(ctx context.Context, s *health.Snapshot) error {
	command := strings.TrimPrefix(op.command, "kubectl ")
	if len(health.Obstacles(s, command)) == 0 {
		return ctx.Err()
	}
	if s.Objects == nil { // they can show a better fix
		s = op.Settle(ctx, op.Observe(ctx))
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return op.Preflight(ctx, health.Obstacles(s, command).Errors())
}
