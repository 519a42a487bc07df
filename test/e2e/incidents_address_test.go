//go:build e2e

package e2e

import (
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

func addressIncidents() []incident {
	return []incident{
		{name: "a controller has a new address", finding: health.AddressChanged, cause: func(s *site) {
			s.move(guide[0])
		}},
		{name: "a controller has a new address after a reboot", finding: health.AddressChanged, cause: func(s *site) {
			s.move(guide[1])
			s.powerCycle(guide[1])
		}},
		{name: "all controllers have new addresses", finding: health.AddressChanged, cause: func(s *site) {
			s.move(guide...)
			s.powerCycle(guide...)
		}},
		{
			name: "a join stopped because the API server can't start", finding: health.JoinUnfinished, otherwise: true,
			cause: func(s *site) {
				s.eject(0, guide[2], "--yes", "--skip-snapshot")
				s.joinWithUnreadableFile(guide[2])
				s.says(s.status(1, "-f", s.path("cluster.yaml")), unreadableFile)
			},
			then: func(s *site) {
				s.checkClean(guide[2])
				s.haJoin(0, s.target(guide[2]))
			},
		},
	}
}
