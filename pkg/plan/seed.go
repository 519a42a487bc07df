package plan

import (
	"fmt"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

// This file is for code that needs a seed or a backup outside of a stage.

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

// BackupSource returns the controller with the most recent data that can take a backup. `k0s backup` needs k0s's status
// socket, which only exists once the API server has been ready.
func BackupSource(s *health.Snapshot) (Host, error) {
	sources, err := etcd.SnapshotSources(s.Etcd)
	if err != nil {
		return Host{}, err
	}
	for _, m := range sources {
		for _, c := range s.Controllers {
			if c.MemberID == m.ID && (c.Running || !c.Listed) { // Running is only known for those in the file
				return HostOf(c.Host), nil
			}
		}
	}
	return Host{}, fmt.Errorf("k0s hasn't started on any controller with the most recent data: see `%s`, or save "+
		"only etcd's data with `%s`", s.Selection.Suggest("kubectl ha status"),
		s.Selection.Suggest("kubectl ha etcd-members snapshot etcd.db"))
}
