// Package rollout changes a running host. It's the same for an update, a restart, a reboot, maintenance and
// defragmenting:
//
//	check the others ─► stop traffic ─► hand over ─► drain ─► change ─► wait ─► resume
//
// A Host has the steps that depend on the host's role, and a Change has the steps that depend on the command.
package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
)

// Host says how a controller, load balancer or worker gives up its work, and gets it back. Only Name is required. The
// titles of the steps appear on the host's line of the progress output.
type Host struct {
	Name string
	// Check returns an error if the cluster can't do without the host now. It also runs right before every restart.
	Check func(context.Context) error
	// Mark records in the cluster why the host is out of service. An empty text removes the mark. See Change.Mark.
	Mark func(ctx context.Context, text string) error
	// StopTraffic keeps new clients away from the host. Its Undo sends traffic to the host again.
	StopTraffic step.Step
	// HandOver gives etcd's leadership or the virtual address to another host.
	HandOver step.Step
	// Drain evicts the host's pods. Its Undo uncordons the Node.
	Drain step.Step
	// Await waits until everything on the host works again.
	Await []step.Step
}

// Change is what happens to a host while it has no work. All fields are optional.
type Change struct {
	// Prepare runs first. Its Undo functions run last, also after a success, but only if the host works again.
	Prepare []step.Step
	// Write is the part of the change during which k0s keeps running. Its Undo restores the previous settings. Without
	// Undo, there's no rollback.
	Write step.Step
	// Offline is the part of the change that needs a stopped k0s. It has to stop k0s itself.
	Offline step.Step
	// Apply interrupts the host: it restarts k0s, or stops it.
	Apply step.Step

	// Interrupted says that an earlier run didn't finish, so k0s may not be running with the previous settings.
	Interrupted bool
	// Mark is set for changes that outlast the command's connections. A marked host stays out of service until it works
	// again. Other hosts get their traffic back even after a failure, because health checks notice a broken host.
	Mark string
}

// Rollout is one change on one host.
type Rollout struct {
	Host   Host
	Change Change

	phase    phase
	line     *report.HostLine
	problems []error // of the failed step, and then of the rollback
}

// phase is how far a rollout has come.
type phase int

const (
	untouched  phase = iota
	written          // k0s doesn't use the new settings yet
	applied          // k0s may not work
	rolledBack       // k0s works with the previous settings
	updated          // k0s works with the new settings
)

// Run changes the host, and puts it back in service. If k0s doesn't work after the change, the host gets its previous
// settings back. The error also says which settings the host has now.
func (r *Rollout) Run(ctx context.Context, reporter *report.Reporter) error {
	err := r.Try(ctx, reporter)
	switch name := r.Host.Name; {
	case err == nil || ctx.Err() != nil || r.Change.Mark != "":
	case r.Unfinished():
		return fmt.Errorf("%w\nThe update of %s isn't finished. Once the problem is fixed, run the same command again",
			err, name)
	case r.phase == rolledBack:
		return fmt.Errorf("%w\n%s uses its previous settings again", err, name)
	}
	return err
}

// Try is like Run, but its error only says what has failed. It's for callers that know a better fix.
func (r *Rollout) Try(ctx context.Context, reporter *report.Reporter) error {
	return r.run(ctx, reporter, append(r.takeOut(ctx), r.putBack()...))
}

// TakeOut is the first half of Run, for a Change with a Mark. After a failure, it puts the host back. After an
// interruption, the host keeps its mark, so that the next run continues with this host.
func (r *Rollout) TakeOut(ctx context.Context, reporter *report.Reporter) error {
	return r.run(ctx, reporter, r.takeOut(ctx))
}

// PutBack is the second half of Run. It also works with new connections, and in another command.
func (r *Rollout) PutBack(ctx context.Context, reporter *report.Reporter) error {
	return r.run(ctx, reporter, r.putBack())
}

// takeOut returns the steps up to and including the change. Canceling the context run also cancels the rollback.
func (r *Rollout) takeOut(run context.Context) []step.Step {
	h, c := r.Host, r.Change
	check := step.Step{Title: "checking the other hosts", Run: h.Check}
	mark := step.Step{Run: r.mark(c.Mark), Undo: func(context.Context) error { return r.rollBackMark(run) }}
	if c.Mark != "" { // rollBackMark first waits until the host works
		h.StopTraffic.Undo, h.Drain.Undo = nil, nil
	}
	return slices.Concat([]step.Step{check}, r.preparations(run), []step.Step{
		mark,
		h.StopTraffic,
		h.HandOver,
		h.Drain,
		{Run: r.reach(written), Undo: func(context.Context) error { return r.rollBack(run) }},
		{Title: c.Write.Title, Run: c.Write.Run},
		check,
		{Run: r.reach(applied)},
		c.Offline,
		c.Apply,
	})
}

