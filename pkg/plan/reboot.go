package plan

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// Reboot is the goal of ha reboot: hosts have booted again, and are back in service.
type Reboot struct {
	Hosts       []string // names or addresses; empty for all
	IfNeeded    bool     // only hosts reboot that have updates which need a reboot
	RunsCommand bool     // the user's command runs on each host first
	SkipDrain   bool
	BootTimeout time.Duration
	// Request identifies the command line. A run only continues an interrupted one that has the same request.
	Request string
}

// next has one stage: first the controllers, then the load balancers, and then the workers. The progress is in the
// cluster, so that no later run reboots a host again.
func (g Reboot) next(s *health.Snapshot) Stage {
	stage, progress := TakeOutStage(s), g.Progress(s)
	switch saved := s.Objects.Maintenance.Reboot; {
	case len(progress.Done) > 0:
		stage.warn(fmt.Sprintf("continuing the run of %s, which has already finished %d of the hosts",
			saved.Updated.Local().Format(time.DateTime), len(saved.Done)))
	case len(saved.Done) > 0 && saved.Unfinished(s.Taken):
		stage.warn("a reboot with other arguments hasn't finished: after this run, it would start over")
	}
	if len(stage.Problems) > 0 {
		return stage
	}
	all := ServersOf(s, g.SkipDrain)
	chosen := g.choose(s, &stage, all, progress)
	stage.refuse(checkAlone(s, filter(chosen, isRebooting))...)

	remaining := inRebootOrder(filter(chosen, func(server Server) bool {
		return g.hasWork(&stage, server) && (isRebooting(server) || !IsDone(progress, server))
	}))
	var due Servers // that still have to leave
	for _, server := range remaining {
		stage.refuse(server.Problem)
		if server.Problem == nil && !HasRebooted(progress, server) && !IsDone(progress, server) {
			due = append(due, server)
			stage.refuse(append(checkLeaderChange(s, server), checkBootID(server))...)
		}
	}
	if len(remaining) == 0 && !g.continues(s) {
		return stage
	}

	stage.add(Unmark{filter(chosen, func(server Server) bool { return server.leftCordoned && IsDone(progress, server) })})
	for _, role := range []Role{ControllerRole, BalancerRole, WorkerRole} {
		a := RebootHosts{
			On: On{remaining.withRole(role).Hosts()}, Goal: g, Role: role, Due: due.withRole(role), BatchSize: 1,
			Outage: outage(s, role),
		}
		if role == WorkerRole {
			a.BatchSize = batchSize(s, len(all.withRole(role)))
		}
		stage.add(a)
	}
	stage.Checks = append(stage.Checks, HostsCanLeave, SettingsMatch)
	stage.add(VerifyCluster{})
	// If a reboot of all hosts skips some, the progress stays, so that the next run only reboots the skipped hosts.
	stage.addIf(len(stage.Incomplete) == 0 || len(g.Hosts) > 0, FinishReboot{})
	return stage
}

// choose returns the servers that the user has named. Without names, it returns all that the run can work on.
func (g Reboot) choose(s *health.Snapshot, stage *Stage, all Servers, progress kube.Reboot) Servers {
	var named []Host
	for _, name := range g.Hosts {
		server, err := all.Find(name)
		if err != nil && g.continues(s) { // the host was removed since, which must not keep the reboot unfinished
			stage.Incomplete = append(stage.Incomplete, fmt.Errorf("the reboot has finished without a host: %w", err))
			continue
		}
		stage.refuse(err, server.Problem)
		if named = append(named, server.Host); server.Mark == health.MaintenanceMark {
			stage.refuse(fmt.Errorf("%s is out of service: reboot it yourself, or first run `%s`",
				server.Name, s.Selection.Suggest("kubectl ha maintenance end "+server.Name)))
		}
	}
	return filter(all, func(server Server) bool {
		// A controller or load balancer that a reboot has left out of service has to come back before the next one goes.
		mustReturn := isRebooting(server) && server.Role != WorkerRole
		switch {
		case len(g.Hosts) > 0:
			return server.In(named)
		case server.Mark == health.MaintenanceMark:
			stage.warn(server.Name + " is out of service, and isn't rebooted")
		case server.Problem != nil && !mustReturn && !IsDone(progress, server):
			stage.warn(fmt.Sprintf("%v: continuing without this host", server.Problem))
			stage.Incomplete = append(stage.Incomplete, LeftOut(server.Problem))
		default:
			return true
		}
		return false
	})
}

