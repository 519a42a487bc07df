package machine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
)

func TestRestart(t *testing.T) {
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
		"can't go back":    {[]int{6, 8}, broken, false, tried + "restore check resume", "isn't finished"},
		"lost connection":  {[]int{6}, host.ErrDisconnected, false, tried + "resume", "isn't finished"},
		"another is lost":  {[]int{4}, host.ErrDisconnected, false, begin + "restore resume drop", "previous settings again"},
		"it's lost early":  {[]int{3, 4}, host.ErrDisconnected, false, "check save pause write restore resume", "isn't finished"},
		"canceled":         {[]int{6}, context.Canceled, false, tried + "resume", "canceled"},
		"can't clean up":   {[]int{8}, broken, false, tried + "resume drop resume", "broken"},
		"rerun, no pause":  {[]int{2}, broken, true, "check save pause resume", "isn't finished"},
		"rerun is refused": {[]int{4}, broken, true, begin + "restore check start await resume drop", "again"},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		var did []string
		do := func(action string) func(context.Context) error {
			return func(context.Context) error {
				if did = append(did, action); !slices.Contains(c.failing, len(did)-1) {
					return nil
				}
				if errors.Is(c.err, context.Canceled) {
					cancel()
				}
				return c.err
			}
		}
		r := &Restart{
			Host:        &Machine{Entry: &config.HostEntry{}, Facts: &host.Facts{Hostname: "cp1"}},
			Interrupted: c.interrupted,
			Check:       do("check"),
			Prepare:     []step.Step{{Run: do("save"), Undo: do("drop")}},
			Pause:       step.Step{Run: do("pause"), Undo: do("resume")},
			Change:      step.Step{Run: do("write"), Undo: do("restore")},
			Start:       do("start"),
			Await:       []step.Step{{Run: do("await")}},
		}
		err := r.Run(ctx, report.New(io.Discard, report.Options{}))
		cancel()
		got := strings.Join(did, " ")
		if got != c.did || !errors.Is(err, c.err) || !strings.Contains(fmt.Sprint(err), c.says) {
			t.Errorf("%s: it did %q, want %q: %v", name, got, c.did, err)
		}
	}
}