// putBack returns the steps after the change.
func (r *Rollout) putBack() []step.Step {
	h, uncordon, uncordoned := r.Host, r.Host.Drain.Undo, error(nil)
	if uncordon != nil && h.StopTraffic.Undo != nil { // clients need a controller, even if a webhook keeps its Node cordoned
		uncordon = func(ctx context.Context) error {
			uncordoned = h.Drain.Undo(ctx)
			return ctx.Err()
		}
	}
	steps := slices.Concat(h.Await, []step.Step{
		{Run: r.reach(updated)},
		{Run: uncordon},
		{Title: "sending traffic to it", Run: h.StopTraffic.Undo},
		{Run: r.mark("")},
	})
	for _, s := range slices.Backward(r.Change.Prepare) {
		steps = append(steps, step.Step{Run: s.Undo})
	}
	return append(steps, step.Step{Run: func(context.Context) error { return uncordoned }})
}

// preparations returns the steps in Change.Prepare. After a failure, their Undo functions only run if the host works.
func (r *Rollout) preparations(run context.Context) []step.Step {
	steps := slices.Clone(r.Change.Prepare)
	for i, s := range steps {
		steps[i].Undo = func(ctx context.Context) error {
			if s.Undo == nil || r.phase == updated || r.Unfinished() || run.Err() != nil {
				return step.ErrIrreversible
			}
			return s.Undo(ctx)
		}
	}
	return steps
}

// mark returns a function that sets the host's mark, or nil if the change needs none.
func (r *Rollout) mark(text string) func(context.Context) error {
	if r.Change.Mark == "" {
		return nil
	}
	return func(ctx context.Context) error { return r.Host.Mark(ctx, text) }
}

func (r *Rollout) reach(p phase) func(context.Context) error {
	return func(context.Context) error {
		r.phase = p
		return nil
	}
}

// rollBackMark puts a marked host back in service after a failure.
func (r *Rollout) rollBackMark(ctx context.Context) error {
	if ctx.Err() != nil {
		return step.ErrIrreversible
	}
	back := Rollout{Host: r.Host, Change: Change{Mark: r.Change.Mark}}
	return runAll(ctx, back.putBack())
}

// rollBack restores the previous settings, and restarts k0s if it may be using others.
func (r *Rollout) rollBack(ctx context.Context) error {
	inUse := r.phase == applied || r.Change.Interrupted
	lost := errors.Is(r.problems[0], host.ErrDisconnected) // a lost connection to any host isn't the settings' fault
	if r.Change.Write.Undo == nil || r.phase == updated || inUse && lost || ctx.Err() != nil {
		return step.ErrIrreversible
	}
	r.line.Update("restoring its previous settings")
	err := r.Change.Write.Undo(ctx)
	if lost && errors.Is(err, host.ErrDisconnected) {
		return step.ErrIrreversible
	}
	if err == nil && inUse {
		r.line.Update("restarting with its previous settings")
		err = runAll(ctx, append([]step.Step{{Run: r.Host.Check}, r.Change.Apply}, r.Host.Await...))
	}
	if err != nil {
		return fmt.Errorf("the rollback to the previous settings failed, too: %w", err)
	}
	r.phase = rolledBack
	return nil
}

// runAll runs steps until one fails. It doesn't show their titles, and undoes nothing.
func runAll(ctx context.Context, steps []step.Step) error {
	for _, s := range withoutEmpty(steps) {
		if err := s.Run(ctx); err != nil {
			return err
		}
	}
	return nil
}

func withoutEmpty(steps []step.Step) []step.Step {
	return slices.DeleteFunc(steps, func(s step.Step) bool { return s.Run == nil })
}

func (r *Rollout) run(ctx context.Context, reporter *report.Reporter, steps []step.Step) error {
	r.line, r.problems = reporter.Host(r.Host.Name), nil
	if _, err := step.Run(ctx, withoutEmpty(steps), observer{r}); err == nil {
		return nil
	}
	return cmp.Or(ctx.Err(), errors.Join(r.problems...))
}

// Tried reports whether the rollout has reached Change.Write.
func (r *Rollout) Tried() bool { return r.phase != untouched }

// Unfinished reports whether the host may not work after a failure of Run or TakeOut, so that the next run has to
// continue.
func (r *Rollout) Unfinished() bool {
	undoFailed := len(r.problems) > 1
	if r.Change.Mark != "" {
		return undoFailed
	}
	return undoFailed || r.phase == written || r.phase == applied || r.phase == untouched && r.Change.Interrupted
}

// observer shows the steps on the host's line, and collects their errors.
type observer struct{ *Rollout }

func (o observer) StepStarted(_, _ int, s step.Step) {
	if s.Title != "" {
		o.line.Update(s.Title)
	}
}

func (o observer) StepFailed(_, _ int, _ step.Step, _ time.Duration, err error) {
	o.problems = append(o.problems, err)
}

func (o observer) StepUndone(_ step.Step, err error) {
	if err != nil {
		o.problems = append(o.problems, err)
	}
}

func (observer) StepSkipped(int, int, step.Step, string)     {}
func (observer) StepDone(int, int, step.Step, time.Duration) {}
