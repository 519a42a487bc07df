package machine

import (
	"context"
	"fmt"
	"slices"
)

// EachHost calls a function for several hosts in parallel. If it fails on a worker, the run continues without that worker. The others
// aren't affected, and Machine.Failure has the error.
func (s *Settings) EachHost(ctx context.Context, hosts []*Machine, f func(context.Context, *Machine) error) error {
	return Each(ctx, hosts, s.Parallel, func(ctx context.Context, m *Machine) error {
		err := f(ctx, m)
		if err == nil || ctx.Err() != nil || m.Entry.IsController() {
			return err
		}
		s.ContinueWithout(m, err)
		return nil
	})
}

// ContinueWithout warns about a problem of a worker, and makes later steps leave it out.
func (s *Settings) ContinueWithout(m *Machine, err error) {
	if m.Failure == nil {
		m.Failure = m.At(err)
		s.Report.Warn(fmt.Sprintf("%v: continuing without this worker", m.Failure))
	}
}

// Working returns the hosts that haven't failed during this run.
func Working(hosts []*Machine) []*Machine {
	return slices.DeleteFunc(slices.Clone(hosts), func(m *Machine) bool { return m.Failure != nil })
}
