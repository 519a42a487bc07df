package etcdmembers

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/test/golden"
	"github.com/kubectl-ha/kubectl-ha/test/terminal"
)

// TestDashboard checks what the dashboard shows while a cluster changes, on terminals of several sizes.
func TestDashboard(t *testing.T) {
	for name, c := range map[string]struct {
		columns, rows, narrower int
		wide                    bool
	}{
		"80":   {columns: 80, rows: 24, narrower: 40},
		"200":  {columns: 200, rows: 24, narrower: 80, wide: true},
		"low":  {columns: 80, rows: 6, narrower: 80},
		"mono": {columns: 80, rows: 24, narrower: 80},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("TERM", "xterm-256color")
			t.Setenv("NO_COLOR", map[bool]string{true: "1"}[name == "mono"])
			pty, err := terminal.Open(c.columns, c.rows, nil)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(pty.Close)
			screen := report.NewScreen(pty.Slave)
			cluster := newCluster(t)
			board := dashboard{title: cluster.o.title(), wide: c.wide, paint: report.NewPainter(pty.Slave)}
			now := time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC)
			var all strings.Builder
			for _, step := range []struct {
				name   string
				change func()
			}{
				{"first refresh", func() {}},
				{"cp3 doesn't respond", func() { cluster.Unreachable[0xc3] = true }},
				{"no change", func() {}},
				{"cp3 responds, cp2 is the leader, and the terminal is narrower", func() {
					cluster.Unreachable[0xc3], cluster.Leader = false, 0xb2
					if err := pty.Resize(c.narrower, c.rows); err != nil {
						t.Fatal(err)
					}
				}},
				{"cp3 was removed", func() { cluster.Drop(0xc3); cluster.objects = cluster.objects[:2] }},
			} {
				step.change()
				l := cluster.o.open(t.Context())
				if l.err != nil {
					t.Fatal(l.err)
				}
				var text strings.Builder
				board.draw(&text, l.list, now)
				screen.Show(text.String())
				now = now.Add(2 * time.Second)
				shown, err := pty.Settle()
				if err != nil {
					t.Fatal(err)
				}
				if shown.Coloured() == (name == "mono") {
					t.Errorf("%s: colored: %v", step.name, shown.Coloured())
				}
				fmt.Fprintf(&all, "--- %s\n%s\n", step.name, withBold(shown))
			}
			golden.Compare(t, "dashboard-"+name, all.String())
		})
	}
}

// withBold returns what a screen shows, with *asterisks* around bold text.
func withBold(s *terminal.Screen) string {
	var b strings.Builder
	for _, cells := range s.Cells() {
		bold := false
		for _, c := range append(cells, terminal.Cell{}) {
			if now := strings.HasPrefix(c.Style, "1"); now != bold {
				b.WriteByte('*')
				bold = now
			}
			if c.Rune != 0 {
				b.WriteRune(c.Rune)
			}
		}
		b.WriteByte('\n')
	}
	return b.String()
}
