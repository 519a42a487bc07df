package plan

import (
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

func TestScheduleNeedsAllControllers(t *testing.T) {
	changed := func(change func(*health.Snapshot)) *health.Snapshot {
		s := ownedCluster(t)
		change(s)
		return s
	}
	for name, c := range map[string]struct {
		state                *health.Snapshot
		schedule, unschedule bool // are refused
	}{
		"healthy":         {ownedCluster(t), false, false},
		"stopped":         {stoppedOn(ownedCluster(t), 2), true, false},
		"without systemd": {changed(func(s *health.Snapshot) { s.Controllers[2].InitSystem = "openrc" }), true, false},
		"unreachable":     {withoutSSH(ownedCluster(t), 2), true, true},
		"all unreachable": {withoutSSH(withoutSSH(withoutSSH(ownedCluster(t), 0), 1), 2), true, true},
		"another address": {changed(func(s *health.Snapshot) { s.Address.Host = "10.10.9.9" }), true, true},
	} {
		for goal, want := range map[Goal]bool{Schedule{}: c.schedule, Unschedule{}: c.unschedule} {
			if p := Make(c.state, goal); len(p) != 1 || isRefused(p) != want {
				t.Errorf("%s: %T has the plan %+v", name, goal, p)
			}
		}
	}
}
