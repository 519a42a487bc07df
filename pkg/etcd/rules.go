package etcd

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// ErrUnsafe means that etcd itself refused a change because it isn't safe. etcd knows more than its members report, for
// example whether a learner has caught up.
var ErrUnsafe = errors.New("etcd refused")

// The rules below return an error if a change isn't safe. They look at the cluster as it will be after the change.

// CanRemove returns an error if it isn't safe to remove a member. All other members must be healthy.
//
// Removing a member that's unreachable or has no quorum is a repair, because the quorum doesn't grow. So the members in
// mayBeDown can be unreachable, as long as the healthy members are a quorum of the remaining ones.
func CanRemove(s State, id uint64, mayBeDown ...Member) error {
	target, found := s.Member(id)
	if !found {
		return fmt.Errorf("etcd has no member %x", id)
	}
	now := s.Strength()
	if !target.Learner && now.Voters == 1 {
		return fmt.Errorf("%s is the last voting member: removing it would delete the cluster's data", target)
	}
	except := []uint64{id}
	for _, m := range mayBeDown {
		if !s.Views[id].HasQuorum() && !s.answers(m) {
			except = append(except, m.ID)
		}
	}
	reasons := s.problemsExcept(except...)
	if now.MayFail() < 0 {
		reasons = append(reasons, lostQuorum(now))
	} else if after := s.without(target); after.MayFail() < 0 {
		reasons = append(reasons, wouldLoseQuorum(after))
	}
	return errors.Join(reasons...)
}

// Down lists the unreachable voters, without the excepted member and those that never started.
func Down(s State, except uint64) []Member {
	return slices.DeleteFunc(slices.Clone(s.Members), func(m Member) bool {
		return m.ID == except || m.Idle() || s.answers(m)
	})
}

func (s State) answers(m Member) bool {
	_, answered := s.Views[m.ID]
	return answered
}

// without returns the strength of the cluster after a member's removal.
func (s State) without(target Member) Strength {
	after := s.Strength()
	if !target.Learner {
		after.Voters--
		if s.Healthy(target) {
			after.Healthy--
		}
	}
	return after
}

// CanPromote returns an error if it isn't safe to promote a learner. It doesn't know whether the learner has caught up
// with the leader. etcd checks that itself.
func CanPromote(s State, id uint64) error {
	target, found := s.Member(id)
	switch {
	case !found:
		return fmt.Errorf("etcd has no member %x", id)
	case !target.Learner:
		return nil // k0s promotes learners, too
	}
	var reasons []error
	if problem := s.Problem(target); problem != nil {
		reasons = append(reasons, problem)
	}
	reasons = append(reasons, s.problemsExcept(id)...)
	now := s.Strength()
	after := Strength{Voters: now.Voters + 1, Healthy: now.Healthy + 1}
	if now.MayFail() < 0 {
		reasons = append(reasons, lostQuorum(now))
	} else if after.MayFail() < 0 {
		reasons = append(reasons, wouldLoseQuorum(after))
	}
	return errors.Join(reasons...)
}

// problemsExcept lists the reasons why no member can be added, removed or promoted. It ignores the excepted members,
// such as the one that the change is about.
func (s State) problemsExcept(except ...uint64) []error {
	var reasons []error
	for _, m := range s.Members {
		if slices.Contains(except, m.ID) {
			continue
		}
		if m.Learner {
			reasons = append(reasons, fmt.Errorf("%s is still a learner: wait until it's a voter, or run `kubectl ha etcd-members "+
				"remove %x -f FILE`", m, m.ID))
		}
		if problem := s.Problem(m); problem != nil {
			reasons = append(reasons, problem)
		}
	}
	reasons = append(reasons, s.alarmErrors()...)
	for _, d := range s.disagreements(except...) {
		reasons = append(reasons, errors.New(d))
	}
	return reasons
}

func lostQuorum(s Strength) error {
	return fmt.Errorf("etcd has lost its quorum (healthy voters: %d of %d, needed: %d): run `k0s start` on the "+
		"controllers that are down, or, if they're lost for good, run `kubectl ha recover -f FILE`", s.Healthy,
		s.Voters, Quorum(s.Voters))
}

func wouldLoseQuorum(after Strength) error {
	return fmt.Errorf("etcd would lose its quorum (healthy voters: %d of %d, needed: %d): bring the unhealthy "+
		"members back first", after.Healthy, after.Voters, Quorum(after.Voters))
}

// alarmErrors returns an error for each active alarm, except those of the given types.
func (s State) alarmErrors(except ...string) []error {
	var reasons []error
	for _, a := range s.Alarms() {
		if !slices.Contains(except, a.Type) {
			reasons = append(reasons, alarmError(s.nameAlarm(a)))
		}
	}
	return reasons
}

func alarmError(alarm string) error {
	return fmt.Errorf("etcd alarm %s: run `kubectl ha etcd-members -f FILE`, which says how to fix it", alarm)
}

