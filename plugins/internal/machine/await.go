package machine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/host"
)

// AwaitK0s waits for a condition after k0s was restarted. It ends early if k0s has ended, or one of its components has
// twice. Its error contains the cause from k0s's log.
func (s *Settings) AwaitK0s(ctx context.Context, m *Machine, what string, condition func(context.Context) error) error {
	return s.awaitUnless(ctx, m, what, condition, 2*time.Second, func(ctx context.Context) ([]string, error) {
		return m.K0s.Crashing(ctx, m.ServiceName())
	})
}

// AwaitStart is like AwaitK0s, but has more timeout. It's for hosts whose components also wait for other hosts.
func (s *Settings) AwaitStart(ctx context.Context, m *Machine, what string,
	condition func(context.Context) error) error {
	began := time.Now()
	err := s.awaitUnless(ctx, m, what, condition, 10*time.Second, func(ctx context.Context) ([]string, error) {
		return m.K0s.CrashLooping(ctx, m.ServiceName(), min(time.Since(began), time.Minute))
	})
	if err == nil || errors.Is(err, host.ErrDisconnected) {
		return err
	}
	return fmt.Errorf("%w: see `%s` on %s", err, m.LogCommand(), m.Conn.Name())
}

// awaitUnless calls crashing at an interval, because reading the log is expensive.
func (s *Settings) awaitUnless(ctx context.Context, m *Machine, what string, condition func(context.Context) error,
	interval time.Duration, crashing func(context.Context) ([]string, error)) error {
	var crashed []string
	checked := time.Now()
	err := s.Await(ctx, what, func(ctx context.Context) error {
		problem := condition(ctx)
		if problem == nil || time.Since(checked) < interval {
			return problem
		}
		var err error
		if crashed, err = crashing(ctx); err != nil || len(crashed) > 0 {
			return err
		}
		checked = time.Now()
		return problem
	})
	if len(crashed) > 0 {
		err = fmt.Errorf("%s doesn't start on %s", crashed[0], m.Name())
	}
	if err == nil || errors.Is(err, host.ErrDisconnected) { // then k0s isn't the cause
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	if last := m.K0s.StartError(ctx, m.ServiceName()); last != "" {
		return fmt.Errorf("%w: %s", err, last)
	}
	return err
}

// logTimeout limits how long searching k0s's log may take.
const logTimeout = 20 * time.Second
