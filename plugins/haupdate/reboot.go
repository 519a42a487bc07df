package haupdate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// reboot is one run of --reboot.
type reboot struct {
	rebootFlags
	op       *operation.Operation
	drain    operation.DrainFlags
	selected []string // keys of the hosts that this run works on
	rebooted []string // names, for the summary
	ready    []string // the Nodes that were ready before the current batch

	mu       sync.Mutex // the workers of a batch run in parallel
	progress kube.Reboot
	skipped  []error // why the run has continued without hosts
}

func oneAtATime(int) int { return 1 }

// step reboots the hosts of one role. size returns how many of them may be down at the same time.
func (r *reboot) step(id, title string, list role, size func(hosts int) int) step.Step {
	remaining := func(ctx context.Context) []*server { return r.remaining(list(ctx, r.op, r.drain)) }
	return step.Step{
		ID:    id,
		Title: title,
		Skip: func(ctx context.Context) (string, error) {
			if len(remaining(ctx)) == 0 {
				return "none to reboot", nil
			}
			return "", nil
		},
		Detail: func(ctx context.Context) ([]string, error) { return r.detail(ctx, remaining(ctx)) },
		Run: func(ctx context.Context) error {
			for limit := 1; ; { // a wrong command should only reach one host
				all := list(ctx, r.op, r.drain)
				batch := nextBatch(r.remaining(all), limit, size(len(all)))
				if len(batch) == 0 {
					return nil
				}
				if err := r.rebootBatch(ctx, list, batch); err != nil {
					return err
				}
				if err := r.refresh(ctx); err != nil {
					return err
				}
				if slices.Contains(r.progress.Done, batch[0].key()) {
					limit = size(len(all))
				}
			}
		},
	}
}

// remaining returns the hosts that aren't done yet, in the order of their reboots: first those that an earlier run has
// taken out of service, and last the one whose duties have to move.
func (r *reboot) remaining(all []*server) []*server {
	order := func(s *server) int {
		switch {
		case s.mark == health.RebootMark:
			return 0
		case !s.busy:
			return 1
		}
		return 2
	}
	list := machine.Filter(all, func(s *server) bool {
		done := slices.Contains(r.progress.Done, s.key()) && s.mark != health.RebootMark
		return slices.Contains(r.selected, s.key()) && !done
	})
	slices.SortStableFunc(list, func(a, b *server) int { return order(a) - order(b) })
	return list
}

// nextBatch returns the first hosts, up to a limit. If some are already out of service, it returns those instead, but
// never more than may be down together.
func nextBatch(remaining []*server, limit, mayBeDown int) []*server {
	if out := machine.Filter(remaining, func(s *server) bool { return s.mark == health.RebootMark }); len(out) > 0 {
		return out[:min(mayBeDown, len(out))]
	}
	return remaining[:min(limit, len(remaining))]
}

// rebootBatch takes hosts out of service, reboots them, and puts them back. Even after an error, it puts back those
// that work.
func (r *reboot) rebootBatch(ctx context.Context, list role, batch []*server) error {
	if problems := checkCluster(ctx, r.op); len(problems) > 0 {
		return cli.Refuse("%w", errors.Join(problems...))
	}
	var mu sync.Mutex
	var due []*server
	failed := host.Each(ctx, batch, 0, func(ctx context.Context, s *server) error {
		needed, err := r.prepare(ctx, s)
		if needed {
			mu.Lock()
			defer mu.Unlock()
			due = append(due, s)
		}
		return err
	})
	if len(due) == 0 || ctx.Err() != nil {
		return failed
	}
	if err := r.begin(ctx, due); err != nil {
		return errors.Join(failed, err)
	}
	lost := host.Each(ctx, due, 0, r.awaitBoot)
	if lost != nil && len(due) == 1 {
		return errors.Join(failed, lost)
	}
	if err := r.reconnect(ctx); err != nil {
		return errors.Join(failed, lost, err)
	}
	back := machine.Filter(list(ctx, r.op, r.drain), func(s *server) bool { return s.isAmong(due) && r.hasRebooted(s) })
	return errors.Join(failed, lost, host.Each(ctx, back, 0, r.finish))
}

