package simulator

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
)

// maintenanceArea has the commands that take hosts out of service. It's like execute/server.go and
// execute/reboot.go.
func maintenanceArea() area {
	return area{
		commands: map[string]func(*run, []string) plan.Goal{
			"maintenance": (*run).maintenanceGoal,
			"reboot": func(r *run, args []string) plan.Goal {
				r.complete, r.startsOver = r.observeServers, true
				return plan.Reboot{Hosts: args, BootTimeout: health.BootTime, Request: strings.Join(r.line, " ")}
			},
		},
		execute: (*run).executeMaintenance,
		check:   (*run).checkMaintenance,
		random: func(s *scenario, c *cluster) []string {
			h := s.anyHost(c)
			return pick(s, [][]string{
				{"maintenance", "start", h.name}, {"maintenance", "start", h.name}, {"maintenance", "end", h.name},
				{"reboot", h.name}, {"reboot"},
			})
		},
	}
}

func (r *run) maintenanceGoal(args []string) plan.Goal {
	r.complete, r.named = r.observeServers, r.find(args[1])
	if args[0] == "start" {
		return plan.StartMaintenance{Host: args[1]}
	}
	return plan.EndMaintenance{Host: args[1]}
}

// observeServers is like Executor.observeServers.
func (r *run) observeServers(s *health.Snapshot) {
	observe := func(seen *health.Host) {
		if h := r.find(seen.ID); h != nil && seen.SSH == nil {
			seen.BootID, seen.KnownAs = strconv.Itoa(h.boots), []string{h.name}
		}
	}
	for i := range s.Controllers {
		observe(&s.Controllers[i].Host)
	}
	for i := range s.Workers {
		observe(&s.Workers[i].Host)
	}
	s.Endpoint.FailsOver = r.file.kind == twoHAProxies
	for i, lb := range r.file.balancers {
		observe(&s.Endpoint.Balancers[i].Host)
		s.Endpoint.Balancers[i].Active = slices.Contains(r.holders(usersNetwork, r.file.address), lb)
	}
}

func (r *run) executeMaintenance(action plan.Action) error {
	switch a := action.(type) {
	case plan.TakeOut:
		return r.startMaintenance(a)
	case plan.PutBack:
		return r.putBack(a.Server)
	case plan.Unmark:
		return r.each(r.hostsOf(a.Servers.Hosts()), func(h *host) error {
			return inOrder(func() error { return r.cordon(h, false) }, func() error { return r.mark(h, "") })
		})
	case plan.RebootHosts:
		return r.rebootHosts(a)
	case plan.FinishReboot:
		if len(r.incomplete) > 0 {
			return nil
		}
		_ = r.write("clear the reboot", func(s *state) { s.maintenance.Reboot = kube.Reboot{} }) // only a warning
		return r.stopped
	}
	return errOtherArea
}

func (r *run) startMaintenance(a plan.TakeOut) error {
	h := r.find(a.Server.ID)
	if err := r.takeOut(a.Server, health.MaintenanceMark); err != nil || h.role == balancer {
		return err
	}
	r.tell("%s: stop k0s", h)
	r.interrupt(h, a.Outage, h.stop)
	h.outOfService = true
	return nil
}

// takeOut runs the steps of a rollout up to the interruption. After a failure, it puts the host back.
func (r *run) takeOut(s plan.Server, mark string) error {
	h := r.find(s.ID)
	if err := r.checkCanSpare(h); err != nil {
		return err
	}
	err := inOrder(
		func() error { return r.mark(h, mark) },
		func() error {
			if h.role != controller {
				return nil
			}
			_, err := r.drain(h) // putBack resumes
			r.handOver(h)
			return err
		},
		func() error {
			if !s.Drain {
				return nil
			}
			return r.cordon(h, true)
		},
		func() error { return r.checkCanSpare(h) })
	if err != nil {
		return errors.Join(err, r.putBack(s))
	}
	return nil
}

