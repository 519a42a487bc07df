package execute

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
)

// reboot carries out one plan.RebootHosts.
type reboot struct {
	*Executor
	goal  plan.Reboot
	ready []string // the Nodes that were ready before the present batch

	mu       sync.Mutex // the workers of a batch run in parallel
	progress kube.Reboot
}

// Rebooted returns the names of the hosts that are back from a reboot.
func (e *Executor) Rebooted() []string { return e.done.rebooted }

func (e *Executor) rebootHosts(a plan.RebootHosts) step.Step {
	return step.Step{
		Detail: func(ctx context.Context) ([]string, error) {
			var all []string
			for _, s := range a.Due {
				lines, err := e.server(s).detail(ctx)
				if err != nil {
					return nil, err
				}
				all = append(all, lines...)
			}
			return all, nil
		},
		Run: func(ctx context.Context) error {
			r := &reboot{Executor: e, goal: a.Goal, progress: a.Goal.Progress(e.cp.State), ready: readyNodes(e.cp.State)}
			for remaining, proven := a.Hosts, false; len(remaining) > 0; {
				batch := a.NextBatch(e.cp.State, remaining, proven)
				if batch[0].Mark == "" { // otherwise, the workloads may need the host back first
					if err := e.gate().Await(ctx, e.cp, plan.Names(batch.Hosts())...); err != nil {
						return err
					}
				}
				if err := r.rebootBatch(ctx, batch); err != nil {
					return err
				}
				if err := r.refresh(ctx); err != nil {
					return err
				}
				remaining, proven = remaining[len(batch):], proven || plan.IsDone(r.progress, batch[0])
			}
			return nil
		},
	}
}

// rebootBatch takes servers out of service, reboots them, and puts them back. Even after an error, it puts back the
// servers that work.
func (r *reboot) rebootBatch(ctx context.Context, batch plan.Servers) error {
	stage := plan.TakeOutStage(r.cp.State)
	if problems := slices.Concat(stage.Problems, r.runChecks(ctx, stage)); len(problems) > 0 {
		return cli.Refuse("%w", errors.Join(problems...))
	}
	var mu sync.Mutex
	var due, back []*server
	add := func(list *[]*server, s *server) {
		mu.Lock()
		defer mu.Unlock()
		*list = append(*list, s)
	}
	failed := host.Each(ctx, batch, 0, func(ctx context.Context, planned plan.Server) error {
		s := r.server(planned)
		needed, err := r.prepare(ctx, s)
		if needed {
			add(&due, s)
		}
		return err
	})
	if len(due) == 0 || ctx.Err() != nil {
		return failed
	}
	if err := r.begin(ctx, due); err != nil {
		return errors.Join(failed, err)
	}
	lost := host.Each(ctx, due, 0, func(ctx context.Context, s *server) error {
		err := r.awaitBoot(ctx, s.Server)
		if err == nil {
			add(&back, s)
		}
		return err
	})
	if len(back) == 0 {
		return errors.Join(failed, lost)
	}
	if err := r.reconnectAfterBoot(ctx); err != nil {
		return errors.Join(failed, lost, err)
	}
	all := r.goal.Servers(r.cp.State)
	return errors.Join(failed, lost, host.Each(ctx, back, 0, func(ctx context.Context, before *server) error {
		s := all.Of(before.Host)
		if s.BootID == "" && s.Problem != nil { // it has responded once, but no longer does
			return r.skipWorker(s, s.Problem)
		}
		return r.finish(ctx, s)
	}))
}

// errNeedsNoReboot makes the rollout put a host back in service.
var errNeedsNoReboot = errors.New("the host needs no reboot")

// prepare takes a server out of service, runs the user's command, and reports whether the server has to reboot now.
// Otherwise, it puts the server back.
func (r *reboot) prepare(ctx context.Context, s *server) (needed bool, err error) {
	switch progress := r.saved(); {
	case s.Problem != nil: // it has failed since the run began
		return false, r.skipWorker(s.Server, s.Problem)
	case plan.HasRebooted(progress, s.Server) || plan.IsDone(progress, s.Server):
		return false, r.finish(ctx, s.Server)
	}
	leave := s.leave(health.RebootMark, func(ctx context.Context) error { return r.runCommand(ctx, s) }, doNothing)
	switch err := leave.TakeOut(ctx, r.cp.Report); {
	case err == nil || ctx.Err() != nil || leave.Unfinished():
		return err == nil, err
	case errors.Is(err, errNeedsNoReboot):
		r.cp.Report.Host(s.Name).Done("needs no reboot")
		return false, nil
	case !leave.Tried():
		return false, r.skipWorker(s.Server, err)
	default:
		return false, err
	}
}

