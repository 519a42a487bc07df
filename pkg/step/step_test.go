package step

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// diary records the calls of an Observer.
type diary struct{ lines []string }

func (d *diary) note(format string, args ...any) {
	d.lines = append(d.lines, fmt.Sprintf(format, args...))
}
func (d *diary) StepStarted(i, n int, s Step) { d.note("start %d/%d %s", i, n, s.Title) }
func (d *diary) StepSkipped(i, n int, s Step, reason string) {
	d.note("skip %d/%d %s: %s", i, n, s.Title, reason)
}
func (d *diary) StepDone(i, n int, s Step, _ time.Duration) { d.note("done %d/%d %s", i, n, s.Title) }
func (d *diary) StepFailed(i, n int, s Step, _ time.Duration, err error) {
	d.note("fail %d/%d %s: %v", i, n, s.Title, err)
}
func (d *diary) StepUndone(s Step, err error) { d.note("undo %s: %v", s.Title, err) }

func skip(reason string) func(context.Context) (string, error) {
	return func(context.Context) (string, error) { return reason, nil }
}

func do(d *diary, text string, err error) func(context.Context) error {
	return func(context.Context) error { d.note("%s", text); return err }
}

func TestRunSkipsFinishedSteps(t *testing.T) {
	d := &diary{}
	result, err := Run(t.Context(), []Step{
		{Title: "a", Run: do(d, "run a", nil)},
		{Title: "b", Skip: skip("already there"), Run: do(d, "run b", nil)},
		{Title: "c", Skip: skip(""), Run: do(d, "run c", nil)},
		{Title: "d", ReadOnly: true, Run: do(d, "run d", nil)},
	}, d)
	if err != nil {
		t.Fatal(err)
	}
	if result.Changed != 2 || result.Steps != 4 {
		t.Errorf("got %+v", result)
	}
	want := []string{"start 0/4 a", "run a", "done 0/4 a", "skip 1/4 b: already there", "start 2/4 c", "run c", "done 2/4 c",
		"start 3/4 d", "run d", "done 3/4 d"}
	if !slices.Equal(d.lines, want) {
		t.Errorf("got %q, want %q", d.lines, want)
	}
}

