package etcd

import (
	"errors"
	"strings"
	"testing"
)

// trio returns a cluster of a (1, the leader), b (2) and c (3). It's healthy, apart from the changes.
func trio(changes ...func(*State)) State {
	members := []Member{named(1, "a"), named(2, "b"), named(3, "c")}
	var views []View
	for _, m := range members {
		views = append(views, view(m.ID, members))
	}
	s := NewState(views)
	for _, change := range changes {
		change(&s)
	}
	return s
}

func named(id uint64, name string) Member {
	return Member{ID: id, Name: name, PeerURLs: []string{"https://10.10.0." + name + ":2380"}}
}

func view(id uint64, members []Member) View {
	return View{Status: Status{ID: id, Cluster: 77, Leader: 1, Term: 5, Index: 100, Applied: 100}, Members: members}
}

func unreachable(id uint64) func(*State) {
	return func(s *State) {
		delete(s.Views, id)
		s.Unreachable[id] = errors.New("no route to host")
	}
}

// only removes all other members from every list.
func only(ids ...uint64) func(*State) {
	return func(s *State) {
		var members []Member
		for _, id := range ids {
			m, _ := s.Member(id)
			members = append(members, m)
		}
		*s = State{Members: members, Views: map[uint64]View{}, Unreachable: map[uint64]error{}}
		for _, id := range ids {
			s.Views[id] = view(id, members)
		}
	}
}

// with adds a member to every list.
func with(m Member) func(*State) {
	return func(s *State) {
		s.Members = append(s.Members, m)
		for id, v := range s.Views {
			v.Members = append(v.Members[:len(v.Members):len(v.Members)], m)
			s.Views[id] = v
		}
	}
}

// learner adds the reachable learner d (4).
func learner(s *State) {
	m := named(4, "d")
	m.Learner = true
	with(m)(s)
	s.Views[4] = View{Status: Status{ID: 4, Cluster: 77, Leader: 1, Term: 5, Applied: 90, Learner: true}}
}

func unstarted(s *State) { with(Member{ID: 5, PeerURLs: []string{"https://10.10.0.5:2380"}})(s) }

// setStatus changes the status that a member reports.
func setStatus(id uint64, change func(*Status)) func(*State) {
	return func(s *State) {
		v := s.Views[id]
		change(&v.Status)
		s.Views[id] = v
	}
}

func alarm(id uint64, kind string) func(*State) {
	return setStatus(2, func(s *Status) { s.Alarms = append(s.Alarms, Alarm{Member: id, Type: kind}) })
}

// setList changes the member list that a member reports.
func setList(id uint64, members ...Member) func(*State) {
	return func(s *State) {
		v := s.Views[id]
		v.Members = members
		s.Views[id] = v
	}
}

// readFails makes a member report no quorum, as if it's partitioned from the others.
func readFails(id uint64) func(*State) {
	return func(s *State) {
		v := s.Views[id]
		v.ReadErr = errors.New("linearizable read failed")
		s.Views[id] = v
	}
}

// checkError checks that the error contains these words. Without words, it wants no error.
func checkError(t *testing.T, err error, words ...string) {
	t.Helper()
	if (err == nil) != (len(words) == 0) {
		t.Errorf("got %v, want %q", err, words)
		return
	}
	for _, word := range words {
		if !strings.Contains(err.Error(), word) {
			t.Errorf("got %v, want %q", err, word)
		}
	}
}

