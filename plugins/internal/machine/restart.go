package machine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
)

// Restart is how all commands restart k0s on a host. If k0s doesn't work afterwards, the host gets its previous settings
// back. The titles of the steps appear on the host's line of the progress output. Only Host and Start are required.
type Restart struct {
	Host *Machine
	// Interrupted says that an earlier run didn't finish, so k0s may not be running with the previous settings.
	Interrupted bool

	// Check returns an error if k0s must not stop now. It's also called right before every restart.
	Check func(context.Context) error
	// Prepare runs first. Its Undo functions run last, also after a success, but only if the host works again.
	Prepare []step.Step
	// Pause keeps clients or pods away from the host. Its Undo always runs, because health checks notice a broken host.
	Pause step.Step
	// HandOver gives the host's duties to other hosts.
	HandOver func(context.Context) error
	// Change writes the new settings, and its Undo restores the previous ones. Without Undo, there's no going back.
	Change step.Step
	// Offline is the part of the change that needs a stopped k0s. It has to stop k0s itself.
	Offline step.Step
	// Start restarts k0s.
	Start func(context.Context) error
	// Await waits until everything on the host works again.
	Await []step.Step

	stage    stage
	line     *report.HostLine
	problems []error // of the failed step, and then of going back
}

// stage is how far a restart has come.
type stage int

const (
	untouched stage = iota
	written         // k0s doesn't use the new settings yet
	restarted       // k0s may not work
	restored        // it works with the previous settings
	updated         // it works with the new settings
)

// steps returns the steps in the order in which they run. Their Undo functions end when run does.
func (r *Restart) steps(run context.Context) []step.Step {
	check := step.Step{Title: "checking the other hosts", Run: r.Check}
	prepare, finish := r.preparations(run)
	all := slices.Concat([]step.Step{check}, prepare, []step.Step{
		r.Pause,
		{Run: r.HandOver},
		{Run: r.reach(written), Undo: func(context.Context) error { return r.rollBack(run) }},
		{Title: "changing its settings", Run: r.Change.Run},
		check,
		{Run: r.reach(restarted)},
		r.Offline,
		{Title: "restarting k0s", Run: r.Start},
	}, r.Await, []step.Step{
		{Run: r.reach(updated)},
		{Run: r.Pause.Undo},
	}, finish)
	return slices.DeleteFunc(all, func(s step.Step) bool { return s.Run == nil })
}

// preparations returns the steps in Prepare, and the steps that revert them after a success.
func (r *Restart) preparations(run context.Context) (prepare, finish []step.Step) {
	for _, s := range r.Prepare {
		if undo := s.Undo; undo != nil {
			finish = slices.Insert(finish, 0, step.Step{Run: undo})
			s.Undo = func(ctx context.Context) error {
				if r.stage == updated || r.Unfinished() || run.Err() != nil {
					return step.ErrIrreversible
				}
				return undo(ctx)
			}
		}
		prepare = append(prepare, s)
	}
	return prepare, finish
}

func (r *Restart) reach(s stage) func(context.Context) error {
	return func(context.Context) error {
		r.stage = s
		return nil
	}
}

// rollBack restores the previous settings, and restarts k0s if it may be using others.
func (r *Restart) rollBack(ctx context.Context) error {
	inUse := r.stage == restarted || r.Interrupted
	lost := errors.Is(r.problems[0], host.ErrDisconnected) // to any host, so the new settings aren't the cause
	if r.Change.Undo == nil || r.stage == updated || inUse && lost || ctx.Err() != nil {
		return step.ErrIrreversible
	}
	r.line.Update("restoring its previous settings")
	err := r.Change.Undo(ctx)
	if lost && errors.Is(err, host.ErrDisconnected) {
		return step.ErrIrreversible
	}
	if err == nil && inUse {
		r.line.Update("restarting with its previous settings")
		err = r.startAgain(ctx)
	}
	if err != nil {
		return fmt.Errorf("going back to the previous settings failed, too: %w", err)
	}
	r.stage = restored
	return nil
}

func (r *Restart) startAgain(ctx context.Context) error {
	for _, s := range append([]step.Step{{Run: r.Check}, {Run: r.Start}}, r.Await...) {
		if s.Run == nil {
			continue
		}
		if err := s.Run(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Run runs the steps. Its error also says which settings the host has now.
func (r *Restart) Run(ctx context.Context, reporter *report.Reporter) error {
	name := r.Host.Name()
	r.line = reporter.Host(name)
	if _, err := step.Run(ctx, r.steps(ctx), restartObserver{r}); err == nil {
		return nil
	}
	err := errors.Join(r.problems...)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case r.Unfinished():
		return fmt.Errorf("%w\nThe update of %s isn't finished. Once the problem is fixed, run the same command again",
			err, name)
	case r.stage == restored:
		return fmt.Errorf("%w\n%s uses its previous settings again", err, name)
	}
	return err
}

// Tried reports whether Run has begun to change the settings.
func (r *Restart) Tried() bool { return r.stage != untouched }

// Unfinished reports whether the host may not work after Run, so that the next run has to continue.
func (r *Restart) Unfinished() bool {
	undoFailed := len(r.problems) > 1
	return undoFailed || r.stage == written || r.stage == restarted || r.stage == untouched && r.Interrupted
}

// restartObserver shows the steps on the host's line, and collects their errors.
type restartObserver struct{ *Restart }

func (o restartObserver) StepStarted(_, _ int, s step.Step) {
	if s.Title != "" {
		o.line.Update(s.Title)
	}
}

func (o restartObserver) StepFailed(_, _ int, _ step.Step, _ time.Duration, err error) {
	o.problems = append(o.problems, err)
}

func (o restartObserver) StepUndone(_ step.Step, err error) {
	if err != nil {
		o.problems = append(o.problems, err)
	}
}

func (restartObserver) StepSkipped(int, int, step.Step, string)     {}
func (restartObserver) StepDone(int, int, step.Step, time.Duration) {}
