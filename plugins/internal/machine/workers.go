package machine

import (
	"context"
	"fmt"
	"slices"
)

// EachHost calls a function for several hosts in parallel. If it fails on a worker, the run continues without that
// worker.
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

// ContinueWithout warns about a problem of a worker, and makes the remaining steps of the stage leave it out.
func (s *Settings) ContinueWithout(m *Machine, err error) {
	if m.Problem == nil {
		m.Problem = m.At(err)
		s.Report.Warn(fmt.Sprintf("%v: continuing without this worker", m.Problem))
	}
}

// Failed reports whether a step has failed on a worker since its inspection.
func (m *Machine) Failed() bool { return m.Inspected && m.Problem != nil }

// Works reports whether the host is reachable, and no step has failed there.
func (m *Machine) Works() bool { return m.Inspected && m.Problem == nil }

// Working returns the hosts that are reachable, and on which no step has failed.
func Working(hosts []*Machine) []*Machine { return Filter(hosts, (*Machine).Works) }

// Filter returns the hosts that meet a condition. It doesn't change the list.
func Filter[H any](hosts []H, condition func(H) bool) []H {
	return slices.DeleteFunc(slices.Clone(hosts), func(h H) bool { return !condition(h) })
}

// Unreachable returns the hosts that couldn't be inspected.
func Unreachable(hosts []*Machine) []*Machine {
	return Filter(hosts, func(m *Machine) bool { return !m.Inspected })
}
