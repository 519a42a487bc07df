package etcd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// State combines what the members report about the cluster.
type State struct {
	Members     []Member         // sorted by name and ID; see NewState
	Views       map[uint64]View  // from the reachable members, by member ID
	Unreachable map[uint64]error // why members are unreachable, if that's known
}

// NewState combines the members' views. If some have a quorum, only their member lists count. The others can be
// outdated, or from before a recovery.
func NewState(views []View) State {
	s := State{Views: map[uint64]View{}, Unreachable: map[uint64]error{}}
	for _, v := range views {
		s.Views[v.Status.ID] = v
	}
	if s.HasQuorum() {
		views = slices.DeleteFunc(slices.Clone(views), func(v View) bool { return !v.HasQuorum() })
	}
	s.Members = MembersIn(views...)
	return s
}

// MembersIn returns the members that any of the views lists, sorted by name and ID.
func MembersIn(views ...View) []Member {
	known := map[uint64]Member{}
	for _, v := range views {
		for _, m := range v.Members {
			if have, found := known[m.ID]; !found || have.Name == "" { // this view may already have the name
				known[m.ID] = m
			}
		}
	}
	members := slices.Collect(maps.Values(known))
	SortMembers(members)
	return members
}

// SeenBy returns the state without the views of other members than these.
func (s State) SeenBy(ids ...uint64) State {
	var views []View
	for _, id := range ids {
		if view, responds := s.Views[id]; responds {
			views = append(views, view)
		}
	}
	seen := NewState(views)
	seen.Unreachable = s.Unreachable
	return seen
}

// Split reports whether the members that respond belong to different etcd clusters.
func (s State) Split() bool {
	clusters := map[uint64]bool{}
	for _, view := range s.Views {
		clusters[view.Status.Cluster] = true
	}
	return len(clusters) > 1
}

// Member finds a member by its ID.
func (s State) Member(id uint64) (Member, bool) {
	i := slices.IndexFunc(s.Members, func(m Member) bool { return m.ID == id })
	if i < 0 {
		return Member{}, false
	}
	return s.Members[i], true
}

// Leader returns the leader that the member with the highest raft term reports, or 0 if that member has no leader.
func (s State) Leader() uint64 {
	var term, leader uint64
	for _, id := range slices.Sorted(maps.Keys(s.Views)) {
		status := s.Views[id].Status
		if status.Term > term || status.Term == term && leader == 0 {
			term, leader = status.Term, status.Leader
		}
	}
	return leader
}

// Lag returns how many committed log entries the member hasn't applied yet. The leader and the member don't respond at
// the same moment. So in a busy cluster, a lag of a few entries is normal.
func (s State) Lag(id uint64) (entries uint64, known bool) {
	leader, answered := s.Views[s.Leader()]
	view, own := s.Views[id]
	if !answered || !own {
		return 0, false
	}
	if view.Status.Applied >= leader.Status.Index {
		return 0, true
	}
	return leader.Status.Index - view.Status.Applied, true
}

// Alarms lists the alarms that at least one member reports.
func (s State) Alarms() []Alarm {
	raised := map[Alarm]bool{}
	for _, v := range s.Views {
		for _, a := range v.Status.Alarms {
			raised[a] = true
		}
	}
	return slices.SortedFunc(maps.Keys(raised), func(a, b Alarm) int {
		return cmp.Or(cmp.Compare(a.Member, b.Member), cmp.Compare(a.Type, b.Type))
	})
}

// Problem returns the problem of an unhealthy member, or nil if the member is healthy. It wraps the reason in Unreachable.
func (s State) Problem(m Member) error {
	view, answered := s.Views[m.ID]
	switch {
	case m.Name == "" && !answered:
		return fmt.Errorf("member %x never started (peer %s)", m.ID, strings.Join(m.PeerURLs, ","))
	case !answered && s.Unreachable[m.ID] != nil:
		return fmt.Errorf("%s is unreachable: %w", m, s.Unreachable[m.ID])
	case !answered:
		return fmt.Errorf("%s is unreachable", m)
	case view.Status.Leader == 0:
		return fmt.Errorf("%s has no leader", m)
	case len(view.Status.Errors) > 0:
		return fmt.Errorf("%s reports: %s", m, strings.Join(view.Status.Errors, "; "))
	case view.ReadErr != nil:
		return fmt.Errorf("%s: %w", m, view.ReadErr)
	}
	return nil
}

// Healthy reports whether the member is reachable, has a leader and reports no errors.
func (s State) Healthy(m Member) bool { return s.Problem(m) == nil }

// HasQuorum reports whether a member has just served a linearizable read, which proves that etcd has a quorum. Members
// can be unreachable from here, but not for each other.
func (s State) HasQuorum() bool {
	for _, view := range s.Views {
		if view.HasQuorum() {
			return true
		}
	}
	return false
}

// Strength counts a cluster's voters, from which follows how many failures it tolerates.
type Strength struct {
	Voters  int
	Healthy int // healthy voters
}

// Strength counts the voters.
func (s State) Strength() Strength {
	strength := Strength{Voters: Voters(s.Members)}
	for _, m := range s.Members {
		if !m.Learner && s.Healthy(m) {
			strength.Healthy++
		}
	}
	return strength
}

// MayFail returns how many more failures the cluster tolerates. It's negative if the quorum is lost.
func (s Strength) MayFail() int { return s.Healthy - Quorum(s.Voters) }

// AlarmTexts returns the alarms with the names of their members.
func (s State) AlarmTexts() []string {
	var texts []string
	for _, a := range s.Alarms() {
		texts = append(texts, s.nameAlarm(a))
	}
	return texts
}

// Full reports whether a member's database is full, or was full when etcd raised the alarm.
func (s State) Full() bool {
	return slices.ContainsFunc(s.Alarms(), func(a Alarm) bool { return a.Type == NoSpace })
}

func (s State) nameAlarm(a Alarm) string {
	if m, found := s.Member(a.Member); found {
		return a.Type + " on " + m.String()
	}
	return a.String()
}