// skipWorker continues without a worker that can't be taken out of service. For other hosts, it returns the error.
func (r *reboot) skipWorker(s plan.Server, err error) error {
	if s.Role != plan.WorkerRole {
		return err
	}
	err = machine.At(r.entryOf(s), err)
	r.cp.Report.Warn(fmt.Sprintf("%v: continuing without this worker", err))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.done.incomplete = append(r.done.incomplete, plan.LeftOut(err))
	return nil
}

// runCommand runs the user's command. If the host needs no reboot afterwards, it returns errNeedsNoReboot.
func (r *reboot) runCommand(ctx context.Context, s *server) error {
	if r.saved().Begun[s.ID] != "" { // an earlier run has run the command
		return nil
	}
	if r.Rollout.Command != "" {
		r.cp.Report.Host(s.Name).Update("running the command")
		if err := machine.RunToEnd(ctx, s.conn, r.Rollout.Command); err != nil {
			return fmt.Errorf("the command of --run failed on %s: %w", s.Name, err)
		}
	}
	if !r.goal.IfNeeded {
		return nil
	}
	facts, err := s.conn.Facts(ctx)
	if err != nil {
		return err
	}
	if needed, err := machine.NeedsReboot(ctx, s.conn, facts); needed || err != nil {
		return machine.At(r.entryOf(s.Server), err)
	}
	if err := r.markDone(ctx, s.Server); err != nil {
		return err
	}
	return errNeedsNoReboot
}

// begin tells the servers to reboot. It saves their boot IDs first, so that no later run reboots them again.
func (r *reboot) begin(ctx context.Context, servers []*server) error {
	err := r.save(ctx, func(p *kube.Reboot) {
		for _, s := range servers {
			p.Begun[s.ID] = s.BootID
		}
	})
	if err != nil {
		return err
	}
	return host.Each(ctx, servers, 0, func(ctx context.Context, s *server) error {
		return machine.At(r.entryOf(s.Server), machine.Reboot(ctx, s.conn))
	})
}

// entryOf returns how the cluster file says to connect to a server.
func (e *Executor) entryOf(s plan.Server) config.Connection {
	if s.Role == plan.BalancerRole {
		return e.lb.Find(s.ID).Entry.Conn
	}
	return e.machines([]plan.Host{s.Host})[0].Entry.Conn
}

// bootInterval is the time between two attempts to connect to a host that reboots.
const bootInterval = 2 * time.Second

var errBootTimeout = errors.New("timed out, see --boot-timeout")

// awaitBoot waits until a server has another boot ID.
func (r *reboot) awaitBoot(ctx context.Context, s plan.Server) error {
	r.cp.Report.Host(s.Name).Update("rebooting")
	timeout := r.goal.BootTimeout
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errBootTimeout)
	defer cancel()
	err := kube.Wait(ctx, bootInterval, func(ctx context.Context) error { return r.checkRebooted(ctx, s) })
	switch {
	case err == nil || !errors.Is(context.Cause(ctx), errBootTimeout):
	case errors.Is(err, observe.ErrNotRebooted):
		return fmt.Errorf("%s hasn't shut down within %s: see %s there, and run the same command again", s.Name, timeout,
			machine.RunLog)
	default:
		return fmt.Errorf("%s isn't back after %s: %w\nLook at its console. Once it's back, run the same command again",
			s.Name, timeout, err)
	}
	return err
}

func (r *reboot) checkRebooted(ctx context.Context, s plan.Server) error {
	return r.observer.CheckRebooted(ctx, r.entryOf(s), r.saved().Begun[s.ID])
}

// reconnectAfterBoot replaces all connections. The command holds no lock meanwhile. So if the other controllers have a
// quorum, it doesn't wait until k0s is ready on the host that has just booted.
func (r *reboot) reconnectAfterBoot(ctx context.Context) error {
	hasQuorum := r.cp.Voters() > 2
	r.options.NotAwaited = func(health.Controller) bool { return hasQuorum }
	if err := r.reconnect(ctx); err != nil {
		return err
	}
	if saved := r.cp.State.Objects.Maintenance.Reboot; !saved.Updated.Equal(r.progress.Updated) {
		return cli.Refuse("%w", &kube.OutdatedError{})
	}
	return r.useState(ctx)
}

// useState completes the latest state, and chooses the hosts. Problems in that state only matter for the next batch.
func (r *reboot) useState(ctx context.Context) error {
	r.locks.hide(r.cp.State)
	r.observer.AddServers(ctx)
	return r.use(plan.TakeOutStage(r.cp.State))
}

// nodeDelay is how long Nodes may take to become ready after the API was down.
const nodeDelay = 90 * time.Second

