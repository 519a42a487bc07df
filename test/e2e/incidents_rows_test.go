//go:build e2e

package e2e

import (
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

// on returns a function that runs a command on hosts.
func on(command string, names ...string) func(*site) {
	return func(s *site) {
		for _, name := range names {
			s.sh(name, command)
		}
	}
}

func hostIncidents() []incident {
	cp1, cp2, cp3 := guide[0], guide[1], guide[2]
	return []incident{
		{name: "k0s is stopped", finding: health.K0sStopped, cause: on("systemctl stop k0scontroller", cp2)},
		{name: "k0s is stopped everywhere", finding: health.K0sStopped, cause: on(stopNow, guide...)},
		{name: "k0s is disabled", finding: health.K0sDisabled, cause: on("systemctl disable k0scontroller", cp1, cp3)},
		{
			name: "a controller is off", finding: health.HostDown,
			cause:  func(s *site) { s.must(s.host(cp1).Kill(s.t.Context())) },
			byHand: func(s *site) { s.must(s.host(cp1).Start(s.t.Context())) },
		},
		{
			name: "a clock is wrong", finding: health.ClockSkew,
			cause:  func(s *site) { s.must(s.host(cp3).ShiftClock(s.t.Context(), time.Minute)) },
			byHand: func(s *site) { s.must(s.host(cp3).ShiftClock(s.t.Context(), 0)) },
		},
		{
			name: "no scheduler runs", finding: health.ComponentDown,
			cause: on("rm /var/lib/k0s/bin/kube-scheduler && pkill -x kube-scheduler", guide...),
		},
	}
}

func etcdIncidents() []incident {
	return []incident{}
}

func balancerIncidents() []incident {
	return []incident{
		{name: "HAProxy is stopped", finding: health.HAProxyStopped, cause: on("systemctl stop haproxy", loadBalancer)},
	}
}