// handOver makes another controller the seed.
func (r *run) handOver(h *host) {
	if successor := first(r.reachable(without(r.controllers, h)), (*host).serves); r.seed == h && successor != nil {
		r.seed = successor
	}
}

// checkCanSpare is like rollout.Host.Check.
func (r *run) checkCanSpare(h *host) error {
	if h.role == controller {
		return r.checkOthers(h)
	}
	others := without(r.file.balancers, h)
	works := func(lb *host) bool { return r.reaches(lb) && r.servesAllMembers(lb) && lb.proxy.virtual.IsValid() }
	return errors.Join(r.ask(h), problemIf(h.role == balancer && len(others) > 0 && !slices.ContainsFunc(others, works),
		"no other load balancer is healthy"))
}

func (r *run) servesAllMembers(lb *host) bool {
	return !slices.ContainsFunc(r.controllers, func(h *host) bool { return !slices.Contains(r.healthy(lb), h) })
}

// interrupt stops or reboots a host. Rule 1 applies, unless no other host could take over and the user has confirmed
// the outage.
func (r *run) interrupt(h *host, outage string, do func()) {
	if h.role == balancer { // its own backend has to go down
		hadAPI := r.clientsHaveAPI()
		r.checkTouch(h)
		if do(); hadAPI && !r.clientsHaveAPI() && outage == "" {
			r.fail(keepsQuorum, "clients have lost the API with %s", h)
		}
		return
	}
	if outage != "" && h.data != nil && len(filter(h.data.members, isVoter)) <= 2 {
		r.seen.hadQuorum = false // until the next observation
	}
	r.checkChange(h, do)
}

func (r *run) mark(h *host, mark string) error {
	if h.role == controller {
		return r.markMember(h, mark)
	}
	return r.write(fmt.Sprintf("mark %s with %q", h, mark), func(s *state) {
		if changeObject(&s.nodes, h, func(o *object) { o.mark = mark }); h.role == balancer {
			marks := map[string]string{}
			maps.Copy(marks, s.maintenance.Balancers)
			if marks[h.address.String()] = mark; mark == "" {
				delete(marks, h.address.String())
			}
			s.maintenance.Balancers = marks
		}
	})
}

func (r *run) putBack(s plan.Server) error {
	if s.Problem != nil {
		return s.Problem
	}
	h := r.find(s.ID)
	configure := func() error { return r.setServers(r.servers(r.isMember)) }
	var steps []func() error
	switch {
	case h.role == balancer:
		steps = append(steps, configure, func() error {
			return r.await(h, "is healthy", func() bool { return r.servesAllMembers(h) })
		})
	case s.Repoint:
		steps = append(steps, func() error { return r.repoint(h) })
	default:
		steps = append(steps, func() error { return r.start(h) })
	}
	if h.role == controller {
		steps = append(steps, func() error { return r.awaitReady(h) })
	}
	if s.Node != "" {
		steps = append(steps, func() error { return r.awaitNode(h) }, func() error { return r.cordon(h, false) })
	}
	if h.role == controller && len(r.file.balancers) > 0 {
		steps = append(steps, configure)
	}
	return inOrder(append(steps, func() error { return r.mark(h, "") })...)
}

