package etcdmembers

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/report"
)

// dashboard is what --watch shows on a terminal: the members, and what has changed since the command started.
type dashboard struct {
	title   string
	wide    bool
	paint   report.Painter
	before  *memberList // nil before the first refresh
	changes []string    // newest first
}

// maxChanges is how many changes the dashboard shows.
const maxChanges = 8

// draw writes the dashboard. Changes since the last refresh are bold. The summary comes first, because a small
// terminal may not show the last lines.
func (d *dashboard) draw(out io.Writer, l memberList, now time.Time) {
	recent := l.changesSince(d.before)
	for _, change := range recent {
		d.changes = slices.Insert(d.changes, 0, now.Format(time.TimeOnly)+"  "+change)
	}
	d.changes = d.changes[:min(len(d.changes), maxChanges)]
	fmt.Fprintf(out, "%s, %s\n%s\n\n", d.paint.Strong(d.title), now.Format(time.TimeOnly), l.summary(d.paint))
	l.printTable(out, d.wide, d.before, d.paint)
	if len(l.Problems)+len(l.Notes) > 0 {
		fmt.Fprintln(out)
		l.printFindings(out, d.paint)
	}
	if len(d.changes) > 0 {
		fmt.Fprintln(out)
	}
	for i, text := range d.changes {
		if i < len(recent) {
			text = d.paint.Strong(text)
		}
		fmt.Fprintln(out, text)
	}
	d.before = &l
}

// member finds a member by its ID. It returns nil if there's none, or no list.
func (l *memberList) member(id string) *row {
	if l == nil {
		return nil
	}
	if i := slices.IndexFunc(l.Members, func(r row) bool { return r.ID == id }); i >= 0 {
		return &l.Members[i]
	}
	return nil
}

// changesSince describes how the members differ from an earlier list. Without one, there are no changes.
func (l memberList) changesSince(before *memberList) []string {
	if before == nil {
		return nil
	}
	var changes []string
	add := func(r row, format string, args ...any) {
		changes = append(changes, report.Printable(cmp.Or(r.Name, r.ID)+" "+fmt.Sprintf(format, args...)))
	}
	for _, r := range before.Members {
		if l.member(r.ID) == nil {
			add(r, "was removed")
		}
	}
	for _, r := range l.Members {
		was := before.member(r.ID)
		if was == nil {
			add(r, "was added (%s, %s)", r.Status, r.Role)
			continue
		}
		if r.Status != was.Status {
			add(r, "is now %s (was %s)", r.Status, was.Status)
		}
		if r.Role != was.Role {
			add(r, "is now %s (was %s)", r.Role, was.Role)
		}
		if r.Detail != nil && was.Detail != nil && r.Detail.Version != was.Detail.Version {
			add(r, "now runs version %s (was %s)", r.Detail.Version, was.Detail.Version)
		}
		if !slices.Equal(r.Alarms, was.Alarms) {
			add(r, "alarms: %s", cmp.Or(strings.Join(r.Alarms, ","), "none"))
		}
	}
	return changes
}
