package simulator

import (
	"cmp"
	"errors"
	"net/netip"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
)

// applyArea has ha apply and ha restart, with the actions that other commands don't have. It's like the packages update
// and rollout.
func applyArea() area {
	return area{
		commands: map[string]func(*run, []string) plan.Goal{"apply": (*run).applyGoal, "restart": (*run).restartGoal},
		execute:  (*run).executeUpdate,
		check:    (*run).checkUpdate,
		random: func(s *scenario, c *cluster) []string {
			if s.oneIn(5) {
				return []string{"restart"}
			}
			for range s.rand.IntN(5) {
				pick(s, []func(*cluster){s.editFile, s.markForReset, s.changeSettings})(c)
			}
			if s.oneIn(3) {
				pick(s, []func(*cluster){s.editAddress, s.editAddress, s.replaceBalancer})(c)
			}
			if c.file.previous.IsValid() && s.oneIn(3) {
				return []string{"apply", "--release-address", c.file.previous.String()}
			}
			return []string{"apply"}
		},
	}
}

func (s *scenario) changeSettings(c *cluster) {
	c.file.upgrade = s.oneIn(2)
	s.tell("The user changes a setting for all hosts in %s.yaml (a new version: %t).", c.name, c.file.upgrade)
	for _, h := range filter(c.file.hosts(), func(h *host) bool { return h.installed }) {
		h.outdated = true
	}
}

// markForReset leaves the file with a controller, and with a host for the syncer.
func (s *scenario) markForReset(c *cluster) {
	f := &c.file
	h := pick(s, slices.Concat(f.controllers, f.workers))
	if f.leaves(h) {
		return
	}
	f.leaving = with(f.leaving, h)
	s.tell("The user adds `reset: true` to %s in %s.yaml.", h, c.name)
	if s.oneIn(2) || len(f.staying(f.controllers)) == 0 || f.syncer && !f.canRunSyncer() {
		s.addToFile(c, s.newHost(c, h.role))
	}
}

// settings is what an update saves for its rollback.
type settings struct {
	config   config
	outdated bool
}

func (h *host) restoreSettings() {
	if h.previous != nil {
		h.config, h.outdated = h.previous.config, h.previous.outdated
	}
}

func (r *run) applyGoal(args []string) plan.Goal {
	r.complete = r.observeDrift
	return plan.Apply{Began: r.now, Release: without(args, "--release-address")}
}

func (r *run) restartGoal([]string) plan.Goal {
	r.complete, r.startsOver, r.file.workers = r.observeDrift, true, nil
	return plan.Restart{Began: r.now}
}

// checkMatches checks rule 6 after ha apply has succeeded.
func (r *run) checkMatches() {
	api := r.apiFor(r.cluster)
	for _, h := range slices.Concat(r.file.controllers, r.file.workers) {
		_, isMember := etcd.ByAddress(membersOf(api.data), h.address)
		belongs := isMember || objectOf(api.data.nodes, h).host != nil
		isKnown := r.state.Identity().HasCA(cmp.Or(h.keys.kubeletCA, h.ca)) // not if a restore has lost the newer CAs
		if r.file.leaves(h) && belongs && (isKnown || h.ca == "" || h.role == controller) || !r.file.leaves(h) && (!belongs || h.outdated || r.bypasses(h)) {
			r.fail(converges, "ha apply has succeeded, but %s doesn't match the cluster file", h)
		}
	}
	if lb := first(r.file.balancers, r.file.leaves); lb != nil {
		r.fail(converges, "ha apply has succeeded, but %s still serves the cluster", lb)
	}
}

func (r *run) observeDrift(s *health.Snapshot) {
	driftOf := func(h *host, differs bool) health.Drift {
		d := health.Drift{Running: h.running, Version: version, Repairable: differs && h.role == controller}
		if differs {
			d.Changes = append(d.Changes, "k0s.yaml")
		}
		if h.outdated {
			d.Inherited = d.Changes
		}
		if h.outdated && r.file.upgrade {
			d.Upgrade = "a local binary"
		}
		if h.previous != nil {
			d.Changes = append(d.Changes, "finish an update")
		}
		return d
	}
	for i, h := range r.file.controllers {
		c := &s.Controllers[i]
		if c.SSH != nil || h.ca == "" {
			continue
		}
		c.Drift = driftOf(h, h.outdated || h.config.address != h.address)
		c.Certificates = []k0s.Certificate{{File: "etcd/peer.crt", Expires: r.now.AddDate(1, 0, 0)}}
		if slices.Contains(r.restarted, h) {
			c.Restarted = r.now
		}
	}
	for i, h := range r.file.workers {
		if s.Workers[i].SSH == nil {
			s.Workers[i].Drift, s.Workers[i].Unfinished.Update = driftOf(h, h.outdated), h.previous != nil
		}
	}
}

