package simulator

import (
	"errors"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
)

// etcdArea has etcd-members remove. It's like the package etcdmembers.
func etcdArea() area {
	return area{
		commands: map[string]func(*run, []string) plan.Goal{"etcd-members": (*run).removeMemberGoal},
		execute:  (*run).executeEtcd,
		check: func(_ *run, c plan.Check) error {
			if c == plan.NoUpgradeRuns {
				return nil // the world has no upgrades
			}
			return errOtherArea
		},
	}
}

func (r *run) removeMemberGoal(args []string) plan.Goal {
	if args[0] != "remove" {
		panic("the simulator has no model of etcd-members " + args[0])
	}
	r.file.workers, r.file.balancers = nil, nil
	r.connect(r.file.controllers...)
	members := r.observeForPlan().Etcd.Members
	return plan.NoMember{Member: first(members, func(m etcd.Member) bool { return m.Argument() == args[1] }).ID}
}

func (r *run) executeEtcd(action plan.Action) error {
	switch a := action.(type) {
	case plan.EtcdMoveLeader:
		return nil // the world elects a leader at once
	case plan.EtcdRemove:
		h := r.hosts[slices.IndexFunc(r.hosts, func(h *host) bool { return a.Through.HasAddress(r.inspected(h).address) })]
		if err := r.ask(h); err != nil || !h.serves() {
			return errors.Join(err, errNoLeader)
		}
		r.changeNow(h, "remove the member "+a.Member.String(), func() {
			r.commit(h, func(s *state) { s.removeMember(s.member(a.Member.ID)) })
		})
		return nil
	}
	return errOtherArea
}