// refresh observes the control plane again after a batch. For a while, it waits for Nodes that were ready before.
func (r *reboot) refresh(ctx context.Context) error {
	deadline := time.Now().Add(min(nodeDelay, r.cp.Timeout/2))
	err := r.cp.AwaitEvery(ctx, time.Second, "the API responds", func(context.Context) error {
		r.observer.Refresh(ctx)
		r.useAll()
		if err := cmp.Or(r.checkObserved(), r.cp.State.Objects.CheckUpgrade()); err != nil {
			return err
		}
		for _, n := range r.cp.State.Objects.Nodes {
			if !n.Ready && slices.Contains(r.ready, n.Name) && time.Now().Before(deadline) {
				return fmt.Errorf("the Node %s isn't ready", n.Name)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	r.ready = readyNodes(r.cp.State)
	return r.useState(ctx)
}

func readyNodes(s *health.Snapshot) []string {
	var names []string
	for _, n := range s.Objects.Nodes {
		if n.Ready {
			names = append(names, n.Name)
		}
	}
	return names
}

// finish puts a server back in service.
func (r *reboot) finish(ctx context.Context, s plan.Server) error {
	outcome := "back in service"
	if plan.HasRebooted(r.saved(), s) {
		outcome = "rebooted"
	}
	if err := r.markDone(ctx, s); err != nil {
		return err
	}
	if err := r.putBack(ctx, s); err != nil {
		return err
	}
	r.cp.Report.Host(s.Name).Done(outcome)
	return nil
}

// markDone keeps later runs from rebooting a server.
func (r *reboot) markDone(ctx context.Context, s plan.Server) error {
	return r.save(ctx, func(p *kube.Reboot) {
		if plan.HasRebooted(*p, s) {
			r.done.rebooted = append(r.done.rebooted, s.Name)
		}
		if delete(p.Begun, s.ID); !plan.IsDone(*p, s) {
			p.Done = append(p.Done, s.ID)
		}
	})
}

// save changes the progress, and stores it in the cluster.
func (r *reboot) save(ctx context.Context, change func(*kube.Reboot)) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.progress)
	r.progress.Updated = time.Now()
	k, err := r.cp.API(ctx)
	if err != nil {
		return err
	}
	return k.SaveReboot(ctx, r.progress)
}

// saved returns a copy of the progress.
func (r *reboot) saved() kube.Reboot {
	r.mu.Lock()
	defer r.mu.Unlock()
	return kube.Reboot{Begun: maps.Clone(r.progress.Begun), Done: slices.Clone(r.progress.Done)}
}

// finishReboot waits for the last host's workloads, and deletes the progress, unless the run has continued without workers.
// If it can't delete the progress, that's only a warning.
func (e *Executor) finishReboot() step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		if err := e.gate().AwaitWorkloads(ctx, e.cp); err != nil {
			return err
		}
		k, err := e.cp.API(ctx)
		if err == nil {
			err = k.ClearReboot(ctx)
		}
		if err != nil {
			e.cp.Report.Warn(fmt.Sprintf("the next run of this command will only finish this one: %v", err))
		}
		return nil
	}}.SkipIf(func() string {
		if len(e.done.incomplete) > 0 {
			return "some workers are left"
		}
		return ""
	})
}

// shutdownDelay is how long a host may still accept connections after it was told to reboot.
const shutdownDelay = 15 * time.Second

// AwaitInterruptedReboot waits for the hosts that an interrupted run has told to reboot. Call it before Run.
func (e *Executor) AwaitInterruptedReboot(ctx context.Context, goal plan.Reboot) error {
	e.observer.AddServers(ctx)
	s := e.cp.State
	booting := goal.Booting(s)
	if len(booting) == 0 || e.options.DryRun != "none" {
		return nil
	}
	e.cp.Report.Info("waiting until the reboot has finished on " + health.List(plan.Names(booting.Hosts())))
	r := &reboot{Executor: e, goal: goal, progress: goal.Progress(s)}
	if err := host.Each(ctx, booting, 0, r.awaitBootIfBegun); err != nil {
		return err
	}
	return e.reconnect(ctx)
}

// awaitBootIfBegun is like awaitBoot, but doesn't wait for a host that keeps running. The run may have been interrupted
// after it had saved the boot ID, but before it sent the command.
func (r *reboot) awaitBootIfBegun(ctx context.Context, s plan.Server) error {
	waiting, cancel := context.WithTimeout(ctx, shutdownDelay)
	defer cancel()
	stillRunning := kube.Wait(waiting, time.Second, func(context.Context) error {
		if err := r.checkRebooted(ctx, s); errors.Is(err, observe.ErrNotRebooted) {
			return err
		}
		return nil
	})
	if stillRunning != nil {
		return ctx.Err()
	}
	return r.awaitBoot(ctx, s)
}
