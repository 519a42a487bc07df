package plan

import (
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

// OfflineDefrag is the goal of etcd-members defrag for a large database: each member was defragmented while its
// controller had no clients.
type OfflineDefrag struct {
	Began time.Time // when the command began
}

func (g OfflineDefrag) next(s *health.Snapshot) Stage {
	stage, voters := rolloutStage(s, obstacles(s, "etcd-members defrag"))
	if len(stage.Problems) > 0 {
		return stage
	}
	stage.refuse(append(health.LeaderChange(s).Errors(), etcd.CanDefragment(s.Etcd))...)
	var due []controller
	for _, member := range etcd.DefragmentOrder(s.Etcd) {
		due = append(due, filter(voters, func(c controller) bool { return c.Runs(member) && !hasRestarted(c, g.Began) })...)
	}
	stage.addIf(len(due) > 0, RestartAndDefragment{restartOf(s, due)}, VerifyCluster{})
	return stage
}

// RestartAndDefragment defragments the members of controllers, in this order. It restarts k0s first, because clients
// keep their connections to a drained controller. Only an API server that shuts down can end those without errors.
type RestartAndDefragment struct{ Restarting }

// Describe implements Action.
func (a RestartAndDefragment) Describe() Description {
	return a.describe("defragment", "Defragment the members")
}

func (a RestartAndDefragment) effect(p prediction) {
	p.eachController(a.Hosts, func(c *controller) {
		p.restart(c)
		view := p.Etcd.Views[c.MemberID]
		view.Status.DBSize = view.Status.DBInUse
		p.Etcd.Views[c.MemberID] = view
	})
}
