package machine

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/kubectl-ha/kubectl-ha/pkg/step"
)

// ClearTokens invalidates the join tokens of interrupted runs, and overwrites their copies on the hosts.
func ClearTokens(s *Settings, hosts []*Machine) step.Step {
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			var due atomic.Bool
			err := Each(ctx, hosts, s.Parallel, func(ctx context.Context, m *Machine) error {
				if found, err := m.K0s.HasAnyToken(ctx); found || err != nil { // Run reports the error
					due.Store(true)
				}
				return nil
			})
			if err != nil || due.Load() {
				return "", err
			}
			return "there are none", nil
		},
		Run: func(ctx context.Context) error {
			return s.EachHost(ctx, hosts, func(ctx context.Context, m *Machine) error {
				if found, err := m.K0s.HasAnyToken(ctx); err != nil || !found {
					return err
				}
				return errors.Join(m.K0s.InvalidateTokens(ctx), m.K0s.ClearToken(ctx))
			})
		},
	}
}