func TestCanRemove(t *testing.T) {
	for name, c := range map[string]struct {
		state State
		id    uint64
		words []string
	}{
		"follower of three":                    {trio(), 2, nil},
		"leader of three":                      {trio(), 1, nil},
		"unreachable one of three":             {trio(unreachable(3)), 3, nil},
		"one of two":                           {trio(only(1, 2)), 2, nil},
		"learner":                              {trio(learner), 4, nil},
		"learner that never started":           {trio(func(s *State) { with(Member{ID: 5, Learner: true})(s) }), 5, nil},
		"voter that never started":             {trio(unstarted), 5, nil},
		"learner of a single voter":            {trio(only(1), learner), 4, nil},
		"its own member list differs":          {trio(setList(3, named(3, "c"))), 3, nil},
		"unknown ID":                           {trio(), 9, []string{"no member 9"}},
		"last member":                          {trio(only(1)), 1, []string{"a (1) is the last voting member"}},
		"last voter, with a learner":           {trio(only(1), learner), 1, []string{"last voting member"}},
		"healthy one, another is unreachable":  {trio(unreachable(3)), 2, []string{"c (3) is unreachable: no route to host", "etcd would lose its quorum (healthy voters: 1 of 2, needed: 2)"}},
		"leader, another is unreachable":       {trio(unreachable(3)), 1, []string{"c (3) is unreachable", "etcd would lose its quorum"}},
		"unreachable one of two":               {trio(only(1, 2), unreachable(2)), 2, []string{"lost its quorum (healthy voters: 1 of 2, needed: 2)"}},
		"one of two unreachable ones of three": {trio(unreachable(2), unreachable(3)), 3, []string{"b (2) is unreachable", "lost its quorum"}},
		"another one reports an error":         {trio(setStatus(3, func(s *Status) { s.Errors = []string{"disk is slow"} })), 2, []string{"c (3) reports: disk is slow"}},
		"another one has no leader":            {trio(setStatus(3, func(s *Status) { s.Leader = 0 })), 2, []string{"c (3) has no leader"}},
		"another one is partitioned":           {trio(readFails(3)), 2, []string{"c (3): linearizable read failed"}},
		"another one is a learner":             {trio(learner), 2, []string{"d (4) is still a learner"}},
		"another one never started":            {trio(unstarted), 2, []string{"member 5 never started"}},
		"alarm":                                {trio(alarm(3, NoSpace)), 2, []string{"etcd alarm NOSPACE on c (3)"}},
		"different member lists":               {trio(setList(3, named(1, "a"), named(3, "c"))), 2, []string{"disagree on the member list", "c (3) reports a (1), c (3)"}},
		"two leaders":                          {trio(setStatus(3, func(s *Status) { s.Leader = 3 })), 2, []string{"disagree on the leader"}},
		"two clusters":                         {trio(setStatus(3, func(s *Status) { s.Cluster = 78 })), 2, []string{"disagree on the cluster ID"}},
	} {
		t.Run(name, func(t *testing.T) { checkError(t, CanRemove(c.state, c.id), c.words...) })
	}
}

// quintet returns a cluster of five, from a (1, the leader) to e (5). It's healthy, apart from the changes.
func quintet(changes ...func(*State)) State {
	return trio(append([]func(*State){five}, changes...)...)
}

func five(s *State) {
	for id, name := range map[uint64]string{4: "d", 5: "e"} {
		with(named(id, name))(s)
	}
	only(1, 2, 3, 4, 5)(s)
}

// If several members are down, removing them one by one repairs the cluster.
func TestCanRemoveWhileOthersAreDown(t *testing.T) {
	all := []Member{named(1, "a"), named(2, "b"), named(3, "c"), named(4, "d"), named(5, "e")}
	for name, c := range map[string]struct {
		state State
		id    uint64
		down  []Member
		words []string
	}{
		"first of two, of five":         {quintet(unreachable(4), unreachable(5)), 4, all[4:], nil},
		"second of two, of five":        {quintet(unreachable(4), unreachable(5)), 5, all[3:4], nil},
		"last one, of four":             {quintet(unreachable(5), only(1, 2, 3, 5), unreachable(5)), 5, nil, nil},
		"partitioned one, one is down":  {quintet(readFails(4), unreachable(5)), 4, all[4:], nil},
		"not allowed":                   {quintet(unreachable(4), unreachable(5)), 4, nil, []string{"e (5) is unreachable"}},
		"allowed for another one":       {quintet(unreachable(4), unreachable(5)), 4, all[:1], []string{"e (5) is unreachable"}},
		"healthy one, two are down":     {quintet(unreachable(4), unreachable(5)), 3, all[3:], []string{"d (4) is unreachable", "e (5) is unreachable", "etcd would lose its quorum (healthy voters: 2 of 4, needed: 3)"}},
		"healthy one, one is down":      {quintet(unreachable(5)), 3, all[4:], []string{"e (5) is unreachable"}},
		"quorum is lost, three of five": {quintet(unreachable(3), unreachable(4), unreachable(5)), 5, all[2:4], []string{"lost its quorum (healthy voters: 2 of 5, needed: 3)"}},
		"quorum is lost, two of three":  {trio(unreachable(2), unreachable(3)), 3, all[1:2], []string{"lost its quorum"}},
		"another one is partitioned":    {quintet(unreachable(4), readFails(5)), 4, all[4:], []string{"e (5): linearizable read failed"}},
		"another one is a learner":      {quintet(unreachable(5), learnerSix), 5, all[:4], []string{"f (6) is still a learner"}},
		"alarm":                         {quintet(unreachable(4), unreachable(5), alarm(5, NoSpace)), 4, all[4:], []string{"etcd alarm NOSPACE on e (5)"}},
	} {
		t.Run(name, func(t *testing.T) { checkError(t, CanRemove(c.state, c.id, c.down...), c.words...) })
	}
}

