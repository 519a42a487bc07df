package etcd

import "testing"

func TestCanSpareVoter(t *testing.T) {
	for name, c := range map[string]struct {
		voters, learners, doubtful uint64 // the last members are the doubtful ones
		want                       bool
	}{
		"two voters":             {2, 0, 0, false},
		"three voters":           {3, 0, 0, true},
		"one of three may fail":  {3, 0, 1, false},
		"one of four may fail":   {4, 0, 1, false},
		"one of five may fail":   {5, 0, 1, true},
		"two of five may fail":   {5, 0, 2, false},
		"a learner doesn't vote": {3, 1, 1, true},
	} {
		var members []Member
		for id := uint64(1); id <= c.voters+c.learners; id++ {
			members = append(members, Member{ID: id, Name: "cp", Learner: id > c.voters})
		}
		if got := CanSpareVoter(members, func(m Member) bool { return m.ID > c.voters+c.learners-c.doubtful }); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}
