package plan

import (
	"slices"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

// The tests of package etcdmembers check which requests these goals make, and what they refuse.

// withViews returns a cluster with the members 1, 2 and 3, after a change to all their views. The leader is 1.
func withViews(t *testing.T, change func(*etcd.View)) *health.Snapshot {
	t.Helper()
	p := newPrediction(ownedCluster(t))
	p.changeViews(change)
	return After(p.Snapshot)
}

func TestEtcdGoalsAreReached(t *testing.T) {
	unchanged := func(*etcd.View) {}
	for name, c := range map[string]struct {
		change func(*etcd.View)
		goal   Goal
	}{
		"remove a follower": {unchanged, NoMember{Member: 3}},
		"remove the leader": {unchanged, NoMember{Member: 1}},
		"move the leader":   {unchanged, Leader{Member: 2}},
		"promote": {func(v *etcd.View) {
			v.Members = slices.Clone(v.Members)
			v.Members[2].Learner = true
		}, Voter{Member: 3}},
		"disarm": {func(v *etcd.View) { v.Status.Alarms = []etcd.Alarm{{Member: 2, Type: etcd.NoSpace}} }, NoAlarms{}},
	} {
		s := withViews(t, c.change)
		p := Make(s, c.goal)
		if len(p) == 0 || isRefused(p) {
			t.Errorf("%s: got %+v", name, p)
			continue
		}
		if after := After(s, p.Actions()...); len(Make(after, c.goal)) > 0 || !after.Etcd.HasQuorum() {
			t.Errorf("%s: the goal isn't reached in %+v", name, after.Etcd)
		}
		if !isRefused(Make(stoppedOn(s, 0, 1, 2), c.goal)) {
			t.Errorf("%s: it doesn't refuse without members", name)
		}
	}
}

func TestOnlyALearnerCanBeRemovedWhileAVoterIsDown(t *testing.T) {
	change := func(d draft) { d.addLearner(6); d.powerOff(5) }
	goalCases{"learner": {5, 0, change, []string{"etcd-remove"}}}.run(t, NoMember{Member: draftMember(6).ID})
	goalCases{"voter": {5, 0, func(d draft) { d.powerOff(4, 5) }, []string{"refuse", "cp5"}}}.run(t, NoMember{Member: draftMember(4).ID})
}
