package machine

import (
	"context"
	"fmt"
	"slices"
)

// Part is the part that a host has in a run.
type Part int

// Every host begins as Included.
const (
	Included  Part = iota // steps work on it; if it couldn't be inspected, the run can't start
	Tolerated             // it was unreachable or not ready before the run, which doesn't depend on it
	Failed                // something has failed on this worker, and the run continues without it
	Leaving               // the run removes this controller, so the steps for all controllers leave it out
	Ignored               // the run leaves it alone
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

// ContinueWithout warns about a problem of a worker, and makes later steps leave it out.
func (s *Settings) ContinueWithout(m *Machine, err error) {
	if m.Part != Failed {
		m.Part, m.Problem = Failed, m.At(err)
		s.Report.Warn(fmt.Sprintf("%v: continuing without this worker", m.Problem))
	}
}

// Works reports whether steps work on the host.
func (m *Machine) Works() bool { return m.Inspected && (m.Part == Included || m.Part == Tolerated) }

// Working returns the hosts that steps work on.
func Working(hosts []*Machine) []*Machine { return Filter(hosts, (*Machine).Works) }

// Filter returns the hosts that meet a condition. It doesn't change the list.
func Filter[H any](hosts []H, condition func(H) bool) []H {
	return slices.DeleteFunc(slices.Clone(hosts), func(h H) bool { return !condition(h) })
}

// Unreachable returns the hosts that couldn't be inspected.
func Unreachable(hosts []*Machine) []*Machine {
	return Filter(hosts, func(m *Machine) bool { return !m.Inspected })
}

// InspectionProblems returns the problems of the hosts without which the run can't start.
func InspectionProblems(hosts []*Machine) []error {
	var problems []error
	for _, m := range Unreachable(hosts) {
		if m.Part == Included {
			problems = append(problems, Problems(m.Problem)...)
		}
	}
	return problems
}
