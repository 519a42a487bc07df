package plan

import (
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

// This file has the questions that all goals ask about a state.

type (
	controller = health.Controller
	worker     = health.Worker
)

// filter returns the items that meet a condition. It doesn't change the list.
func filter[T any](items []T, condition func(T) bool) []T {
	var kept []T
	for i, item := range items {
		if condition(item) {
			kept = append(slices.Grow(kept, len(items)-i), item) // allocates once, because controllers are large
		}
	}
	return slices.Clip(kept)
}

// HostOf returns how plans refer to a host.
func HostOf(h health.Host) Host { return Host{ID: h.ID, Name: h.Name} }

// on returns the list of hosts for an action.
func on(controllers []controller, workers ...worker) On {
	var o On
	for _, c := range controllers {
		o.Hosts = append(o.Hosts, HostOf(c.Host))
	}
	for _, w := range workers {
		o.Hosts = append(o.Hosts, HostOf(w.Host))
	}
	return o
}

func one(c controller) On { return on([]controller{c}) }

// reachable returns the controllers in the cluster file whose state is known.
func reachable(s *health.Snapshot) []controller {
	return filter(s.Controllers, func(c controller) bool { return c.Listed && c.SSH == nil })
}

// unreachable returns the other controllers in the cluster file.
func unreachable(s *health.Snapshot) []controller {
	return filter(s.Controllers, func(c controller) bool { return c.Listed && c.SSH != nil })
}

// inspected is like reachable, for goals that only have to know which cluster a controller belongs to.
func inspected(s *health.Snapshot) []controller {
	return filter(s.Controllers, func(c controller) bool { return c.Listed && c.Inspected() })
}

// uninspected returns the other controllers in the cluster file.
func uninspected(s *health.Snapshot) []controller {
	return filter(s.Controllers, func(c controller) bool { return c.Listed && !c.Inspected() })
}

// except returns the controllers without one of them.
func except(controllers []controller, left controller) []controller {
	return filter(controllers, func(c controller) bool { return c.ID != left.ID })
}

// sshProblems returns why these controllers are unreachable.
func sshProblems(controllers []controller) []error {
	var problems []error
	for _, c := range controllers {
		problems = append(problems, c.SSH.Err())
	}
	return problems
}

// balancerProblems returns why load balancers are unreachable.
func balancerProblems(s *health.Snapshot) []error {
	var problems []error
	for _, b := range s.Endpoint.Balancers {
		if b.SSH != nil {
			problems = append(problems, b.SSH.Err())
		}
	}
	return problems
}

// balancersOutOfService returns a problem for each load balancer that is out of service.
func balancersOutOfService(s *health.Snapshot) []error { return balancersInMaintenance(s).Errors() }

func balancersInMaintenance(s *health.Snapshot) health.Findings {
	var addresses []string
	for _, b := range s.Endpoint.Balancers {
		addresses = append(addresses, b.Target)
	}
	return health.BalancersInMaintenance(s, addresses)
}

// checkOwnership refuses to add hosts to another cluster than the file's, and to start hosts of such a cluster.
func (stage *Stage) checkOwnership(s *health.Snapshot, controllers []controller, workers []worker) {
	stage.checkControllers(s, controllers)
	for _, c := range filter(controllers, controller.Isolated) {
		stage.refuse(isolatedError(s, c))
	}
	for _, c := range filter(controllers, func(c controller) bool { return c.Leaving && !c.HasJoined() && s.Etcd.HasQuorum() }) {
		stage.refuse(fmt.Errorf("%s: it has `reset: true`, and its removal hasn't finished: run `%s`", c.ID,
			s.Selection.Suggest("kubectl ha eject "+c.Name+" --edit-file=false")))
	}
	stage.refuse(s.Identity().CheckWorkers(workers...)...)
	stage.Checks = append(stage.Checks, WorkersUseOurServers)
}

// isolatedError is for a controller on which k0s must not start, because it would be a control plane of its own.
func isolatedError(s *health.Snapshot, c controller) error {
	return fmt.Errorf("%s: an interrupted recovery has made it the only member of its etcd: run `%s`", c.ID,
		s.Selection.Suggest("kubectl ha recover"))
}

// checkControllers refuses if the seed, or a controller with data, has another cluster's address. A voter whose address
// differs from the seed's only has a wrong setting.
func (stage *Stage) checkControllers(s *health.Snapshot, controllers []controller) {
	stage.refuse(s.Identity().CheckControllers(health.Elsewhere, filter(controllers, func(c controller) bool {
		return c.ID == stage.Scope.Seed.ID || hasData(c) && !isVoter(c, s.Etcd.Members)
	})...)...)
}

// isNew reports whether a controller belongs to no cluster.
func isNew(c controller) bool { return c.CA == "" && !c.Running }

// hasCA reports whether a controller belongs to a cluster.
func hasCA(c controller) bool { return c.CA != "" }

func hasData(c controller) bool { return c.EtcdData }

// isVoter reports whether etcd has a voter at the controller's address.
func isVoter(c controller, members []etcd.Member) bool {
	member, found := etcd.ByAddress(members, c.Address)
	return found && !member.Idle()
}

// runsAny reports whether one of the controllers runs the member.
func runsAny(controllers []controller, member etcd.Member) bool {
	return slices.ContainsFunc(controllers, func(c controller) bool { return c.Runs(member) })
}

// chooseSeed returns the controller that others join. It prefers running members, then stopped members, then other
// hosts. Among equals, it returns the first in the list, which must not be empty.
func chooseSeed(s *health.Snapshot, controllers []controller) controller {
	for _, prefers := range []func(controller) bool{
		func(c controller) bool { return c.HasJoined() && c.Serving() && c.Running },
		func(c controller) bool { return c.HasJoined() && c.Running },
		func(c controller) bool { return c.EtcdData && c.Serving() && c.Running }, // a voter that still has its token
		func(c controller) bool { return c.HasJoined() && !c.View(s.Etcd).Status.Learner },
		func(c controller) bool { return c.EtcdData && c.Running }, // it still has its token
		hasCA,
	} {
		if i := slices.IndexFunc(controllers, prefers); i >= 0 {
			return controllers[i]
		}
	}
	return controllers[0]
}

// inServiceFirst returns the reachable controllers in the order in which they're good seeds. Someone can shut down a
// controller that's out of service at any time, even if k0s runs there.
func inServiceFirst(s *health.Snapshot) []controller {
	inService := filter(reachable(s), func(c controller) bool { return !s.ControllerOutOfService(c) })
	return append(inService, filter(reachable(s), s.ControllerOutOfService)...)
}

// membersOf returns the seed's list of etcd members, or the reasons why the seed has none that's up to date.
func membersOf(s *health.Snapshot, seed controller) ([]etcd.Member, []error) {
	view := s.Etcd.Views[seed.MemberID]
	switch {
	case !view.HasQuorum():
		return nil, health.NoQuorum(s)
	case !seed.Running: // the actions need it for the API and the Lease
		return nil, []error{fmt.Errorf("%s: `k0s status` doesn't respond: wait until k0s has started, or see `%s`",
			seed.ID, seed.LogCommand())}
	}
	return view.Members, nil
}

// split returns the parts of an error from errors.Join.
func split(err error) []error {
	if joined, ok := err.(interface{ Unwrap() []error }); ok { //nolint:errorlint // wrapped errors stay whole
		return joined.Unwrap()
	}
	return []error{err}
}
