package simulator

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
)

// ejectArea has ha eject. It's like the package haeject, and execute/eject*.go.
func ejectArea() area {
	return area{
		commands: map[string]func(*run, []string) plan.Goal{"eject": (*run).ejectGoal},
		execute:  (*run).executeEject,
		check:    (*run).checkEject,
		random:   randomEject,
	}
}

// removals is what ha eject saves in the ConfigMap.
type removals struct {
	lastRemoved string     // the argument
	removingAt  netip.Addr // of a host that isn't in the cluster file
}

func randomEject(s *scenario, c *cluster) []string {
	h := pick(s, slices.Concat(c.file.controllers, c.file.controllers, c.file.workers))
	line := []string{"eject", pick(s, []string{h.name, h.address.String()})}
	if h.role == controller && s.oneIn(3) {
		line = append(line, "--replace-with", s.newHost(c, controller).name)
	}
	for _, flag := range []string{"--allow-single", "--allow-unhealthy", "--keep-data"} {
		if s.oneIn(3) {
			line = append(line, flag)
		}
	}
	return line
}

// valueOf returns the argument after a flag, or "".
func valueOf(args []string, flag string) string {
	if i := slices.Index(args, flag); i >= 0 {
		return args[i+1]
	}
	return ""
}

// ejectGoal returns nil if the command ends before it has a goal.
func (r *run) ejectGoal(args []string) plan.Goal {
	goal := plan.Eject{EjectOptions: plan.EjectOptions{
		Replacement: valueOf(args, "--replace-with"), AllowSingle: slices.Contains(args, "--allow-single"),
		AllowUnhealthy: slices.Contains(args, "--allow-unhealthy"), KeepData: slices.Contains(args, "--keep-data"),
	}}
	if h := r.find(goal.Replacement); h != nil && !slices.Contains(r.file.controllers, h) {
		r.file.add(h)
		r.added = append(r.added, h)
	}
	workers := r.file.workers
	r.file.workers = nil
	r.connect(r.file.hosts()...)
	r.settle()
	state := r.observeForPlan()
	if r.stopped = errors.Join(plan.EjectObstacles(state)...); r.stopped != nil {
		return nil
	}
	api := first(r.reachable(r.file.controllers), func(h *host) bool { return h.serves() && state.Identity().HasCA(h.signs()) })
	if api == nil {
		r.stopped = errNoAPI
		return nil
	}
	goal.Target, r.stopped = r.findController(state, api, args[0], goal.Replacement)
	if errors.Is(r.stopped, plan.ErrNoController) && goal.Replacement == "" {
		if target, found := r.findWorker(workers, api, args[0]); found {
			goal.Target, r.stopped = target, nil
		} else if api.data.lastRemoved == args[0] {
			r.stopped = nil
			return nil
		}
	}
	r.named = r.find(goal.Target.HostID)
	return goal
}

// findController keeps a host that isn't in the cluster file in all later states.
func (r *run) findController(state *health.Snapshot, api *host, argument, replacement string) (plan.Target, error) {
	var saved netip.Addr
	if api.data.lastRemoved == argument {
		saved = api.data.removingAt
	}
	if h := r.at(plan.UnlistedAddress(state, argument, saved)); h != nil {
		r.connect(h)
		r.complete = func(s *health.Snapshot) {
			if !slices.ContainsFunc(s.Controllers, func(c health.Controller) bool { return c.ID == h.name }) {
				s.Controllers = append(s.Controllers, r.observeController(h, s.CA()))
			}
		}
		r.complete(state)
	}
	return plan.FindTarget(state, argument, saved, replacement)
}

// findWorker makes the worker the run's only one.
func (r *run) findWorker(listed []*host, api *host, argument string) (plan.Target, bool) {
	h := r.find(argument)
	hasNode, isListed := objectOf(api.data.nodes, h).host != nil, slices.Contains(listed, h)
	if h == nil || h.role != worker || !hasNode && (!isListed || argument == h.name) {
		return plan.Target{}, false
	}
	r.file.workers = []*host{h}
	t := plan.Target{Argument: argument, Name: h.name, Worker: true, HostID: h.name, Listed: isListed}
	if hasNode {
		t.Node = h.name
	}
	return t, true
}

// removal is a plan.Removal in a run.
type removal struct {
	*run
	plan.Removal
	target *host // nil if no host is known
}

func (r *run) removalOf(planned plan.Removal) removal {
	return removal{r, planned, r.find(planned.HostID)}
}