// prepare takes a host out of service, runs the user's command, and reports whether the host has to reboot now.
// Otherwise, it puts the host back.
func (r *reboot) prepare(ctx context.Context, s *server) (needed bool, err error) {
	cp := r.op.ControlPlane
	switch {
	case s.problem != nil: // it has failed since the run began
		return false, r.skipWorker(s, s.problem)
	case r.hasRebooted(s) || r.isDone(s):
		return false, r.finish(ctx, s)
	}
	if err := s.run(ctx, cp, []step.Step{{Run: s.canStart}, {Run: s.check}}); err != nil {
		return false, err
	}
	giveUp := func(cause error) error {
		if ctx.Err() != nil { // the next run continues with this host
			return cause
		}
		return errors.Join(cause, s.putBack(ctx, cp))
	}
	if err := s.takeOut(ctx, cp, health.RebootMark); err != nil {
		return false, giveUp(r.skipWorker(s, err))
	}
	needed, err = r.runCommand(ctx, s)
	switch {
	case err != nil:
		return false, giveUp(err)
	case !needed:
		return false, r.finish(ctx, s)
	}
	if err := s.run(ctx, cp, []step.Step{{Run: s.canStart}, {Run: s.check}, {Run: s.release}}); err != nil {
		return false, giveUp(err)
	}
	return true, nil
}

// skipWorker continues without a worker that can't be taken out of service. For other hosts, it returns the error.
func (r *reboot) skipWorker(s *server, err error) error {
	if !s.optional {
		return err
	}
	r.op.Settings.Report.Warn(fmt.Sprintf("%v: continuing without this worker", s.At(err)))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.skipped = append(r.skipped, s.At(err))
	r.selected = slices.DeleteFunc(r.selected, func(key string) bool { return key == s.key() })
	return nil
}

// runCommand runs the user's command, and reports whether the host has to reboot.
func (r *reboot) runCommand(ctx context.Context, s *server) (bool, error) {
	if r.bootBefore(s) != "" { // an earlier run has done that
		return true, nil
	}
	if r.Command != "" {
		r.op.Settings.Report.Host(s.name).Update("running the command")
		if err := machine.RunToEnd(ctx, s.conn, r.Command); err != nil {
			return false, fmt.Errorf("the command of --run failed on %s: %w", s.name, err)
		}
	}
	if r.Reboot != ifNeeded {
		return true, nil
	}
	facts, err := s.conn.Facts(ctx)
	if err != nil {
		return false, err
	}
	needed, err := machine.NeedsReboot(ctx, s.conn, facts)
	return needed, s.At(err)
}

// begin tells the hosts to reboot. It saves their boot IDs first, so that no later run reboots them again.
func (r *reboot) begin(ctx context.Context, hosts []*server) error {
	err := r.save(ctx, func(p *kube.Reboot) {
		for _, s := range hosts {
			p.Begun[s.key()] = s.facts.BootID
		}
	})
	if err != nil {
		return err
	}
	return machine.Each(ctx, hosts, 0, func(ctx context.Context, s *server) error { return machine.Reboot(ctx, s.conn) })
}

// bootInterval is the time between two attempts to connect to a host that reboots.
const bootInterval = 2 * time.Second

// awaitBoot waits until a host has another boot ID.
func (r *reboot) awaitBoot(ctx context.Context, s *server) error {
	r.op.Settings.Report.Host(s.name).Update("rebooting")
	ctx, cancel := context.WithTimeoutCause(ctx, r.BootTimeout, errBootTimeout)
	defer cancel()
	err := kube.Wait(ctx, bootInterval, func(ctx context.Context) error {
		return r.op.CheckRebooted(ctx, s.entry, r.bootBefore(s))
	})
	switch {
	case err == nil || !errors.Is(context.Cause(ctx), errBootTimeout):
	case errors.Is(err, operation.ErrNotRebooted):
		return fmt.Errorf("%s hasn't shut down within %s: see %s there, and run the same command again", s.name,
			r.BootTimeout, machine.RunLog)
	default:
		return fmt.Errorf("%s isn't back after %s: %w\nLook at its console. Once it's back, run the same command again",
			s.name, r.BootTimeout, err)
	}
	return err
}