// inTurn calls a function for one host after the other, until it fails.
func inTurn[H any](hosts []H, do func(H) error) error {
	for _, h := range hosts {
		if err := do(h); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) executeUpdate(action plan.Action) error {
	hosts := r.hostsOf(action.Describe().Hosts)
	switch a := action.(type) {
	case plan.UpdateControllers:
		return inTurn(hosts, r.updateController)
	case plan.StageK0s:
		return r.visit(a)
	case plan.BackUpBeforeUpgrade:
		return r.ask(r.seed)
	case plan.RestartControllers:
		return inTurn(hosts, func(h *host) error {
			r.handOver(h)
			r.restarted = append(r.restarted, h)
			return inOrder(func() error { return r.restart(h, h.config) }, func() error { return r.unmarkKubelet(h, a.Marked) })
		})
	case plan.RestartDown:
		return inTurn(filter(hosts, func(h *host) bool { return !h.serves() }), func(h *host) error {
			return r.restartFailed(h, r.ask)
		})
	case plan.UpdateWorkers:
		return inTurn(hosts, func(h *host) error {
			if err := r.updateWorker(h); err != nil || !slices.Contains(r.workers, h) {
				return err
			}
			return r.unmarkKubelet(h, a.Marked)
		})
	case plan.RestartFailed:
		return inTurn(hosts, func(h *host) error {
			if h.serves() && slices.Contains(r.hostsOf(a.Down), h) {
				return nil
			}
			return r.restartFailed(h, r.writeSettings)
		})
	case plan.ReviveAPI:
		return inTurn(hosts, r.revive)
	case plan.DropMember:
		return r.dropMember(hosts[0], a.Member)
	case plan.RestartKubelets: // the world's certificates don't expire, and its controllers' Nodes aren't deleted
		return r.each(hosts, func(h *host) error { return r.change(h, "restart k0s", h.restart) })
	case plan.AwaitNodes:
		return r.each(hosts, r.awaitNode)
	case plan.AwaitRepaired:
		return r.each(hosts, r.awaitReady)
	case plan.BeginMove:
		return inTurn(a.Moves, func(v plan.Move) error {
			h := r.find(v.ID)
			return r.change(h, "write the checkpoint", func() { h.writeCheckpoint(r.checkpointOf(v)) })
		})
	case plan.MoveMembers:
		return r.moveMembers(a.Moves)
	case plan.RestartMoved:
		return inTurn(a.Moves, r.restartMoved)
	case plan.RemovePreviousAddresses:
		var previous []netip.Addr
		for _, v := range a.Moves {
			previous = append(previous, v.From)
		}
		return r.removeServers(previous, func(*host) bool { return true })
	case plan.AddNewAddresses:
		return r.configure(plan.AllServers)
	case plan.VerifyMove:
		return r.await(r.seed, "serves clients", r.clientsHaveAPI)
	case plan.FinishMove:
		return r.each(hosts, func(h *host) error { return r.change(h, "delete the checkpoint", h.deleteCheckpoint) })
	}
	return errOtherArea
}

func (r *run) saveSettings(h *host) error {
	return r.change(h, "save the settings", func() {
		if h.previous == nil {
			h.previous = &settings{h.config, h.outdated}
		}
	})
}

func (r *run) dropSettings(h *host) error {
	return r.change(h, "delete the saved settings", func() { h.previous = nil })
}

func (r *run) writeSettings(h *host) error {
	return r.change(h, "write the settings", func() {
		if h.outdated, h.installed = false, true; h.role == controller {
			c := r.configFor(h)
			if h.config.unicast { // only ha join and ha eject change the peers
				c.peers, c.balances = h.config.peers, h.config.balances
			}
			h.config = c
		}
	})
}

// restartIf restarts k0s right after a check.
func (r *run) restartIf(h *host, check func(*host) error) error {
	if err := check(h); err != nil {
		return err
	}
	r.tell("%s: restart k0s", h)
	r.restarted = append(r.restarted, h)
	r.checkRestart(h)
	return nil
}

// updateController rolls back if it fails before the restart. Later, only a fault can make it fail, because all
// settings work, and the next run continues.
func (r *run) updateController(h *host) error {
	if err := inOrder(func() error { return r.checkOthers(h) }, func() error { return r.saveSettings(h) }); err != nil {
		return err
	}
	resume, err := r.drain(h)
	if r.handOver(h); err == nil {
		err = inOrder(func() error { return r.writeSettings(h) }, func() error { return r.restartIf(h, r.checkOthers) })
	}
	if err != nil {
		undone := r.change(h, "restore the settings", h.restoreSettings)
		if err = errors.Join(err, undone, resume()); undone == nil && r.inspected(h).previous == nil {
			err = errors.Join(err, r.dropSettings(h))
		}
		return err
	}
	if err := errors.Join(r.awaitReady(h), resume()); err != nil {
		return err
	}
	return r.dropSettings(h)
}

func (r *run) updateWorker(h *host) error {
	if err := r.saveSettings(h); err != nil {
		return r.skipWorker(h, err)
	}
	node, _ := r.state.NodeOf(health.Host{Node: h.name})
	return inOrder(
		func() error { return r.writeSettings(h) },
		func() error { return r.change(h, "restart k0s", h.restart) },
		func() error {
			if !node.Ready {
				return nil
			}
			return r.awaitNode(h)
		},
		func() error { return r.dropSettings(h) })
}

// checkOthersIfVoting only protects a quorum that the host's member is part of.
func (r *run) checkOthersIfVoting(h *host) error {
	if err := r.ask(h); err != nil || h.leader == nil {
		return err
	}
	return r.checkOthers(h)
}

func (r *run) unmarkKubelet(h *host, marked []string) error {
	if !slices.Contains(marked, h.name) {
		return nil
	}
	return r.markKubelet(h, false)
}

func (r *run) restartFailed(h *host, write func(*host) error) error {
	check := r.checkOthersIfVoting
	return inOrder(
		func() error { return check(h) },
		func() error { return write(h) },
		func() error { return r.restartIf(h, check) },
		func() error { return r.await(h, "runs etcd", func() bool { return h.etcdRuns }) })
}

func (r *run) dropMember(h *host, m etcd.Member) error {
	check := func() error { return errors.Join(r.ask(r.seed), etcd.CanRemove(r.poll(), m.ID)) }
	return inOrder(check,
		func() error {
			return r.change(h, "stop k0s, and move its data aside", func() { h.stop(); h.enabled = false; h.moveDataAside() })
		},
		check,
		func() error {
			return r.write("remove the member "+m.Name, func(s *state) { s.removeMember(s.member(m.ID)) })
		})
}

func (r *run) revive(h *host) error {
	if err := r.ask(h); err != nil || h.previous == nil || r.hasAPI() {
		return err
	}
	return inOrder(
		func() error { return r.change(h, "stop k0s", h.stop) },
		func() error { return r.change(h, "restore the settings", h.restoreSettings) },
		func() error { return r.restartIf(h, r.ask) },
		func() error { return r.awaitReady(h) })
}

func (r *run) checkpointOf(v plan.Move) k0s.Checkpoint {
	return k0s.Checkpoint{Cluster: r.find(v.ID).signs(), Began: r.now, MovedFrom: v.From.String()}
}

func (r *run) moveMembers(moves plan.Moves) error {
	if err := inTurn(moves, func(v plan.Move) error {
		return r.write("move the member "+v.Name, func(s *state) {
			if m := s.member(v.Member.ID); m.id != 0 {
				s.members = replaced(s.members, m, member{m.id, m.name, v.To, m.learner})
			}
		})
	}); err != nil {
		return err
	}
	r.members = membersOf(r.seed.data)
	return nil
}

func (r *run) restartMoved(v plan.Move) error {
	h := r.find(v.ID)
	if err := r.ask(h); err != nil || h.serves() {
		return err
	}
	check := func(h *host) error {
		if err := r.ask(h); err != nil {
			return err
		}
		s := r.poll()
		strength := s.Strength()
		return problemIf(s.Healthy(v.Member) && etcd.Tolerates(strength.Voters) > 0 && strength.MayFail() < 1,
			"etcd would lose its quorum")
	}
	return inOrder(
		func() error { return r.change(h, "write k0s.yaml", func() { h.config = r.configFor(h) }) },
		func() error { return check(h) },
		func() error { return r.halt(h, r.checkpointOf(v)) },
		func() error { return r.restartIf(h, r.ask) },
		func() error { return r.awaitReady(h) })
}

func (r *run) checkUpdate(c plan.Check) error {
	switch c {
	case plan.BalancerForwards, plan.SettingsAreValid, plan.SecretsStayUsable, plan.UpgradeHasSource,
		plan.WorkersCanDrain, plan.RepairIsValid:
		return nil // the world has nothing that could fail these
	case plan.HostsHaveMoved:
		a, _ := plan.Find[plan.MoveMembers](plan.Plan{r.stage})
		return errors.Join(checkEach(r.file.balancers, r.checkWorks), checkEach(a.Moves, func(v plan.Move) error {
			return problemIf(!r.seed.peers(r.find(v.ID)), "%s can't connect to %s", r.seed, v.Name)
		}))
	}
	return errOtherArea
}