func (r *run) executeEject(action plan.Action) error {
	part, isRemoval := action.(plan.RemovalAction)
	if !isRemoval {
		return errOtherArea
	}
	l := r.removalOf(part.Parent())
	h := l.target
	switch a := action.(type) {
	case plan.AddReplacement:
		servers, complete := r.servers(func(*host) bool { return true })
		if !l.Removed {
			servers = with(servers, server{h.address, true})
		}
		return r.setServers(servers, complete)
	case plan.TakeSnapshot, plan.TransferLeadership, plan.AwaitNoNewConnections, plan.CloseConnections:
		return r.ask(r.seed) // the world has neither these snapshots nor connections, and elects a leader at once
	case plan.SaveAddress:
		return r.write("save the address", func(s *state) { s.removals = removals{l.Argument, h.address} })
	case plan.MarkForRemoval:
		l.undo(func() error { return r.markMember(r.find(l.EtcdMember), "") })
		return r.markMember(r.find(l.EtcdMember), health.EjectMark)
	case plan.WithdrawTraffic:
		return l.withdrawTraffic()
	case plan.DrainTarget:
		l.undo(func() error { return r.cordon(r.find(l.Node), false) })
		return r.cordon(r.find(l.Node), true)
	case plan.EndAPIConnections:
		return inOrder(func() error { return r.ask(h) }, func() error { return l.checkNow(l.CheckEtcd) })
	case plan.StopTarget:
		return l.stop(a)
	case plan.LeaveEtcd:
		return l.leaveEtcd()
	case plan.DisableTarget:
		return r.change(h, "disable k0s", func() { h.enabled = false })
	case plan.StopTargetWorker:
		return inOrder(
			func() error { return r.change(h, "stop k0s", h.stop) },
			func() error { return r.change(h, "disable k0s", func() { h.enabled = false }) })
	case plan.RemoveBackups:
		return r.visit(a)
	case plan.KeepOrphanedData:
		return r.change(h, "move the data aside", func() {
			if h.data != nil && r.seed.data != nil && h.data.history != r.seed.data.history {
				r.cluster.owed &^= h.data.writes &^ r.seed.data.writes // the user has agreed to continue without them
			}
			h.moveDataAside()
		})
	case plan.ResetTarget:
		return r.reset(h)
	case plan.RemoveFromBalancer:
		return r.removeServers(l.Addresses, r.isMember)
	case plan.RemoveFromConfigMap:
		return r.configure(plan.ConfigMap)
	case plan.RemoveFromFile:
		return l.removeEntry()
	case plan.RecordRemoval:
		return r.write("save the argument", func(s *state) { s.removals = removals{lastRemoved: l.Argument} })
	case plan.DeleteTargetNode:
		return l.deleteNode()
	case plan.DeleteTargetObjects:
		return l.deleteObjects()
	case plan.RestrictSyncer: // the world has no policies
		return nil
	case plan.VerifyRemoval:
		return r.await(r.seed, "has a healthy cluster", l.isVerified)
	}
	return errOtherArea
}

// undo adds a rollback, which only runs while etcd has the member.
func (l removal) undo(do func() error) {
	l.rollbacks = append(l.rollbacks, func() {
		if !l.Removed && !l.changedData {
			_ = do() // the stage has already failed
		}
	})
}

// changeObject changes the Node or the EtcdMember of a host, if that exists.
func changeObject(objects *[]object, h *host, change func(*object)) {
	if objectOf(*objects, h).host != nil {
		*objects = changed(*objects, h, change)
	}
}

func (r *run) markMember(h *host, mark string) error {
	return r.write(fmt.Sprintf("mark the EtcdMember %s with %q", h, mark), func(s *state) {
		changeObject(&s.etcdMembers, h, func(o *object) { o.mark = mark })
	})
}

func (r *run) cordon(h *host, cordoned bool) error {
	return r.write(fmt.Sprintf("set cordoned=%t on the Node %s", cordoned, h), func(s *state) {
		changeObject(&s.nodes, h, func(o *object) { o.cordoned = cordoned })
	})
}

// eachProxy is like eachBalancer, but includes an external load balancer.
func (r *run) eachProxy(do func(*host) error) error {
	if r.file.kind.isExternal() {
		return do(r.at(r.file.address))
	}
	return r.eachBalancer(do)
}

func (l removal) withdrawTraffic() error {
	return l.eachProxy(func(lb *host) error {
		if err := inOrder(func() error { return l.ask(lb) }, func() error { return l.checkCanDrain(lb) }); err != nil {
			return err
		}
		for _, address := range filter(l.Addresses, func(a netip.Addr) bool { return lb.proxy.server(a).enabled }) {
			l.undo(func() error {
				return l.change(lb, "roll back: enable "+address.String(), func() { lb.proxy.set(server{address, true}) })
			})
			l.changeNow(lb, "drain "+address.String(), func() { lb.proxy.set(server{address, false}) })
		}
		return nil
	})
}

// checkCanDrain is like refuseLastServer in the package haproxy.
func (l removal) checkCanDrain(lb *host) error {
	isLast := func(servers []server) bool {
		return len(servers) > 0 &&
			!slices.ContainsFunc(servers, func(s server) bool { return !slices.Contains(l.Addresses, s.address) })
	}
	enabled := filter(lb.proxy.servers, isEnabled)
	return problemIf(isLast(enabled) || isLast(filter(enabled, func(s server) bool { return l.passesCheck(lb, s.address) })),
		"%s has no other healthy server", lb)
}