// Callers need the cause to tell whether trying again can help.
func TestRefusalWrapsWhyAMemberIsUnreachable(t *testing.T) {
	s := quintet(unreachable(5))
	if err := CanRemove(s, 1); !errors.Is(err, s.Unreachable[5]) {
		t.Errorf("got %v", err)
	}
}

func learnerSix(s *State) {
	m := named(6, "f")
	m.Learner = true
	with(m)(s)
}

func TestDown(t *testing.T) {
	s := quintet(unreachable(3), unreachable(4), readFails(5), learnerSix, func(s *State) { with(Member{ID: 7})(s) })
	if got := Down(s, 3); len(got) != 1 || got[0].ID != 4 {
		t.Errorf("got %v", got)
	}
}

func TestCanPromote(t *testing.T) {
	for name, c := range map[string]struct {
		state State
		id    uint64
		words []string
	}{
		"learner of three voters":    {trio(learner), 4, nil},
		"learner of a single voter":  {trio(only(1), learner), 4, nil},
		"unknown ID":                 {trio(), 9, []string{"no member 9"}},
		"voter":                      {trio(), 2, nil},
		"unreachable learner":        {trio(learner, unreachable(4)), 4, []string{"d (4) is unreachable: no route to host"}},
		"learner that never started": {trio(func(s *State) { with(Member{ID: 5, Learner: true})(s) }), 5, []string{"never started"}},
		"a voter is unreachable":     {trio(learner, unreachable(3)), 4, []string{"c (3) is unreachable"}},
		"quorum is lost":             {trio(learner, unreachable(2), unreachable(3)), 4, []string{"lost its quorum"}},
		"alarm":                      {trio(learner, alarm(1, Corrupt)), 4, []string{"etcd alarm CORRUPT on a (1)"}},
		"different member lists":     {trio(learner, setList(3, named(3, "c"))), 4, []string{"disagree on the member list"}},
		"another one never started":  {trio(learner, unstarted), 4, []string{"member 5 never started"}},
	} {
		t.Run(name, func(t *testing.T) { checkError(t, CanPromote(c.state, c.id), c.words...) })
	}
}

func TestCanMoveLeader(t *testing.T) {
	for name, c := range map[string]struct {
		state State
		to    uint64
		words []string
	}{
		"to a follower":              {trio(), 2, nil},
		"another one is unreachable": {trio(unreachable(3)), 2, nil},
		"alarm":                      {trio(alarm(1, NoSpace)), 2, nil},
		"to an unknown ID":           {trio(), 9, []string{"no member 9"}},
		"to the leader":              {trio(), 1, []string{"a (1) is already the leader"}},
		"to a learner":               {trio(learner), 4, []string{"d (4) is a learner"}},
		"to an unreachable member":   {trio(unreachable(3)), 3, []string{"c (3) is unreachable"}},
		"from an unreachable leader": {trio(unreachable(1)), 2, []string{"the leader is unreachable"}},
		"quorum is lost":             {trio(unreachable(2), unreachable(3)), 2, []string{"lost its quorum"}},
		"no leader":                  {trio(setStatus(1, noLeader), setStatus(2, noLeader), setStatus(3, noLeader)), 2, []string{"has no leader"}},
		"two leaders":                {trio(setStatus(3, func(s *Status) { s.Leader = 3 })), 2, []string{"disagree on the leader"}},
	} {
		t.Run(name, func(t *testing.T) { checkError(t, CanMoveLeader(c.state, c.to), c.words...) })
	}
}

func noLeader(s *Status) { s.Leader = 0 }

