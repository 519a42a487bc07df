package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
)

func TestRun(t *testing.T) {
	const begin, tried = "check save pause write check ", "check save pause write check start await "
	broken := errors.New("broken")
	for name, c := range map[string]struct {
		failing     []int // positions in the list of actions
		err         error
		interrupted bool
		did, says   string
	}{
		"success":          {nil, nil, false, tried + "resume drop", ""},
		"refused at once":  {[]int{0}, broken, false, "check", "broken"},
		"can't pause":      {[]int{2}, broken, false, "check save pause resume drop", "broken"},
		"refused later":    {[]int{4}, broken, false, begin + "restore resume drop", "previous settings again"},
		"wrong settings":   {[]int{6}, broken, false, tried + "restore check start await resume drop", "again"},
		"rollback fails":   {[]int{6, 8}, broken, false, tried + "restore check resume", "isn't finished"},
		"lost connection":  {[]int{6}, host.ErrDisconnected, false, tried + "resume", "isn't finished"},
		"another is lost":  {[]int{4}, host.ErrDisconnected, false, begin + "restore resume drop", "previous settings again"},
		"it's lost early":  {[]int{3, 4}, host.ErrDisconnected, false, "check save pause write restore resume", "isn't finished"},
		"canceled":         {[]int{6}, context.Canceled, false, tried + "resume", "canceled"},
		"can't clean up":   {[]int{8}, broken, false, tried + "resume drop resume", "broken"},
		"rerun, no pause":  {[]int{2}, broken, true, "check save pause resume", "isn't finished"},
		"rerun is refused": {[]int{4}, broken, true, begin + "restore check start await resume drop", "again"},
	} {
		ctx, do, did := recorder(t, c.failing, c.err)
		r := &Rollout{
			Host: Host{
				Name:        "cp1",
				Check:       do("check"),
				StopTraffic: step.Step{Run: do("pause"), Undo: do("resume")},
				Await:       []step.Step{{Run: do("await")}},
			},
			Change: Change{
				Interrupted: c.interrupted,
				Prepare:     []step.Step{{Run: do("save"), Undo: do("drop")}},
				Write:       step.Step{Run: do("write"), Undo: do("restore")},
				Apply:       step.Step{Run: do("start")},
			},
		}
		err := r.Run(ctx, report.New(io.Discard, report.Options{}))
		if did() != c.did || !errors.Is(err, c.err) || !strings.Contains(fmt.Sprint(err), c.says) {
			t.Errorf("%s: it did %q, want %q: %v", name, did(), c.did, err)
		}
	}
}

func TestMarkedHostOnlyGetsWorkIfItWorks(t *testing.T) {
	const out, back = "check mark pause hand-over drain write check stop ", "await uncordon resume unmark"
	broken := errors.New("broken")
	for name, c := range map[string]struct {
		failing           []int // positions in the list of actions
		err               error
		did               string
		tried, unfinished bool
	}{
		"success":           {nil, nil, out + back, true, false},
		"refused at once":   {[]int{0}, broken, "check", false, false},
		"can't drain":       {[]int{4}, broken, "check mark pause hand-over drain " + back, false, false},
		"refused later":     {[]int{6}, broken, "check mark pause hand-over drain write check " + back, true, false},
		"the change broke":  {[]int{5, 6}, broken, "check mark pause hand-over drain write await", true, true},
		"canceled":          {[]int{4}, context.Canceled, "check mark pause hand-over drain", false, false},
		"can't uncordon":    {[]int{9}, broken, out + back, true, false},
		"it doesn't return": {[]int{8}, broken, out + "await", true, false},
	} {
		ctx, do, did := recorder(t, c.failing, c.err)
		r := &Rollout{
			Host: Host{
				Check: do("check"),
				Mark: func(ctx context.Context, text string) error {
					return do(cmp.Or(text, "unmark"))(ctx)
				},
				StopTraffic: step.Step{Run: do("pause"), Undo: do("resume")},
				HandOver:    step.Step{Run: do("hand-over")},
				Drain:       step.Step{Run: do("drain"), Undo: do("uncordon")},
				Await:       []step.Step{{Run: do("await")}},
			},
			Change: Change{Mark: "mark", Write: step.Step{Run: do("write")}, Apply: step.Step{Run: do("stop")}},
		}
		reporter := report.New(io.Discard, report.Options{})
		err := r.TakeOut(ctx, reporter)
		if err == nil {
			err = r.PutBack(ctx, reporter)
		}
		if did() != c.did || !errors.Is(err, c.err) || r.Tried() != c.tried || r.Unfinished() != c.unfinished {
			t.Errorf("%s: it did %q, want %q; tried: %t, unfinished: %t: %v", name, did(), c.did, r.Tried(),
				r.Unfinished(), err)
		}
	}
}

// recorder returns a function that makes actions, and one that lists the actions that have run. The actions at the
// failing positions of that list return err. If err is context.Canceled, they also cancel the context.
func recorder(t *testing.T, failing []int, err error) (context.Context, func(string) func(context.Context) error,
	func() string) {
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	var did []string
	do := func(action string) func(context.Context) error {
		return func(context.Context) error {
			if did = append(did, action); !slices.Contains(failing, len(did)-1) {
				return nil
			}
			if errors.Is(err, context.Canceled) {
				cancel()
			}
			return err
		}
	}
	return ctx, do, func() string { return strings.Join(did, " ") }
}
