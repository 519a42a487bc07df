package etcd

import (
	"errors"
	"fmt"
)

// CanGrow returns an error if it isn't safe to add members. All members must be healthy, except the exempt ones: those
// that the caller is adding, and those that it can't reach by design.
func CanGrow(s State, exempt func(Member) bool) error { return allHealthy(s, exempt) }

// CanRestart is like CanGrow, for the restart of an exempt member. That's also safe if etcd is full.
func CanRestart(s State, exempt func(Member) bool) error { return allHealthy(s, exempt, NoSpace) }

func allHealthy(s State, exempt func(Member) bool, harmlessAlarms ...string) error {
	var reasons []error
	for _, m := range s.Members {
		if exempt(m) {
			continue
		}
		if problem := s.Problem(m); problem != nil {
			reasons = append(reasons, problem)
		}
		if m.Learner {
			reasons = append(reasons, fmt.Errorf("%s is still a learner (peer %s): wait until it's a voter, or, if "+
				"its join failed, run `kubectl ha etcd-members remove %x -f FILE`", m, m.PeerHost(), m.ID))
		}
	}
	reasons = append(reasons, s.alarmErrors(harmlessAlarms...)...)
	for _, d := range s.Disagreements() {
		reasons = append(reasons, errors.New(d))
	}
	return errors.Join(reasons...)
}
