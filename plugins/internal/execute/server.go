package execute

import (
	"context"
	"errors"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

// server is a plan.Server with its steps for a reboot or maintenance. The steps use the operation's present
// connections, so they no longer work after reconnect. A server with a Problem has no steps.
type server struct {
	plan.Server
	steps    rollout.Host
	conn     machine.Conn
	facts    *host.Facts
	services []string // that have to start at boot

	canStart func(context.Context) error // returns an error if its services would fail at their next start
	release  func(context.Context) error // gives up its last duties, right before a reboot or stop
	stop     func(context.Context) error
}

func doNothing(context.Context) error { return nil }

// server returns the steps for a server.
func (e *Executor) server(planned plan.Server) *server {
	s := &server{
		Server: planned, steps: rollout.Host{Check: doNothing}, canStart: doNothing, release: doNothing, stop: doNothing,
	}
	if s.Problem != nil {
		return s
	}
	switch s.Role {
	case plan.ControllerRole:
		e.addControllerSteps(s, e.op.ControlPlane.Find(s.ID))
	case plan.BalancerRole:
		e.addBalancerSteps(s, e.balancer(s.ID))
	}
	for _, m := range e.op.Workers {
		if isAmong(m, []plan.Host{s.Worker}) { // on a load balancer, HAProxy starts before k0s, which may need it
			e.addWorkerSteps(s, m)
		}
	}
	s.steps.Name, s.steps.Mark = s.Name, e.marker(s.Server)
	s.steps.Await = slices.Insert(s.steps.Await, 0, step.Step{Run: s.awaitCommand})
	return s
}

// awaitCommand waits for a command of --run that an interrupted run has left on the host.
func (s *server) awaitCommand(ctx context.Context) error { return machine.AwaitRun(ctx, s.conn) }

// marker returns the function that sets a server's value of kube.DrainAnnotation.
func (e *Executor) marker(s plan.Server) func(context.Context, string) error {
	return func(ctx context.Context, mark string) error {
		k, err := e.op.ControlPlane.API(ctx)
		switch {
		case err != nil:
			return err
		case s.Role == plan.ControllerRole:
			return k.MarkEtcdMember(ctx, s.Member, mark)
		case s.Role == plan.BalancerRole:
			err = k.MarkBalancer(ctx, e.balancer(s.ID).Entry.Conn.Address(), mark)
		}
		if s.Node != "" {
			err = errors.Join(err, k.MarkNode(ctx, s.Node, mark))
		}
		return err
	}
}

func (e *Executor) addControllerSteps(s *server, m *controlplane.Controller) {
	op := e.op
	cp, lb := op.ControlPlane, op.LoadBalancer
	s.conn, s.facts, s.services, s.canStart, s.stop = m.Conn, m.Facts, []string{m.ServiceName()}, m.CheckCanStart, m.Stop
	if lb.Config.OnControllers && m.Facts.Services["keepalived"] == "active" {
		s.services = append(s.services, "keepalived")
	}
	s.steps = cp.Host(m)
	s.steps.StopTraffic = lb.Pause("draining its traffic", cp, m)
	s.steps.StopTraffic.Undo = func(ctx context.Context) error {
		if err := lb.Resume(ctx, cp, m); err != nil {
			return err
		}
		return op.AwaitTraffic(ctx, m)
	}
	s.release = func(ctx context.Context) error { // it may have become etcd's leader again during the user's command
		if err := cp.HandOver(ctx, m); err != nil {
			return err
		}
		return m.At(m.ReleaseAddress(ctx))
	}
	s.steps.Await = slices.Concat([]step.Step{startIfStopped(m.Machine)}, s.steps.Await, []step.Step{cp.ReclaimAddress(m)})
	if s.Node != "" {
		e.addNodeSteps(s, m.Machine)
	}
}

func (e *Executor) addBalancerSteps(s *server, h *loadbalancer.HAProxyMachine) {
	lb, servers := e.op.LoadBalancer, e.op.ControlPlane.MemberServers
	s.conn, s.facts, s.services = h.Conn, h.Facts, lb.Services()
	s.canStart = func(ctx context.Context) error { return lb.CheckCanStart(ctx, h) }
	s.release = func(ctx context.Context) error { return lb.HandOver(ctx, h) } // a package upgrade can start keepalived
	s.steps.Check = func(ctx context.Context) error { return lb.CheckOthers(ctx, h, servers) }
	s.steps.HandOver = step.Step{Title: "moving its clients", Run: s.release}
	s.steps.Await = []step.Step{{Title: "waiting for HAProxy", Run: func(ctx context.Context) error {
		return lb.StartServices(ctx, h, servers)
	}}}
}

func (e *Executor) addWorkerSteps(s *server, m *machine.Machine) {
	if s.Role == plan.WorkerRole {
		s.conn, s.facts = m.Conn, m.Facts
	}
	s.services, s.stop = append(s.services, m.ServiceName()), m.Stop
	start := startIfStopped(m)
	if s.Repoint {
		start = step.Step{Title: "changing its API server", Run: func(ctx context.Context) error {
			return m.At(m.Repoint(ctx, e.op.LoadBalancer.Config.APIServer()))
		}}
	}
	s.steps.Await = append(s.steps.Await, start)
	e.addNodeSteps(s, m)
}

func (e *Executor) addNodeSteps(s *server, m *machine.Machine) {
	cp := e.op.ControlPlane
	s.steps.Drain = controlplane.DrainNodeIf(s.Drain, cp, s.Node, e.Rollout.Drain)
	s.steps.Await = append(s.steps.Await, step.Step{Title: "waiting for its Node", Run: func(ctx context.Context) error {
		nodes, err := cp.Nodes(ctx)
		if err != nil {
			return err
		}
		others := machine.Filter(nodes, func(other kube.Node) bool { return other.Ready && other.Name != s.Node })
		return cp.AwaitNode(ctx, m, s.Node, func(now kube.Node) bool {
			return now.Ready || cp.NeedsNetwork(append(others, now))
		})
	}})
}

// startIfStopped starts k0s, unless it's running.
func startIfStopped(m *machine.Machine) step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		running, err := m.Conn.Service(m.ServiceName()).Running(ctx)
		if err != nil || running {
			return m.At(err)
		}
		return m.StartK0s(ctx)
	}}
}

