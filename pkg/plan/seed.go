package plan

import "github.com/kubectl-ha/kubectl-ha/pkg/health"

// This file is for code that needs a seed outside of a stage.

// Seed returns the controller through which to reach etcd and the API, or a zero value if none is reachable. Among
// equals, it keeps the present one.
func Seed(s *health.Snapshot, present Host) Host {
	controllers := inspected(s)
	if len(controllers) == 0 {
		return Host{}
	}
	preferred := filter(controllers, func(c controller) bool { return c.ID == present.ID })
	return HostOf(chooseSeed(s, append(preferred, controllers...)).Host)
}

// CheckSeed returns the reasons why no controller has an up-to-date list of etcd's members, and can serve the API.
func CheckSeed(s *health.Snapshot) []error {
	if len(inspected(s)) == 0 {
		return sshProblems(uninspected(s))
	}
	_, problems := membersOf(s, chooseSeed(s, inspected(s)))
	return problems
}