// hasWork reports whether there's something to do on a server. After the user's command, any server may need a reboot.
func (g Reboot) hasWork(stage *Stage, server Server) bool {
	if !g.IfNeeded || server.Problem != nil || isRebooting(server) {
		return true
	}
	if cause := server.observed.RebootUnknown; cause != nil {
		stage.refuse(cause.Err())
	}
	return server.observed.NeedsReboot || g.RunsCommand
}

func checkBootID(server Server) error {
	if server.BootID != "" {
		return nil
	}
	return fmt.Errorf("%s: it has no boot ID that shows a reboot: reboot it yourself", server.ID)
}

// inRebootOrder puts the servers first that an earlier run has taken out of service. etcd's leader and the load
// balancer with the virtual address come last, so that their duties only move once.
func inRebootOrder(servers Servers) Servers {
	order := func(server Server) int {
		switch {
		case isRebooting(server):
			return 0
		case !server.leads:
			return 1
		}
		return 2
	}
	return slices.SortedStableFunc(slices.Values(servers), func(a, b Server) int { return order(a) - order(b) })
}

// Servers returns the servers in the middle of a run. The run has no locks while hosts boot, so another command may have
// taken one out of service.
func (g Reboot) Servers(s *health.Snapshot) Servers {
	all := ServersOf(s, g.SkipDrain)
	for i, server := range all {
		if server.Mark == health.MaintenanceMark {
			all[i].addProblem(errors.New("another command has taken it out of service for maintenance"))
		}
	}
	return all
}

// NextBatch returns the first servers among the remaining hosts of the action. Servers that are already out of service
// get their own batches. Until one host has proven that the user's command works, other batches only have one server.
func (a RebootHosts) NextBatch(s *health.Snapshot, remaining []Host, proven bool) Servers {
	all := a.Goal.Servers(s)
	var batch Servers
	for _, h := range remaining[:min(a.BatchSize, len(remaining))] {
		server := all.Of(h)
		if len(batch) > 0 && (isRebooting(server) != isRebooting(batch[0]) || !isRebooting(server) && !proven) {
			break
		}
		batch = append(batch, server)
	}
	return batch
}

// Progress returns the progress that a run starts with.
func (g Reboot) Progress(s *health.Snapshot) kube.Reboot {
	progress := kube.Reboot{Request: g.Request, Begun: map[string]string{}}
	if saved := s.Objects.Maintenance.Reboot; g.continues(s) {
		maps.Copy(progress.Begun, saved.Begun)
		progress.Done = slices.Clone(saved.Done)
	}
	return progress
}

// continues reports whether the run continues an interrupted one.
func (g Reboot) continues(s *health.Snapshot) bool {
	saved := s.Objects.Maintenance.Reboot
	return saved.Request == g.Request && saved.Unfinished(s.Taken)
}

// Booting returns the servers that an interrupted run has told to reboot, and that aren't back yet. The command waits
// for them before it plans, except for overdue workers.
func (g Reboot) Booting(s *health.Snapshot) Servers {
	if s.Objects.Held != nil { // another command holds the Lease, so it's still running
		return nil
	}
	progress, overdue := g.Progress(s), s.Taken.Sub(s.Objects.Maintenance.Reboot.Updated) > g.BootTimeout
	return filter(ServersOf(s, g.SkipDrain), func(server Server) bool {
		return progress.Begun[server.ID] != "" && !HasRebooted(progress, server) && !(server.Role == WorkerRole && overdue)
	})
}

// HasRebooted reports whether a server has booted since it was told to.
func HasRebooted(progress kube.Reboot, server Server) bool {
	before := progress.Begun[server.ID]
	return before != "" && server.BootID != "" && server.BootID != before
}

// IsDone reports whether a server has rebooted, or needs no reboot. It may still be out of service.
func IsDone(progress kube.Reboot, server Server) bool {
	return slices.Contains(progress.Done, server.ID)
}

// isRebooting reports whether a reboot has taken the server out of service.
func isRebooting(server Server) bool { return server.Mark == health.RebootMark }