// removeServers is like Kind.Remove.
func (r *run) removeServers(addresses []netip.Addr, enabled func(*host) bool) error {
	if r.file.kind == kubeVIP {
		return nil // it ends with k0s
	}
	if !r.file.kind.isExternal() {
		return r.setServers(r.servers(enabled))
	}
	lb := r.at(r.file.address)
	return r.change(lb, fmt.Sprint("remove ", addresses), func() {
		lb.proxy.servers = filter(lb.proxy.servers, func(s server) bool { return !slices.Contains(addresses, s.address) })
	})
}

// poll is like Scope.Poll.
func (r *run) poll() etcd.State {
	return viewsOf(filter(r.reachable(r.seen.connected), func(h *host) bool {
		return h.ca == r.seed.ca && r.isInState(h) && (r.isVoter(h) || !plan.Host{ID: h.name}.In(r.stage.Scope.Ignored))
	}))
}

// checkNow applies the rules to what etcd says now, unless the member is already removed.
func (l removal) checkNow(rules func(etcd.State) []error) error {
	if !l.hasAPI() {
		return errNoAPI
	}
	if l.seed.data.member(l.Member.ID).id == 0 {
		return nil
	}
	return errors.Join(rules(l.poll())...)
}

func (l removal) stop(a plan.StopTarget) error {
	if err := l.ask(l.target); err != nil {
		return err
	}
	if l.leftEtcd != l.target {
		if err := l.checkNow(a.CheckEtcd); err != nil {
			return err
		}
	}
	l.undo(func() error { return l.start(l.target) })
	l.changeNow(l.target, "stop k0s", l.target.stop)
	return nil
}

func (l removal) leaveEtcd() error {
	if err := inOrder(func() error { return l.ask(l.seed) }, func() error { return l.checkNow(l.CheckEtcd) }); err != nil {
		return err
	}
	l.changedData, l.leftEtcd = true, l.target
	if m := l.seed.data.member(l.Member.ID); m.id != 0 {
		l.changeNow(l.seed, "remove the member "+l.Name, func() { l.commit(l.seed, func(s *state) { s.removeMember(m) }) })
	}
	return nil
}

func (l removal) removeEntry() error {
	f := &l.cluster.file
	if l.pause(stepOdds); l.stopped != nil || slices.Contains(l.line, "--edit-file=false") {
		return l.stopped
	}
	if len(f.staying(without(f.controllers, l.target))) == 0 {
		return errors.New("the cluster file needs a controller")
	}
	l.tell("remove %s from the cluster file", l.target)
	l.removeFromFile(l.cluster, l.target)
	return nil
}

func (l removal) deleteNode() error {
	return l.write("delete the Node", func(s *state) { s.nodes = without(s.nodes, objectOf(s.nodes, l.find(l.Node))) })
}

func (l removal) deleteObjects() error {
	return inOrder(l.deleteNode, func() error {
		return l.write("delete the EtcdMember", func(s *state) {
			s.etcdMembers = without(s.etcdMembers, objectOf(s.etcdMembers, l.find(l.EtcdMember)))
		})
	})
}

func (l removal) isVerified() bool {
	s := l.poll()
	return l.hasAPI() && l.clientsHaveAPI() && !slices.ContainsFunc(s.Members, func(m etcd.Member) bool {
		return m.ID == l.Member.ID || s.Problem(m) != nil && !m.In(l.MayBeDown)
	})
}

func (r *run) checkEject(c plan.Check) error {
	switch c {
	case plan.ControllerCanBeReset, plan.NodeCanBeDrained, plan.SnapshotCanBeSaved, plan.EntryCanBeRemoved:
		return nil // the world has nothing that could fail these
	case plan.WorkerCanBeReset:
		w := first(r.state.Workers, func(w health.Worker) bool { return w.ID == r.stage.Removal.HostID })
		return errors.Join(r.checkServer(w),
			problemIf(w.CA != "" && !r.state.Identity().HasCA(w.CA), "%s is a worker of another cluster", w.ID))
	case plan.TargetIsDown:
		return checkEach(r.stage.Removal.Addresses, func(address netip.Addr) error {
			h := r.at(address)
			return problemIf(h != nil && h.ready && r.seed.reaches(h),
				"SSH fails on %s, but its API server runs: run `k0s stop` on it yourself", h)
		})
	case plan.BalancersCanDrain:
		return errors.Join(checkEach(r.file.balancers, r.checkWorks),
			checkEach(r.reachable(r.file.balancers), r.checkNotTaken))
	}
	return errOtherArea
}

// commandWithFlags runs an advised command, and then again with each flag that its error asks for.
func (s *scenario) commandWithFlags(c *cluster, line []string, calm bool) error {
	err := s.command(c, line, calm)
	for _, flag := range []string{"--allow-single", "--allow-unhealthy"} {
		if err != nil && line[0] == "eject" && !slices.Contains(line, flag) && strings.Contains(err.Error(), flag) {
			return s.commandWithFlags(c, with(line, flag), calm)
		}
	}
	return err
}