// balancer returns the load balancer with this health.Host.ID, or nil.
func (e *Executor) balancer(id string) *loadbalancer.HAProxyMachine {
	for _, h := range slices.Concat(e.op.LoadBalancer.Hosts, e.op.LoadBalancer.Unreachable) {
		if h.Entry.Conn.ID() == id {
			return h
		}
	}
	return nil
}

// detail lists the pods that a drain would evict. If pods prevent the drain, it returns an error.
func (s *server) detail(ctx context.Context) ([]string, error) {
	if !s.Drain {
		return nil, nil
	}
	lines, err := s.steps.Drain.Detail(ctx)
	for i, line := range lines {
		lines[i] = s.Name + ": " + line
	}
	return lines, err
}

// checkCanLeave returns an error if the server's pods can't be evicted, or its services wouldn't start at boot.
func (s *server) checkCanLeave(ctx context.Context) error {
	_, err := s.detail(ctx)
	errs := []error{err, s.canStart(ctx)}
	for _, service := range s.services {
		if slices.Contains(s.facts.Disabled, service) {
			errs = append(errs, health.NotEnabled(health.Host{Name: s.Name, InitSystem: s.facts.InitSystem}, service))
		}
	}
	return errors.Join(errs...)
}

// checkHostsCanLeave checks the servers that a stage takes out of service.
func (e *Executor) checkHostsCanLeave(ctx context.Context, stage plan.Stage) []error {
	var due plan.Servers
	for _, action := range stage.Actions {
		switch a := action.(type) {
		case plan.RebootHosts:
			due = append(due, a.Due...)
		case plan.TakeOut:
			s := e.server(a.Server)
			return machine.Problems(errors.Join(s.checkCanLeave(ctx), s.steps.Check(ctx)))
		}
	}
	return machine.Problems(host.Each(ctx, due, e.op.Settings.Parallel, func(ctx context.Context, s plan.Server) error {
		return e.server(s).checkCanLeave(ctx)
	}))
}

// leave returns the rollout that takes the server out of service. The function work runs once the server has no clients
// and pods, and interrupt runs last.
func (s *server) leave(mark string, work, interrupt func(context.Context) error) *rollout.Rollout {
	return &rollout.Rollout{Host: s.steps, Change: rollout.Change{
		Mark:    mark,
		Prepare: []step.Step{{Run: s.awaitCommand}, {Run: s.canStart}},
		Write: step.Step{Run: func(ctx context.Context) error {
			if err := work(ctx); err != nil {
				return err
			}
			return s.canStart(ctx)
		}},
		Apply: step.Step{Run: func(ctx context.Context) error {
			if err := s.release(ctx); err != nil {
				return err
			}
			return interrupt(ctx)
		}},
	}}
}

// takeOut takes a server out of service for maintenance. If the user cancels that, the server is put back.
func (e *Executor) takeOut(planned plan.Server) step.Step {
	s, reporter := e.server(planned), e.op.Settings.Report
	return step.Step{Detail: s.detail, Run: func(ctx context.Context) error {
		r := s.leave(health.MaintenanceMark, doNothing, s.stop)
		err := r.TakeOut(ctx, reporter)
		if err != nil && ctx.Err() != nil && s.Mark == "" {
			err = errors.Join(err, r.PutBack(context.WithoutCancel(ctx), reporter))
		}
		return err
	}}
}