var errBootTimeout = errors.New("timed out, see --boot-timeout")

// reconnect doesn't wait until k0s is ready on a host that has just booted, because it holds no lock meanwhile.
func (r *reboot) reconnect(ctx context.Context) error {
	hasQuorum := r.op.ControlPlane.Voters() > 2
	r.op.Options.NotAwaited = func(health.Controller) bool { return hasQuorum }
	if err := r.op.Reconnect(ctx); err != nil {
		return err
	}
	if saved := r.op.Snapshot.Objects.Maintenance.Reboot; !saved.Updated.Equal(r.progress.Updated) {
		return cli.Refuse("%w", &kube.OutdatedError{})
	}
	checkCluster(ctx, r.op) // its problems only matter for the next host
	return nil
}

// nodeDelay is how long Nodes may take to become ready after the API was down.
const nodeDelay = 90 * time.Second

// refresh observes the control plane again after a batch. For a while, it waits for Nodes that were ready before.
func (r *reboot) refresh(ctx context.Context) error {
	timeout := time.Now().Add(min(nodeDelay, r.op.Settings.Timeout/2))
	return r.op.Settings.AwaitEvery(ctx, time.Second, "the API responds", func(context.Context) error {
		r.op.Refresh(ctx)
		objects := r.op.Snapshot.Objects
		if err := objects.CheckUpgrade(); err != nil {
			return err
		}
		for _, n := range objects.Nodes {
			if !n.Ready && slices.Contains(r.ready, n.Name) && time.Now().Before(timeout) {
				return fmt.Errorf("the Node %s isn't ready", n.Name)
			}
		}
		r.ready = readyNodes(objects.Nodes)
		return nil
	})
}

func readyNodes(nodes []kube.Node) []string {
	var names []string
	for _, n := range nodes {
		if n.Ready {
			names = append(names, n.Name)
		}
	}
	return names
}

// finish puts a host back in service.
func (r *reboot) finish(ctx context.Context, s *server) error {
	rebooted := r.hasRebooted(s)
	outcome := "needs no reboot"
	if rebooted {
		outcome = "rebooted"
	}
	err := r.save(ctx, func(p *kube.Reboot) {
		if rebooted {
			r.rebooted = append(r.rebooted, s.name)
		}
		delete(p.Begun, s.key())
		if !slices.Contains(p.Done, s.key()) {
			p.Done = append(p.Done, s.key())
		}
	})
	if err == nil {
		err = s.putBack(ctx, r.op.ControlPlane)
	}
	if err == nil {
		r.op.Settings.Report.Host(s.name).Done(outcome)
	}
	return err
}

// save changes the progress, and stores it in the cluster.
func (r *reboot) save(ctx context.Context, change func(*kube.Reboot)) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.progress)
	r.progress.Updated = time.Now()
	k, err := r.op.ControlPlane.API(ctx)
	if err != nil {
		return err
	}
	return k.SaveReboot(ctx, r.progress)
}

// bootBefore returns the boot ID that a host had when it was told to reboot, or "".
func (r *reboot) bootBefore(s *server) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.progress.Begun[s.key()]
}

func (r *reboot) hasRebooted(s *server) bool {
	before := r.bootBefore(s)
	return before != "" && s.facts != nil && s.facts.BootID != before
}

func (r *reboot) isDone(s *server) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Contains(r.progress.Done, s.key())
}

// detail lists what happens on each host, for a dry run.
func (r *reboot) detail(ctx context.Context, hosts []*server) ([]string, error) {
	var lines []string
	for _, s := range hosts {
		planned, err := step.Plan(ctx, s.leave)
		if err != nil {
			return nil, err
		}
		lines = append(lines, s.name+": "+r.action())
		for _, p := range planned {
			for _, line := range p.Detail {
				lines = append(lines, s.name+": "+line)
			}
		}
	}
	return lines, nil
}