// rebootHosts has batches of one host, because no cluster has twenty workers.
func (r *run) rebootHosts(a plan.RebootHosts) error {
	progress := a.Goal.Progress(r.state)
	for i := range a.Hosts {
		stage := plan.TakeOutStage(r.state)
		if err := inOrder(
			func() error { return r.Check(context.Background(), stage) },
			func() error { return r.rebootHost(a, a.NextBatch(r.state, a.Hosts[i:], true)[0], &progress) },
			r.refresh,
		); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) rebootHost(a plan.RebootHosts, s plan.Server, progress *kube.Reboot) error {
	h := r.find(s.ID)
	save := func() error {
		progress.Updated = r.now
		saved := *progress
		saved.Begun, saved.Done = maps.Clone(saved.Begun), slices.Clone(saved.Done)
		return r.write("save the progress", func(s *state) { s.maintenance.Reboot = saved })
	}
	if s.Problem != nil {
		return r.skipWorker(h, s.Problem)
	}
	if !plan.HasRebooted(*progress, s) && !plan.IsDone(*progress, s) {
		if err := r.takeOut(s, health.RebootMark); err != nil {
			return r.skipWorker(h, err)
		}
		progress.Begun[s.ID] = s.BootID
		// No command can avoid a fault between its last check and the reboot.
		calm := r.calm
		r.calm = true
		err := save()
		if r.calm = calm; err != nil {
			return err
		}
		r.tell("%s: reboot", h)
		r.interrupt(h, a.Outage, h.powerOff)
		h.powerOn()
		r.elect()
		if err := r.reconnect(h); err != nil {
			return err
		}
		s = a.Goal.Servers(r.state).Of(s.Host)
	}
	if delete(progress.Begun, s.ID); !plan.IsDone(*progress, s) {
		progress.Done = append(progress.Done, s.ID)
	}
	return inOrder(save, func() error { return r.putBack(s) })
}

func (r *run) skipWorker(h *host, err error) error {
	if h.role != worker || r.stopped != nil {
		return err
	}
	r.workers, r.incomplete = without(r.workers, h), append(r.incomplete, err)
	return nil
}

// reconnect replaces all connections after a host has booted. Meanwhile, the run has no locks.
func (r *run) reconnect(booted *host) error {
	r.Unlock()
	r.pause(stepOdds)
	clear(r.connections)
	r.connect(r.file.hosts()...)
	return inOrder(func() error { return r.ask(booted) }, r.refresh, func() error {
		_, err := r.Lock(context.Background(), plan.TakeOutStage(r.state))
		return err
	})
}

// refresh observes the hosts again in the middle of a stage.
func (r *run) refresh() error {
	if _, err := r.Observe(context.Background()); err != nil {
		return err
	}
	r.use(plan.TakeOutStage(r.state).Scope)
	return problemIf(!r.hasAPI(), "%w", errNoAPI)
}

func (r *run) checkMaintenance(c plan.Check) error {
	switch c {
	case plan.BalancersAreConfigured:
		return errors.Join(checkEach(r.file.balancers, r.checkWorks),
			checkEach(r.reachable(r.file.balancers), r.checkNotTaken))
	case plan.HostsRunOurK0s:
		return checkEach(slices.Concat(r.controllers, r.workers), func(h *host) error {
			return problemIf(h.ca != "" && h.ca != r.seed.ca, "%s belongs to another cluster", h)
		})
	case plan.HostsCanLeave:
		var due plan.Servers
		for _, action := range r.stage.Actions {
			switch a := action.(type) {
			case plan.RebootHosts:
				due = append(due, a.Due...)
			case plan.TakeOut:
				due = append(due, a.Server)
			}
		}
		return checkEach(r.hostsOf(due.Hosts()), func(h *host) error {
			return problemIf(h.installed && !h.enabled, "k0s doesn't start at boot on %s", h)
		})
	}
	return errOtherArea
}

// unfinishedCommand returns the command line that ha status means by "the same command", or nil.
func (s *scenario) unfinishedCommand(api *host) []string {
	if reboot := api.data.maintenance.Reboot; reboot.Unfinished(s.now) {
		return strings.Fields(reboot.Request)
	}
	if api.data.lease != nil {
		return api.data.lease.line
	}
	return nil
}

// awaitReboots lets so much time pass that ha status no longer expects a lost host back from its reboot.
func (s *scenario) awaitReboots() {
	if slices.ContainsFunc(s.hosts, func(api *host) bool {
		return api.data != nil && slices.ContainsFunc(api.data.etcdMembers, func(o object) bool {
			return o.mark == health.RebootMark && o.host.lost
		})
	}) {
		s.now = s.now.Add(health.BootTime)
	}
}
