package haupdate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// checkCluster returns the reasons why no host can be taken out of service now. It also finds out which controllers are
// members.
func checkCluster(ctx context.Context, op *operation.Operation) []error {
	cp, lb := op.ControlPlane, op.LoadBalancer
	lb.TolerateFailed(ctx)
	updating := func(m *controlplane.Controller) bool { return m.Seen.Unfinished() != nil }
	if obstacles := health.Obstacles(op.Snapshot, "ha-update"); len(obstacles) > 0 {
		return obstacles.Errors()
	}
	problems := slices.Concat(cp.Problems(), lb.Problems(), cp.CheckUpdate(op.Snapshot), lb.CheckConfigured(),
		operation.CheckWorkers(ctx, cp, op.Workers))
	for _, m := range machine.Filter(cp.Controllers(), updating) {
		problems = append(problems, fmt.Errorf("kubectl %s hasn't finished on %s: run it again first",
			m.Seen.Unfinished().Command, m.Name()))
	}
	return problems
}

// checkAlone returns an error for each controller or load balancer that's out of service, except for these hosts.
func checkAlone(op *operation.Operation, own []*server) []error {
	isOwn := func(f health.Finding) bool {
		return slices.ContainsFunc(own, func(s *server) bool { return slices.ContainsFunc(f.Hosts, s.isCalled) })
	}
	return slices.DeleteFunc(append(health.InMaintenance(op.Snapshot), op.BalancersInMaintenance()...), isOwn).Errors()
}

func endCommand(op *operation.Operation, s *server) string {
	return op.Options.WithClusterFlags(commandName) + " --end-maintenance " + s.name
}

// outage says what clients notice while these hosts are down, one at a time. It's empty if they use the others.
func outage(op *operation.Operation, hosts []*server) string {
	cp, lb := op.ControlPlane, op.LoadBalancer
	includes := func(entry config.Connection) bool {
		return slices.ContainsFunc(hosts, func(s *server) bool { return s.key() == entry.String() })
	}
	var text string
	switch {
	case !slices.ContainsFunc(cp.Controllers(), func(m *controlplane.Controller) bool { return includes(m.Entry.Conn) }):
	case etcd.Tolerates(cp.Voters()) == 0:
		text = "With fewer than three controllers, the API will be down until the controller is back.\n"
	case lb.RestartEffect() != "":
		text = lb.RestartEffect() + "\n"
	}
	switch {
	case !slices.ContainsFunc(lb.Config.Hosts, func(h *config.HAProxyEntry) bool { return includes(h.Conn) }):
	case len(lb.Config.Hosts) == 1:
		text += "With only one load balancer, the API will be down until it's back.\n"
	case !lb.FailsOver():
		text += "Without a virtual address, the API will be down for the clients of a load balancer until it's back.\n"
	}
	return text
}

// startMaintenance takes a host out of service, until endMaintenance.
func (o *Options) startMaintenance(ctx context.Context, op *operation.Operation) error {
	cp := op.ControlPlane
	problems := checkCluster(ctx, op)
	s, err := find(allServers(ctx, op, o.DrainFlags), o.StartMaintenance)
	if err != nil {
		return op.Preflight(ctx, append(problems, err))
	}
	problems = slices.Concat(problems, checkAlone(op, []*server{s}), machine.Problems(s.problem))
	if len(problems) == 0 {
		problems = machine.Problems(errors.Join(s.checkLeave(ctx), s.checkBoot(ctx), s.check(ctx)))
	}
	if err := op.Preflight(ctx, problems); err != nil {
		return err
	}
	plan := "This takes " + s.name + " out of service, until you put it back.\n" + o.Losses() + outage(op, []*server{s})
	return op.Run(ctx, startMaintenanceSteps(cp, s), o.ask(op, plan), func(out io.Writer, _ step.Result) {
		fmt.Fprintf(out, "%s is out of service, and you can shut it down. To put it back, run:\n  %s\n", s.name,
			endCommand(op, s))
	})
}

// endMaintenance puts a host back in service. If the API needs that host, it starts k0s there first.
func (o *Options) endMaintenance(ctx context.Context, op *operation.Operation) error {
	cp := op.ControlPlane
	if _, problems := cp.Members(op.Snapshot); len(problems) > 0 {
		s, err := find(controllerServers(ctx, op, o.DrainFlags), o.EndMaintenance)
		if err != nil || len(s.enter) == 0 || slices.ContainsFunc(cp.Controllers(), isRecovering) {
			return op.Preflight(ctx, problems)
		}
		start := step.Step{ID: "start-k0s", Title: "Start k0s", Run: s.enter[0].Run}
		if err := op.Repair(ctx, []step.Step{start}, nil); err != nil || o.DryRun != "none" {
			return err
		}
		if err := op.Reconnect(ctx); err != nil {
			return err
		}
		cp = op.ControlPlane
	}
	op.LoadBalancer.TolerateFailed(ctx)
	members, problems := cp.Members(op.Snapshot)
	problems = slices.Concat(problems, cp.CompareMembers(members), machine.Problems(op.Snapshot.Objects.CheckIdle()))
	s, err := find(allServers(ctx, op, o.DrainFlags), o.EndMaintenance)
	if err == nil {
		err = s.problem
	}
	if err := op.Preflight(ctx, append(problems, machine.Problems(err)...)); err != nil {
		return err
	}
	if !health.OutOfService(s.mark) {
		fmt.Fprintf(o.Out, "%s is in service.\n", s.name)
		op.ReleaseLeftoverLease(ctx)
		return nil
	}
	return op.Run(ctx, endMaintenanceSteps(cp, s), nil, func(out io.Writer, _ step.Result) {
		fmt.Fprintf(out, "%s is in service again.\n", s.name)
	})
}

// isRecovering reports whether starting k0s on any controller could create a second control plane.
func isRecovering(m *controlplane.Controller) bool {
	return m.Seen.Unfinished() != nil && m.Seen.Unfinished().Command == "ha-recover"
}
