// Package step runs a command's list of steps. The list reads like a runbook.
package step

import (
	"context"
	"errors"
	"fmt"
	"os/signal"
	"sync"
	"syscall"
	"time"
)

// Step is one entry of the runbook. Each step checks the current state before it acts. So if a run is interrupted,
// running the list again finishes the work.
type Step struct {
	// ID names the step for programs, as in the JSON progress. It's unique in its list and stays the same when the
	// title changes.
	ID string
	// Title is a short instruction, such as "Install HAProxy".
	Title string
	// Skip returns the reason why there's nothing to do, or "" if Run is needed. It changes nothing. Without Skip, the
	// step always runs.
	Skip func(ctx context.Context) (reason string, err error)
	// Detail lists what Run would do, one action per line, for a dry run. It changes nothing, and may be nil.
	Detail func(ctx context.Context) ([]string, error)
	// Run does the work.
	Run func(ctx context.Context) error
	// ReadOnly marks a step that changes nothing, such as a verification.
	ReadOnly bool
	// Undo reverts Run if this step or a later one fails. It may be nil.
	Undo func(ctx context.Context) error
}

// ErrIrreversible is what Undo returns if it's too late to roll back. The step then isn't reported as undone, or as a
// failure.
var ErrIrreversible = errors.New("the step can no longer be undone")

// SkipIf returns the step with another reason to skip it, which is checked first. If the reason is empty, it doesn't
// apply.
func (s Step) SkipIf(reason func() string) Step {
	skip := s.Skip
	s.Skip = func(ctx context.Context) (string, error) {
		if text := reason(); text != "" || skip == nil {
			return text, nil
		}
		return skip(ctx)
	}
	return s
}

// Observer receives the progress of a run. The first step has index 0.
type Observer interface {
	StepStarted(index, total int, s Step)
	StepSkipped(index, total int, s Step, reason string)
	StepDone(index, total int, s Step, elapsed time.Duration)
	StepFailed(index, total int, s Step, elapsed time.Duration, err error)
	StepUndone(s Step, err error)
}

// Numbered is an Observer for a list of steps that's a part of a longer one.
type Numbered struct {
	Observer
	Before, After int // numbers of steps in the other parts
}

// StepStarted implements Observer.
func (n Numbered) StepStarted(index, total int, s Step) {
	n.Observer.StepStarted(n.Before+index, n.Before+total+n.After, s)
}

// StepSkipped implements Observer.
func (n Numbered) StepSkipped(index, total int, s Step, reason string) {
	n.Observer.StepSkipped(n.Before+index, n.Before+total+n.After, s, reason)
}

// StepDone implements Observer.
func (n Numbered) StepDone(index, total int, s Step, elapsed time.Duration) {
	n.Observer.StepDone(n.Before+index, n.Before+total+n.After, s, elapsed)
}

// StepFailed implements Observer.
func (n Numbered) StepFailed(index, total int, s Step, elapsed time.Duration, err error) {
	n.Observer.StepFailed(n.Before+index, n.Before+total+n.After, s, elapsed, err)
}

// Result summarizes a run.
type Result struct {
	Changed int           // steps that ran, except read-only ones
	Steps   int           // that ran or were skipped
	Elapsed time.Duration // since the command started; set by the caller of Run
}

// String returns a summary such as "Done in 46.5s".
func (r Result) String() string {
	if r.Changed == 0 {
		return "Nothing changed"
	}
	return fmt.Sprintf("Done in %.1fs", r.Elapsed.Seconds())
}

// Run runs the steps in order. If one fails, Run undoes that step and all earlier ones in reverse order, and returns an
// error that names the failed step. Undo also runs if ctx was canceled.
func Run(ctx context.Context, steps []Step, observer Observer) (Result, error) {
	signal.Ignore(syscall.SIGPIPE) // otherwise, a closed output would kill the process in the middle of a step
	result := Result{Steps: len(steps)}
	var undo []Step
	for i, s := range steps {
		start := time.Now()
		err := ctx.Err()
		reason := ""
		if err == nil && s.Skip != nil {
			reason, err = s.Skip(ctx)
		}
		if err == nil && reason != "" {
			observer.StepSkipped(i, len(steps), s, reason)
			continue
		}
		if err == nil {
			observer.StepStarted(i, len(steps), s)
			undo = append(undo, s)
			err = s.Run(ctx)
		}
		if err != nil {
			observer.StepFailed(i, len(steps), s, time.Since(start), err)
			return result, errors.Join(fmt.Errorf("%s: %w", s.Title, err), undoAll(context.WithoutCancel(ctx), undo, observer))
		}
		elapsed := time.Since(start)
		observer.StepDone(i, len(steps), s, elapsed)
		if !s.ReadOnly {
			result.Changed++
		}
	}
	return result, nil
}

func undoAll(ctx context.Context, steps []Step, observer Observer) error {
	var errs []error
	for i := len(steps) - 1; i >= 0; i-- {
		s := steps[i]
		if s.Undo == nil {
			continue
		}
		err := s.Undo(ctx)
		if errors.Is(err, ErrIrreversible) {
			continue
		}
		observer.StepUndone(s, err)
		if err != nil {
			errs = append(errs, fmt.Errorf("undoing %q: %w", s.Title, err))
		}
	}
	return errors.Join(errs...)
}

// Planned is what a dry run reports about one step.
type Planned struct {
	Title  string
	Reason string   // why the step would be skipped, or "" if it would run
	Detail []string // what the step would do
}

// Plan returns what each step would do, without running any. If a step's Skip depends on the work of an earlier step in
// the same list, its Detail has to say so.
func Plan(ctx context.Context, steps []Step) ([]Planned, error) {
	planned := make([]Planned, 0, len(steps))
	for _, s := range steps {
		p := Planned{Title: s.Title}
		var err error
		if s.Skip != nil {
			p.Reason, err = s.Skip(ctx)
		}
		if err == nil && p.Reason == "" && s.Detail != nil {
			p.Detail, err = s.Detail(ctx)
		}
		if err != nil {
			return nil, fmt.Errorf("planning %q: %w", s.Title, err)
		}
		planned = append(planned, p)
	}
	return planned, nil
}

// SkipIfNone returns a Skip function for a step that works on a list of things. The reason applies if the list is
// empty.
func SkipIfNone[T any](list func() []T, reason string) func(context.Context) (string, error) {
	return func(context.Context) (string, error) {
		if len(list()) == 0 {
			return reason, nil
		}
		return "", nil
	}
}

// Together returns a step that runs two independent steps at the same time. Both need Skip and Detail, and
// can't have Undo. If one fails, the other one still finishes.
func Together(first, second Step) Step {
	var due []Step // set by Skip
	return Step{
		Skip: func(ctx context.Context) (string, error) {
			var reasons []string
			due = nil
			for _, s := range []Step{first, second} {
				reason, err := s.Skip(ctx)
				if err != nil {
					return "", err
				}
				if reasons = append(reasons, reason); reason == "" {
					due = append(due, s)
				}
			}
			if len(due) > 0 {
				return "", nil
			}
			return reasons[0], nil
		},
		Detail: func(ctx context.Context) ([]string, error) {
			var all []string
			for _, s := range due {
				lines, err := s.Detail(ctx)
				if err != nil {
					return nil, err
				}
				all = append(all, lines...)
			}
			return all, nil
		},
		Run: func(ctx context.Context) error {
			errs := make([]error, len(due))
			var running sync.WaitGroup
			for i, s := range due {
				running.Go(func() { errs[i] = s.Run(ctx) })
			}
			running.Wait()
			return errors.Join(errs...)
		},
	}
}