func TestSuccessor(t *testing.T) {
	behind := func(id, applied uint64) func(*State) { return setStatus(id, func(s *Status) { s.Applied = applied }) }
	for name, c := range map[string]struct {
		state  State
		except []uint64
		want   uint64
	}{
		"first by name":          {trio(), nil, 2},
		"most up to date":        {trio(behind(2, 90)), nil, 3},
		"healthy":                {trio(unreachable(2)), nil, 3},
		"not excepted":           {trio(), []uint64{2}, 3},
		"never a learner":        {trio(only(1), learner), nil, 0},
		"no healthy follower":    {trio(unreachable(2), unreachable(3)), nil, 0},
		"no other member at all": {trio(only(1)), nil, 0},
	} {
		if got, found := Successor(c.state, c.except...); got.ID != c.want || found != (c.want != 0) {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestSnapshotSource(t *testing.T) {
	ahead := func(id uint64) func(*State) { return setStatus(id, func(s *Status) { s.Applied++ }) }
	for name, c := range map[string]struct {
		state State
		want  uint64
	}{
		"a follower if all are equal":   {trio(), 2},
		"most up to date":               {trio(ahead(3)), 3},
		"most up to date, the leader":   {trio(ahead(1)), 1},
		"only reachable member":         {trio(unreachable(1), unreachable(2)), 3},
		"never a corrupt database":      {trio(alarm(2, Corrupt)), 3},
		"never a learner":               {trio(only(1), learner), 1},
		"only a corrupt database":       {trio(only(2), alarm(2, Corrupt)), 0},
		"ahead, but without the quorum": {trio(ahead(3), readFails(3)), 2},
		"from before a restore":         {trio(setStatus(3, func(s *Status) { s.Cluster++ })), 0},
	} {
		if got, err := SnapshotSource(c.state); got.ID != c.want || (err == nil) != (c.want != 0) {
			t.Errorf("%s: got %v, %v", name, got, err)
		}
	}
}

func TestCanDefragment(t *testing.T) {
	for name, c := range map[string]struct {
		state State
		words []string
	}{
		"three members":          {trio(), nil},
		"one member":             {trio(only(1)), nil},
		"full database":          {trio(alarm(1, NoSpace)), nil},
		"corrupt database":       {trio(alarm(1, Corrupt)), []string{"etcd alarm CORRUPT on a (1)"}},
		"unreachable member":     {trio(unreachable(2)), []string{"b (2) is unreachable"}},
		"unstarted member":       {trio(unstarted), []string{"never started"}},
		"different member lists": {trio(setList(1, named(1, "a"))), []string{"disagree"}},
		"partitioned member":     {trio(readFails(1)), []string{"linearizable read failed"}},
		"member with errors":     {trio(setStatus(2, func(s *Status) { s.Errors = []string{"x"} })), []string{"b (2) reports: x"}},
	} {
		t.Run(name, func(t *testing.T) { checkError(t, CanDefragment(c.state), c.words...) })
	}
}

func TestDefragmentOrderPutsTheLeaderLast(t *testing.T) {
	for leader, want := range map[uint64]string{1: "bca", 2: "acb", 3: "abc"} {
		s := trio()
		for id := range s.Views {
			setStatus(id, func(s *Status) { s.Leader = leader })(&s)
		}
		got := ""
		for _, m := range DefragmentOrder(s) {
			got += m.Name
		}
		if got != want {
			t.Errorf("leader %d: got %s, want %s", leader, got, want)
		}
	}
}

func TestCanDisarm(t *testing.T) {
	full := setStatus(2, func(s *Status) { s.DBSize, s.DBQuota = 100, 100 })
	hasSpace := setStatus(2, func(s *Status) { s.DBSize, s.DBQuota = 99, 100 })
	for name, c := range map[string]struct {
		state State
		words []string
	}{
		"no alarm":                  {trio(), nil},
		"NOSPACE, space was freed":  {trio(alarm(2, NoSpace), hasSpace), nil},
		"NOSPACE, quota not known":  {trio(alarm(2, NoSpace)), nil},
		"alarm of a removed member": {trio(alarm(9, Corrupt)), nil},
		"NOSPACE, still full":       {trio(alarm(2, NoSpace), full), []string{"b (2) is still full (100 of 100 bytes)"}},
		"CORRUPT":                   {trio(alarm(3, Corrupt)), []string{"the database of c (3) is corrupt"}},
		"NOSPACE, unreachable":      {trio(alarm(3, NoSpace), unreachable(3)), []string{"c (3) is unreachable"}},
		"quorum is lost":            {trio(alarm(2, NoSpace), unreachable(1), unreachable(3)), []string{"lost its quorum"}},
		"different member lists":    {trio(alarm(2, NoSpace), setList(1, named(1, "a"))), []string{"disagree"}},
	} {
		t.Run(name, func(t *testing.T) { checkError(t, CanDisarm(c.state), c.words...) })
	}
}
