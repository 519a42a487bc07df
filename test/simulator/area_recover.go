package simulator

import (
	"errors"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
)

// recoverArea has ha recover, and the actions that it shares with a restore. It's like execute/recover.go.
func recoverArea() area {
	return area{
		commands: map[string]func(*run, []string) plan.Goal{"recover": (*run).recoverGoal},
		execute:  (*run).executeRecover,
		check:    (*run).checkRecover,
		random:   func(*scenario, *cluster) []string { return []string{"recover"} },
	}
}

func (r *run) recoverGoal([]string) plan.Goal {
	r.file.workers = nil
	r.confirm = r.confirmRecovery
	return plan.Recover{Began: r.now}
}

// confirmRecovery is an honest user, who only confirms that a member is gone if its host is off or disconnected, or has
// lost the data. If the command doesn't ask for that, the user only notices a member that's missing from the file.
func (r *run) confirmRecovery(p plan.Plan) error {
	force, _ := plan.Find[plan.ForceNewCluster](p)
	for _, m := range force.Lost {
		h := first(r.hosts, func(h *host) bool { return h.data != nil && h.data.id == m.ID })
		if h != nil && h.isIn(usersNetwork) && (force.LostMayHaveQuorum() || !slices.Contains(r.file.controllers, h)) {
			return fmt.Errorf("the user declines, because %s isn't powered off", h)
		}
	}
	return nil
}

func (r *run) executeRecover(action plan.Action) error {
	hosts := r.hostsOf(action.Describe().Hosts)
	switch a := action.(type) {
	case plan.StopControllers:
		return r.stopControllers(a)
	case plan.RouteToSeed:
		return r.eachBalancer(func(lb *host) error { return r.configureHAProxy(lb, []server{{r.seed.address, true}}, true) })
	case plan.CopyData:
		return r.change(hosts[0], "copy the data", hosts[0].copyData)
	case plan.ForceNewCluster:
		return r.forceNewCluster(hosts[0], a.Checkpoint)
	case plan.WriteAddress:
		return r.change(hosts[0], "write k0s.yaml", func() { hosts[0].config = r.configFor(hosts[0]) })
	case plan.AddSeed:
		return r.configure(plan.AllServers)
	case plan.DeleteStaleObjects:
		return r.deleteStaleObjects(r.hostsOf(a.Returning))
	case plan.MoveDataAside:
		return r.moveDataAside(hosts, a.Checkpoints)
	case plan.ResetControllers:
		return r.each(hosts, r.reset)
	case plan.VerifyAPI:
		return r.await(r.seed, "serves clients", r.clientsHaveAPI)
	case plan.WriteCheckpoint:
		return r.change(hosts[0], "write the checkpoint", func() { hosts[0].writeCheckpoint(a.Checkpoint) })
	case plan.DeleteCheckpoints:
		return r.each(hosts, func(h *host) error {
			return r.change(h, "enable k0s, and delete the checkpoint", func() { h.enabled = h.installed; h.deleteCheckpoint() })
		})
	}
	return errOtherArea
}

func (r *run) stopControllers(a plan.StopControllers) error {
	r.rollbacks = append(r.rollbacks, func() {
		for _, h := range filter(r.hostsOf(a.Rollback), func(*host) bool { return !r.changedData }) {
			_ = r.change(h, "roll back: start k0s, and delete the checkpoint", func() { // the stage has already failed
				h.enabled = h.installed
				h.start()
				h.deleteCheckpoint()
			})
		}
	})
	return r.each(r.hostsOf(a.Hosts), func(h *host) error {
		if err := r.halt(h, a.Checkpoints[h.name]); err != nil || h.name == a.StaysEnabled.ID && h.enabled {
			return err
		}
		return r.change(h, "enable or disable k0s", func() { h.enabled = h.installed && h.name == a.StaysEnabled.ID })
	})
}

func (r *run) halt(h *host, checkpoint k0s.Checkpoint) error {
	return r.change(h, "stop k0s, and write the checkpoint", func() {
		h.stop()
		h.writeCheckpoint(checkpoint)
	})
}

func (r *run) forceNewCluster(h *host, checkpoint k0s.Checkpoint) error {
	r.changedData = true
	if err := r.ask(h); err != nil {
		return err
	}
	if h.data == nil || h.running {
		r.changeNow(h, "write the checkpoint", func() { h.writeCheckpoint(checkpoint) })
		return errors.New("etcd doesn't start")
	}
	r.cluster.owed &= r.seen.reachableWrites // the user has agreed to lose the others
	r.changeNow(h, "run etcd with --force-new-cluster", func() {
		d := h.data
		for _, m := range without(d.members, d.member(d.id)) {
			d.removeMember(m)
		}
		d.members, d.history = []member{{id: d.id, name: h.name, address: h.address}}, r.newID()
		d.index++
		h.writeCheckpoint(checkpoint)
	})
	return nil
}

func (r *run) deleteStaleObjects(returning []*host) error {
	return r.write("delete the objects of previous controllers", func(s *state) {
		for _, o := range s.etcdMembers {
			if o.host != r.seed && !slices.Contains(returning, o.host) && s.member(o.member).id == 0 {
				s.etcdMembers, s.nodes = without(s.etcdMembers, o), without(s.nodes, objectOf(s.nodes, o.host))
			}
		}
	})
}

func (r *run) moveDataAside(hosts []*host, checkpoints plan.Checkpoints) error {
	hosts = filter(hosts, func(h *host) bool { return r.inspected(h).ca != "" || r.inspected(h).data != nil })
	r.changedData = r.changedData || len(hosts) > 0
	return r.each(hosts, func(h *host) error {
		if checkpoint, mayRun := checkpoints[h.name]; mayRun {
			if err := r.halt(h, checkpoint); err != nil {
				return err
			}
		}
		return inOrder(
			func() error { return r.change(h, "move the data aside", h.moveDataAside) },
			func() error { return r.change(h, "delete the saved settings", func() { h.previous = nil }) })
	})
}

func (r *run) reset(h *host) error {
	if err := r.ask(h); err != nil || h.running {
		return errors.Join(err, problemIf(h.running, "k0s is still running on %s", h))
	}
	r.changeNow(h, "reset k0s", h.reset)
	return r.change(h, "delete /etc/k0s", func() { h.config, h.token = config{}, nil })
}

func (r *run) checkRecover(c plan.Check) error {
	switch c {
	case plan.RolesMatch:
		return nil // hosts never change their roles
	case plan.SurvivorCanTakeOver:
		return errors.Join(problemIf(r.clientsHaveAPI(), "the API still works"),
			checkEach(r.reachable(r.file.balancers), checkConfigured))
	}
	return errOtherArea
}
