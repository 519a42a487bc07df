package etcd

import (
	"slices"
	"testing"
)

func TestNewStateCombinesMemberLists(t *testing.T) {
	unstarted := Member{ID: 3}
	s := NewState([]View{
		view(1, []Member{named(1, "a"), named(2, "b"), unstarted}),
		view(2, []Member{named(2, "b"), named(3, "c")}),
	})
	var names []string
	for _, m := range s.Members {
		names = append(names, m.String())
	}
	if want := []string{"a (1)", "b (2)", "c (3)"}; !slices.Equal(names, want) {
		t.Errorf("got %q, want %q", names, want)
	}
}

func TestLeaderComesFromTheHighestTerm(t *testing.T) {
	for name, c := range map[string]struct {
		state State
		want  uint64
	}{
		"all agree":             {trio(), 1},
		"new leader":            {trio(setStatus(3, func(s *Status) { s.Term, s.Leader = 6, 2 })), 2},
		"election in progress":  {trio(setStatus(3, func(s *Status) { s.Term, s.Leader = 6, 0 })), 0},
		"not known to everyone": {trio(setStatus(1, noLeader)), 1},
		"unreachable leader":    {trio(unreachable(1)), 1},
		"no members":            {State{}, 0},
	} {
		if got := c.state.Leader(); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestLag(t *testing.T) {
	s := trio(setStatus(2, func(s *Status) { s.Applied = 93 }), setStatus(3, func(s *Status) { s.Applied = 101 }))
	for id, want := range map[uint64]uint64{1: 0, 2: 7, 3: 0} {
		if got, known := s.Lag(id); got != want || !known {
			t.Errorf("%d: got %d, %v; want %d", id, got, known, want)
		}
	}
	for _, s := range []State{trio(unreachable(1)), trio(unreachable(2))} {
		if lag, known := s.Lag(2); known {
			t.Errorf("got %d, although the leader or the member is unreachable", lag)
		}
	}
}

func TestStrength(t *testing.T) {
	for name, c := range map[string]struct {
		state                    State
		voters, healthy, mayFail int
	}{
		"three":                      {trio(), 3, 3, 1},
		"three, one unreachable":     {trio(unreachable(2)), 3, 2, 0},
		"three, two unreachable":     {trio(unreachable(1), unreachable(2)), 3, 1, -1},
		"two":                        {trio(only(1, 2)), 2, 2, 0},
		"one":                        {trio(only(1)), 1, 1, 0},
		"three and a learner":        {trio(learner), 3, 3, 1},
		"three and an unstarted one": {trio(unstarted), 4, 3, 0},
		"three, one partitioned":     {trio(readFails(3)), 3, 2, 0},
		"no members":                 {State{}, 0, 0, -1},
	} {
		got := c.state.Strength()
		if got.Voters != c.voters || got.Healthy != c.healthy || got.MayFail() != c.mayFail {
			t.Errorf("%s: got %+v, %d", name, got, got.MayFail())
		}
	}
}
