package plan

import (
	"errors"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// This file has the goals of etcd-members. They only need etcd's members, so they also work without a load balancer,
// and while etcd is full. Only those that change the voters need the API.

// Voter is the goal of etcd-members promote: the member is a voter.
type Voter struct{ Member uint64 }

func (g Voter) next(s *health.Snapshot) Stage {
	member, found := s.Etcd.Member(g.Member)
	if found && !member.Learner {
		return Stage{}
	}
	stage := etcdStage(s, etcd.CanPromote(s.Etcd, g.Member), NoUpgradeRuns)
	leader, responds := respondingLeader(s.Etcd) // only the leader knows whether the learner has caught up
	if !responds && len(stage.Problems) == 0 {
		stage.refuse(errors.New("the leader doesn't respond: try again in a few seconds"))
	}
	stage.add(EtcdPromote{Member: member, Through: leader})
	return stage
}

// NoMember is the goal of etcd-members remove: etcd doesn't have the member. Its host stays as it is.
type NoMember struct{ Member uint64 }

// next sends the request to the leader. If the leader is the one to leave, it hands over first, which avoids an
// election.
func (g NoMember) next(s *health.Snapshot) Stage {
	member, found := s.Etcd.Member(g.Member)
	if !found {
		return etcdStage(s, nil)
	}
	// A learner doesn't count toward the quorum, and no dead voter can be removed while etcd has one.
	mayBeDown := filter(etcd.Down(s.Etcd, g.Member), func(etcd.Member) bool { return member.Learner })
	stage := etcdStage(s, etcd.CanRemove(s.Etcd, g.Member, mayBeDown...), NoUpgradeRuns)
	_, runs := s.Etcd.Views[member.ID]
	if runs {
		stage.warn(fmt.Sprintf("%s is running, and this only removes it from etcd. To remove the whole controller, run "+
			"instead:\n  %s", member, shell.Join(s.Selection.Command("eject", member.Argument()))))
	}
	through, found := leaderOrSuccessor(s.Etcd, member.ID)
	if !found && len(stage.Problems) == 0 {
		stage.refuse(errors.New("no other member responds: start k0s on another controller first"))
	}
	stage.addIf(runs && s.Etcd.Leader() == member.ID, EtcdMoveLeader{From: member, To: through})
	stage.add(EtcdRemove{Member: member, Through: through})
	return stage
}

// Leader is the goal of etcd-members move-leader: the member is the leader.
type Leader struct{ Member uint64 }

func (g Leader) next(s *health.Snapshot) Stage {
	if s.Etcd.Leader() == g.Member {
		return Stage{}
	}
	from, _ := s.Etcd.Member(s.Etcd.Leader())
	to, _ := s.Etcd.Member(g.Member)
	stage := etcdStage(s, etcd.CanMoveLeader(s.Etcd, g.Member))
	stage.add(EtcdMoveLeader{From: from, To: to})
	return stage
}

// NoAlarms is the goal of etcd-members alarms disarm.
type NoAlarms struct{}

func (NoAlarms) next(s *health.Snapshot) Stage {
	alarms, texts := s.Etcd.Alarms(), s.Etcd.AlarmTexts()
	if len(alarms) == 0 {
		return etcdStage(s, nil)
	}
	stage := etcdStage(s, etcd.CanDisarm(s.Etcd))
	through, found := leaderOrSuccessor(s.Etcd)
	if !found && len(stage.Problems) == 0 {
		stage.refuse(errors.New("no voter is healthy: start k0s on the controllers first"))
	}
	for i, alarm := range alarms {
		stage.add(EtcdDisarm{Alarm: alarm, Text: texts[i], Through: through})
	}
	return stage
}

// OnlineDefrag is the goal of etcd-members defrag if the controllers keep their clients: the command has defragmented
// each member once.
type OnlineDefrag struct{}

func (OnlineDefrag) next(s *health.Snapshot) Stage {
	stage := etcdStage(s, etcd.CanDefragment(s.Etcd))
	for i, member := range etcd.DefragmentOrder(s.Etcd) {
		stage.addIf(i == 0 && s.Etcd.Full(), EtcdCompact{Through: member})
		stage.add(EtcdDefragment{Member: member})
	}
	return stage
}

// etcdStage returns a stage without the Lease, which a full etcd couldn't store. unsafe is why it must not run, or nil.
func etcdStage(s *health.Snapshot, unsafe error, checks ...Check) Stage {
	if len(s.Etcd.Members) == 0 { // an empty list doesn't prove that a member or an alarm is gone
		return refuse(errors.New("no etcd member responds: start k0s on the controllers first"))
	}
	stage := Stage{Last: true, Scope: Scope{WithoutAPI: true}, Checks: checks}
	stage.refuse(split(unsafe)...)
	return stage
}

// respondingLeader returns etcd's leader, and whether it responds.
func respondingLeader(state etcd.State) (etcd.Member, bool) {
	leader, _ := state.Member(state.Leader())
	_, responds := state.Views[leader.ID]
	return leader, responds
}

// leaderOrSuccessor returns the best member for a request, apart from the excepted ones.
func leaderOrSuccessor(state etcd.State, except ...uint64) (etcd.Member, bool) {
	if leader, responds := respondingLeader(state); responds && !slices.Contains(except, leader.ID) {
		return leader, true
	}
	return etcd.Successor(state, except...)
}