func TestResult(t *testing.T) {
	for want, result := range map[string]Result{
		"Nothing changed": {Steps: 7},
		"Done in 1.0s":    {Changed: 1, Elapsed: time.Second},
		"Done in 112.1s":  {Changed: 2, Steps: 7, Elapsed: 112149 * time.Millisecond},
	} {
		if got := result.String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestFailureUndoesStepsInReverseOrder(t *testing.T) {
	d := &diary{}
	broken := errors.New("broken")
	_, err := Run(t.Context(), []Step{
		{Title: "a", Run: do(d, "run a", nil), Undo: do(d, "undo a", nil)},
		{Title: "b", Run: do(d, "run b", nil)},
		{Title: "c", Run: do(d, "run c", broken), Undo: do(d, "undo c", errors.New("stuck"))},
		{Title: "d", Run: do(d, "run d", nil)},
	}, d)
	if !errors.Is(err, broken) {
		t.Errorf("got %v, which doesn't wrap the step's error", err)
	}
	if want := "c: broken\nundoing \"c\": stuck"; err.Error() != want {
		t.Errorf("got %q, want %q", err, want)
	}
	want := []string{"start 0/4 a", "run a", "done 0/4 a", "start 1/4 b", "run b", "done 1/4 b", "start 2/4 c", "run c",
		"fail 2/4 c: broken", "undo c", "undo c: stuck", "undo a", "undo a: <nil>"}
	if !slices.Equal(d.lines, want) {
		t.Errorf("got %q, want %q", d.lines, want)
	}
}

func TestIrreversibleStepIsNotReportedAsUndone(t *testing.T) {
	d := &diary{}
	_, err := Run(t.Context(), []Step{{Title: "a", Run: do(d, "run a", errors.New("broken")), Undo: do(d, "too late", ErrIrreversible)}}, d)
	if errors.Is(err, ErrIrreversible) || d.lines[len(d.lines)-1] != "too late" {
		t.Errorf("got %v after %q", err, d.lines)
	}
}

func TestUndoRunsAfterInterrupt(t *testing.T) {
	d := &diary{}
	ctx, cancel := context.WithCancel(t.Context())
	_, err := Run(ctx, []Step{
		{Title: "a", Run: func(context.Context) error { cancel(); return nil }, Undo: func(ctx context.Context) error {
			return ctx.Err()
		}},
		{Title: "b", Run: do(d, "run b", nil)},
	}, d)
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want that it was cancelled", err)
	}
	if want := "undo a: <nil>"; !slices.Contains(d.lines, want) {
		t.Errorf("got %q, want %q in it", d.lines, want)
	}
	if slices.Contains(d.lines, "run b") {
		t.Errorf("a step ran after the interrupt: %q", d.lines)
	}
}

func TestPlanRunsNothing(t *testing.T) {
	d := &diary{}
	planned, err := Plan(t.Context(), []Step{
		{Title: "a", Skip: skip("done"), Run: do(d, "run a", nil)},
		{Title: "b", Detail: func(context.Context) ([]string, error) { return []string{"x", "y"}, nil }, Run: do(d, "run b", nil)},
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(d.lines) > 0 {
		t.Errorf("planning ran %q", d.lines)
	}
	if planned[0].Reason != "done" || planned[1].Reason != "" || !slices.Equal(planned[1].Detail, []string{"x", "y"}) {
		t.Errorf("got %+v", planned)
	}
}

// TestClosedOutputDoesntStopRun runs itself as another process, whose standard error is closed.
func TestClosedOutputDoesntStopRun(t *testing.T) {
	if os.Getenv("KUBECTL_HA_TEST_OUTPUT") != "" {
		write := Step{Title: "write", Run: func(context.Context) error {
			if _, err := os.Stderr.WriteString("progress"); !errors.Is(err, syscall.EPIPE) {
				return fmt.Errorf("the output isn't closed: %w", err)
			}
			return nil
		}}
		if _, err := Run(t.Context(), []Step{write}, new(diary)); err != nil {
			t.Error(err)
		}
		return
	}
	reader, writer, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	reader.Close()
	defer writer.Close()
	command := exec.CommandContext(t.Context(), os.Args[0], "-test.run", t.Name())
	command.Env, command.Stderr = append(os.Environ(), "KUBECTL_HA_TEST_OUTPUT=closed"), writer
	if out, err := command.Output(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestTogether(t *testing.T) {
	meet, failure := make(chan struct{}), errors.New("no space left")
	part := func(reason string, run func() error) Step {
		return Step{
			Skip: func(context.Context) (string, error) { return reason, nil },
			Run:  func(context.Context) error { return run() },
		}
	}
	done := part("already installed", func() error { return errors.New("a skipped step ran") })
	for name, c := range map[string]struct {
		first, second Step
		reason        string
		err           error
	}{
		"both run at the same time": {part("", func() error { meet <- struct{}{}; return failure }), part("", func() error { <-meet; return nil }), "", failure},
		"one is done":               {done, part("", func() error { return nil }), "", nil},
		"both are done":             {done, done, "already installed", nil},
	} {
		s := Together(c.first, c.second)
		reason, _ := s.Skip(t.Context())
		if err := s.Run(t.Context()); reason != c.reason || !errors.Is(err, c.err) {
			t.Errorf("%s: got %q, %v", name, reason, err)
		}
	}
}

func TestNumbered(t *testing.T) {
	d := &diary{}
	_, err := Run(t.Context(), []Step{
		{Title: "a", Run: do(d, "run a", nil)},
		{Title: "b", Skip: skip("done")},
		{Title: "c", Run: do(d, "run c", errors.New("broken"))},
	}, Numbered{Observer: d, Before: 2, After: 4})
	var numbers []string
	for _, line := range d.lines {
		if number := strings.Fields(line)[1]; strings.Contains(number, "/") {
			numbers = append(numbers, number)
		}
	}
	if want := []string{"2/9", "2/9", "3/9", "4/9", "4/9"}; err == nil || !slices.Equal(numbers, want) {
		t.Errorf("got %q, %v", d.lines, err)
	}
}