// CanMoveLeader returns an error if a member can't become the leader. Other members may be down, because that's when
// moving the leadership matters most.
func CanMoveLeader(s State, to uint64) error {
	target, found := s.Member(to)
	leader := s.Leader()
	var reasons []error
	switch {
	case !found:
		return fmt.Errorf("etcd has no member %x", to)
	case leader == to:
		return fmt.Errorf("%s is already the leader", target)
	case target.Learner:
		reasons = append(reasons, fmt.Errorf("%s is a learner, and only a voter can become the leader", target))
	case !s.Healthy(target):
		reasons = append(reasons, s.Problem(target))
	}
	if _, answers := s.Views[leader]; !answers {
		reasons = append(reasons, errors.New("the leader is unreachable, and only it can transfer the leadership: "+
			"wait until etcd has elected a new one, and try again"))
	}
	if now := s.Strength(); now.MayFail() < 0 {
		reasons = append(reasons, lostQuorum(now))
	}
	for _, d := range s.Disagreements() {
		reasons = append(reasons, errors.New(d))
	}
	return errors.Join(reasons...)
}

// Successor returns the healthy voter that's the most up to date, without the leader and the excepted members.
func Successor(s State, except ...uint64) (Member, bool) {
	followers := s.ranked(func(m Member) bool {
		return !m.Learner && s.Healthy(m) && m.ID != s.Leader() && !slices.Contains(except, m.ID)
	})
	if len(followers) == 0 {
		return Member{}, false
	}
	return followers[0], true
}

// SnapshotSource returns the first of SnapshotSources.
func SnapshotSource(s State) (Member, error) {
	sources, err := SnapshotSources(s)
	if err != nil {
		return Member{}, err
	}
	return sources[0], nil
}

// SnapshotSources returns the voters to take a snapshot from: the most up-to-date one first, and followers before the
// leader. It needs no quorum, because a snapshot matters most after the quorum is lost. Then, it leaves out the voters
// that are behind. With a quorum, the voters have to be part of it: a member from before a restore can have a higher
// index.
func SnapshotSources(s State) ([]Member, error) {
	sources := s.ranked(func(m Member) bool {
		view, answered := s.Views[m.ID]
		current := !s.HasQuorum() || view.HasQuorum()
		return answered && current && !m.Learner && !slices.Contains(s.Alarms(), Alarm{Member: m.ID, Type: Corrupt})
	})
	if len(sources) == 0 {
		return nil, errors.New("no voter with an intact database is reachable: bring a controller back first, " +
			"or run `kubectl ha recover -f FILE`, which keeps a copy of each controller's data")
	}
	best := s.Views[sources[0].ID]
	for _, m := range sources {
		if !SameHistory(s.Views[m.ID], best) {
			return nil, &HistoryError{m.Name, sources[0].Name}
		}
	}
	isBehind := func(m Member) bool { return !s.HasQuorum() && s.Views[m.ID].Status.Applied < best.Status.Applied }
	return slices.DeleteFunc(sources, isBehind), nil
}

// ranked returns the eligible members, the most up-to-date one first. Between equal members, the leader comes last.
func (s State) ranked(eligible func(Member) bool) []Member {
	var candidates []Member
	for _, m := range s.Members {
		if eligible(m) {
			candidates = append(candidates, m)
		}
	}
	leads := func(m Member) int {
		if m.ID == s.Leader() {
			return 1
		}
		return 0
	}
	return slices.SortedFunc(slices.Values(candidates), func(a, b Member) int {
		return cmp.Or(
			-cmp.Compare(s.Views[a.ID].Status.Applied, s.Views[b.ID].Status.Applied),
			cmp.Compare(leads(a), leads(b)),
			cmp.Compare(a.Name, b.Name),
		)
	})
}

// CanDefragment returns an error if it isn't safe to defragment, which blocks one member after another for a while. It
// allows the alarm NOSPACE, because defragmenting frees space.
func CanDefragment(s State) error {
	var reasons []error
	for _, m := range s.Members {
		if problem := s.Problem(m); problem != nil {
			reasons = append(reasons, problem)
		}
	}
	reasons = append(reasons, s.alarmErrors(NoSpace)...)
	for _, d := range s.Disagreements() {
		reasons = append(reasons, errors.New(d))
	}
	return errors.Join(reasons...)
}

// DefragmentOrder lists the followers first and the leader last.
func DefragmentOrder(s State) []Member {
	order := slices.Clone(s.Members)
	leader := s.Leader()
	slices.SortStableFunc(order, func(a, b Member) int {
		switch leader {
		case a.ID:
			return 1
		case b.ID:
			return -1
		}
		return 0
	})
	return order
}

// CanDisarm returns an error if the cause of an alarm still exists.
func CanDisarm(s State) error {
	var reasons []error
	for _, a := range s.Alarms() {
		m, found := s.Member(a.Member)
		if !found {
			continue // the member was removed
		}
		view, answers := s.Views[a.Member]
		status := view.Status
		switch {
		case a.Type == Corrupt:
			reasons = append(reasons, fmt.Errorf("the database of %s is corrupt: on another controller, run `k0s etcd leave "+
				"--peer-address %s`", m, m.PeerHost()))
		case !answers:
			reasons = append(reasons, s.Problem(m))
		case a.Type == NoSpace && status.DBQuota > 0 && status.DBSize >= status.DBQuota:
			reasons = append(reasons, fmt.Errorf("the database of %s is still full (%d of %d bytes): delete objects "+
				"that you don't need, and run `kubectl ha etcd-members defrag -f FILE`", m, status.DBSize, status.DBQuota))
		}
	}
	if now := s.Strength(); now.MayFail() < 0 {
		reasons = append(reasons, lostQuorum(now))
	}
	for _, d := range s.Disagreements() {
		reasons = append(reasons, errors.New(d))
	}
	return errors.Join(reasons...)
}