// putBack gives a server its work again, once it's healthy.
func (e *Executor) putBack(ctx context.Context, planned plan.Server) error {
	if planned.Problem != nil {
		return planned.Problem
	}
	e.op.LoadBalancer.TolerateFailed(ctx)
	r := rollout.Rollout{Host: e.server(planned).steps, Change: rollout.Change{Mark: planned.Mark}}
	return r.PutBack(ctx, e.op.Settings.Report)
}

// unmark uncordons a server's Node, and removes its mark.
func (e *Executor) unmark(planned plan.Server) step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		if planned.Node != "" {
			if err := controlplane.DrainNode("", e.op.ControlPlane, planned.Node, e.Rollout.Drain).Undo(ctx); err != nil {
				return err
			}
		}
		return e.marker(planned)(ctx, "")
	}}
}

// observeServers adds the facts to a state that plan.ServersOf needs.
func (e *Executor) observeServers(ctx context.Context, s *health.Snapshot) {
	lb := e.op.LoadBalancer
	e.eachMachine(s, func(h *health.Host, m *machine.Machine) {
		h.KnownAs = []string{m.Entry.Address()}
		if m.Facts != nil {
			h.BootID = m.Facts.BootID
		}
	})
	observed := s.Endpoint.Balancers // lacks the load balancers without which the run continues
	s.Endpoint.Balancers, s.Endpoint.FailsOver = nil, lb.FailsOver()
	for _, h := range slices.Concat(lb.Hosts, lb.Unreachable) {
		var b health.LoadBalancer
		if i := slices.IndexFunc(observed, func(b health.LoadBalancer) bool { return b.ID == h.Entry.Conn.ID() }); i >= 0 {
			b = observed[i]
		}
		if b.ID == "" || b.SSH != nil { // a host can reboot although the state of its HAProxy is unknown
			b.Host = machine.Observed(h.Entry.Conn, h.Facts, h.Problem)
		}
		b.KnownAs = []string{h.Entry.Address()}
		if h.Problem == nil {
			b.BootID, b.KnownAs, b.Active = h.Facts.BootID, append(b.KnownAs, h.Facts.Hostname), lb.Active(ctx, h)
		}
		if i := slices.IndexFunc(e.op.Workers, func(m *machine.Machine) bool { return isSameHost(h, m) }); i >= 0 {
			b.Worker = e.op.Workers[i].Entry.Conn.ID()
		}
		s.Endpoint.Balancers = append(s.Endpoint.Balancers, b)
	}
}

// isSameHost reports whether a load balancer is also a worker. If their entries have different connections, the boot ID
// shows that. Unlike a name or an address, another host can't guess a boot ID. Only containers share one.
func isSameHost(h *loadbalancer.HAProxyMachine, m *machine.Machine) bool {
	return h.Entry.Conn.LeadsTo(m.Entry.Conn) || h.Facts != nil && m.Facts != nil && h.Facts.BootID != "" &&
		h.Facts.BootID == m.Facts.BootID && h.Facts.Hostname == m.Facts.Hostname
}

// observeNeededReboots asks the reachable hosts whether they need a reboot. That can take seconds.
func (e *Executor) observeNeededReboots(ctx context.Context, s *health.Snapshot) {
	var questions []func()
	ask := func(h *health.Host, entry config.Connection, conn machine.Conn, facts *host.Facts) {
		if h.SSH == nil {
			questions = append(questions, func() {
				needed, err := machine.NeedsReboot(ctx, conn, facts)
				h.NeedsReboot, h.RebootUnknown = needed, machine.CauseOf(machine.At(entry, err))
			})
		}
	}
	e.eachMachine(s, func(h *health.Host, m *machine.Machine) { ask(h, m.Entry.Conn, m.Conn, m.Facts) })
	for i, b := range s.Endpoint.Balancers {
		h := e.balancer(b.ID)
		ask(&s.Endpoint.Balancers[i].Host, h.Entry.Conn, h.Conn, h.Facts)
	}
	_ = host.Each(ctx, questions, e.op.Settings.Parallel, func(_ context.Context, question func()) error {
		question()
		return nil
	})
}

// eachMachine calls a function for the controllers and workers in the cluster file, with their part of a state.
func (e *Executor) eachMachine(s *health.Snapshot, f func(*health.Host, *machine.Machine)) {
	for i, c := range s.Controllers {
		if c.Listed {
			f(&s.Controllers[i].Host, e.op.ControlPlane.Find(c.ID).Machine)
		}
	}
	for i, m := range e.op.Workers { // the state has them in the same order
		f(&s.Workers[i].Host, m)
	}
}
