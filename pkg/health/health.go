// Package health decides whether a control plane is healthy, and how to fix what isn't. Its functions are pure: commands and the
// syncer collect the state, and pass it in.
package health

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Row is the health of one part of the control plane, such as etcd.
type Row struct {
	ID      string // stays the same in later versions
	Title   string
	Summary string // such as "3/3 healthy; leader cp1"
	// Problems say what's wrong. If a problem has more lines, these say how to fix it.
	Problems []string
	// Unchecked says what couldn't be checked, and why.
	Unchecked []string
}

func (r *Row) problem(format string, args ...any) {
	r.Problems = append(r.Problems, fmt.Sprintf(format, args...))
}

func (r *Row) unchecked(format string, args ...any) {
	r.Unchecked = append(r.Unchecked, fmt.Sprintf(format, args...))
}

// count sets the summary to a text such as "2/3 ready". If nothing could be checked, "0/3 ready" would look like an outage.
func (r *Row) count(good, all int, state string) {
	r.Summary = fmt.Sprintf("%d/%d %s", good, all, state)
	if all > 0 && len(r.Unchecked) == all {
		r.Summary = unknown
	}
}

// unknown is the summary of a part that couldn't be checked.
const unknown = "unknown"

// Unless returns the row, or if there's an error, a row that says why this part couldn't be checked.
func (r Row) Unless(errs ...error) Row {
	err := errors.Join(errs...)
	if err == nil {
		return r
	}
	return Row{ID: r.ID, Title: r.Title, Summary: unknown, Unchecked: []string{fmt.Sprintf("%s: %v", r.Title, err)}}
}

// Err returns the problems and everything that couldn't be checked as an error, or nil if there's nothing.
func (r Row) Err() error {
	if len(r.Problems)+len(r.Unchecked) == 0 {
		return nil
	}
	return fmt.Errorf("%s", strings.Join(slices.Concat(r.Problems, r.Unchecked), "\n"))
}

// Tolerates says how many failures are tolerated: "tolerates 1 failure", "tolerates no more failures".
func Tolerates(failures int, more bool) string {
	noun := "failure"
	if more {
		noun = "more failure"
	}
	switch {
	case failures <= 0:
		return "tolerates no " + noun + "s"
	case failures > 1:
		noun += "s"
	}
	return fmt.Sprintf("tolerates %d %s", failures, noun)
}

// renewBefore is the remaining validity below which an expiring certificate is a problem.
const renewBefore = 30 * 24 * time.Hour

// days returns a duration in whole days.
func days(d time.Duration) int { return int(d / (24 * time.Hour)) }

// earliest returns the first expiry date, ignoring unknown ones.
func earliest(dates []time.Time) time.Time {
	var first time.Time
	for _, d := range dates {
		if !d.IsZero() && (first.IsZero() || d.Before(first)) {
			first = d
		}
	}
	return first
}
