package execute

import (
	"context"
	"errors"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/k0sconfig"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

// server is a plan.Server with its steps for a reboot or maintenance. The steps use the present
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
		e.addControllerSteps(s, e.cp.Find(s.ID))
	case plan.BalancerRole:
		e.addBalancerSteps(s, e.lb.Find(s.ID))
	}
	for _, m := range e.cp.All.Workers {
		if m.In([]plan.Host{s.Worker}) { // on a load balancer, HAProxy starts before k0s, which may need it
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
		k, err := e.cp.API(ctx)
		switch {
		case err != nil:
			return err
		case s.Role == plan.ControllerRole:
			return k.MarkEtcdMember(ctx, s.Member, mark)
		case s.Role == plan.BalancerRole:
			err = k.MarkBalancer(ctx, e.lb.Find(s.ID).Entry.Conn.Address(), mark)
		}
		if s.Node != "" {
			err = errors.Join(err, k.MarkNode(ctx, s.Node, mark))
		}
		return err
	}
}

func (e *Executor) addControllerSteps(s *server, m *controlplane.Controller) {
	cp, lb := e.cp, e.lb
	s.conn, s.facts, s.services, s.canStart, s.stop = m.Conn, m.Facts, []string{m.ServiceName()}, m.CheckCanStart, m.Stop
	if cp.State.Route.OnControllers && m.Facts.Services["keepalived"] == "active" {
		s.services = append(s.services, "keepalived")
	}
	s.steps = rollout.ControllerHost(cp, m)
	s.steps.StopTraffic = lb.Pause(cp, m)
	s.steps.StopTraffic.Undo = func(ctx context.Context) error {
		if err := lb.Resume(ctx, cp, m); err != nil {
			return err
		}
		return e.awaitTraffic(ctx, m)
	}
	s.release = func(ctx context.Context) error { // it may have become etcd's leader again during the user's command
		if err := rollout.HandOver(ctx, cp, m); err != nil {
			return err
		}
		return m.At(m.ReleaseAddress(ctx))
	}
	s.steps.Await = slices.Concat([]step.Step{startIfStopped(m.Machine)}, s.steps.Await,
		[]step.Step{rollout.ReclaimAddress(cp, m)})
	if s.Node != "" {
		e.addNodeSteps(s, m.Machine)
	}
}

func (e *Executor) addBalancerSteps(s *server, h *loadbalancer.HAProxyMachine) {
	lb, servers := e.lb, e.cp.MemberServers
	s.conn, s.facts, s.services = h.Conn, h.Facts, lb.Services()
	s.canStart = func(ctx context.Context) error { return lb.CheckCanStart(ctx, h) }
	s.release = func(ctx context.Context) error { return lb.HandOver(ctx, h) } // a package upgrade can start keepalived
	s.steps.Check = rollout.Patient(e.cp, func(ctx context.Context) error { return lb.CheckOthers(ctx, h, servers) })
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
		start = rollout.Repoint(m, e.lb.Config.APIServer())
	}
	s.steps.Await = append(s.steps.Await, start)
	e.addNodeSteps(s, m)
}

func (e *Executor) addNodeSteps(s *server, m *machine.Machine) {
	cp := e.cp
	s.steps.Drain = rollout.DrainNodeIf(s.Drain, cp, s.Node, e.Rollout.Drain.WithTaint(string(s.Taint)))
	s.steps.Await = append(s.steps.Await, step.Step{Title: "waiting for its Node", Run: func(ctx context.Context) error {
		nodes, err := cp.Nodes(ctx)
		if err != nil {
			return err
		}
		others := machine.Filter(nodes, func(other kube.Node) bool { return other.Ready && other.Name != s.Node })
		return rollout.AwaitNode(ctx, cp, m, s.Node, func(now kube.Node) bool {
			return now.Ready || k0sconfig.NeedsNetwork(cp, append(others, now))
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
	return machine.Problems(host.Each(ctx, due, e.cp.Parallel, func(ctx context.Context, s plan.Server) error {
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
	s, reporter := e.server(planned), e.cp.Report
	return step.Step{Detail: s.detail, Run: func(ctx context.Context) error {
		r := s.leave(health.MaintenanceMark, doNothing, s.stop)
		err := r.TakeOut(ctx, reporter)
		if err != nil && ctx.Err() != nil && s.Mark == "" {
			err = errors.Join(err, r.PutBack(context.WithoutCancel(ctx), reporter))
		}
		return err
	}}
}

func (e *Executor) endMaintenance(s plan.Server) step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		if err := e.putBack(ctx, s); err != nil {
			return err
		}
		rollout.EndDrain(ctx, e.cp, s.Node, rollout.RecoveryTime)
		return nil
	}}
}

// putBack gives a server its work again, once it's healthy.
func (e *Executor) putBack(ctx context.Context, planned plan.Server) error {
	if planned.Problem != nil {
		return planned.Problem
	}
	e.lb.WarnOfDown()
	r := rollout.Rollout{Host: e.server(planned).steps, Change: rollout.Change{Mark: planned.Mark}}
	return r.PutBack(ctx, e.cp.Report)
}

// unmark uncordons the servers' Nodes, and removes their marks.
func (e *Executor) unmark(servers plan.Servers) step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		return host.Each(ctx, servers, e.cp.Parallel, func(ctx context.Context, s plan.Server) error {
			if s.Node != "" {
				if err := rollout.DrainNode(e.cp, s.Node, e.Rollout.Drain).Undo(ctx); err != nil {
					return err
				}
			}
			return e.marker(s)(ctx, "")
		})
	}}
}
