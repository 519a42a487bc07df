// Package health decides whether a control plane is healthy, and how to fix what isn't. Its functions are pure:
// commands and the syncer observe the state, and pass it in. Start with Snapshot and Diagnose.
package health

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/duration"
)

// Row is the health of one part of the control plane, such as etcd.
type Row struct {
	ID      string `json:"id"` // stays the same in later versions
	Title   string `json:"title"`
	Summary string `json:"summary"` // such as "3/3 healthy; leader cp1"
	// Degraded says that something doesn't work. Its cause may be a finding of another part.
	Degraded bool     `json:"degraded"`
	Findings Findings `json:"-"`
}

// UnknownSummary is the summary of a part that couldn't be checked.
const UnknownSummary = "unknown"

func (r *Row) add(findings ...Finding) {
	r.Findings.add(findings...)
	r.Degraded = r.Degraded || len(r.Findings.Of(Problem)) > 0
}

// count sets the summary to a text such as "2/3 ready". If nothing could be checked, "0/3 ready" would look like an
// outage.
func (r *Row) count(good, unchecked, all int, state string) {
	r.Summary = fmt.Sprintf("%d/%d %s", good, all, state)
	r.Degraded = r.Degraded || good+unchecked < all
	if unchecked == all {
		r.Summary = UnknownSummary
	}
}

// Err returns the findings that aren't warnings, or nil if there are none.
func (r Row) Err() error { return errors.Join(r.Findings.Errors()...) }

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

// List joins names like a sentence: "cp1, cp2 and cp3". It shortens long lists.
func List(names []string) string {
	const most = 10
	if len(names) > most {
		names = append(slices.Clone(names[:most-1]), fmt.Sprintf("%d more", len(names)-most+1))
	}
	last := len(names) - 1
	if last < 1 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:last], ", ") + " and " + names[last]
}

// span returns a duration in its largest unit: "17 minutes", "341 days".
func span(d time.Duration) string {
	const day = 24 * time.Hour
	switch d = d.Abs(); {
	case d >= 2*day:
		return fmt.Sprintf("%d days", d/day)
	case d >= 2*time.Hour:
		return fmt.Sprintf("%d hours", d/time.Hour)
	case d >= 2*time.Minute:
		return fmt.Sprintf("%d minutes", d/time.Minute)
	}
	return "a minute"
}

// ago says how long ago something was, like kubectl's AGE column: "2h ago".
func ago(d time.Duration) string {
	if d < time.Minute {
		return "just now"
	}
	return duration.ShortHumanDuration(d) + " ago"
}

func gigabytes(n int64) string { return fmt.Sprintf("%.1f GB", float64(n)/1e9) }

// megabytes formats the size of etcd's database. In a new cluster, that's less than 1 MB.
func megabytes(n int64) string {
	if 0 < n && n < 1e6 {
		return "under 1 MB"
	}
	return fmt.Sprintf("%d MB", n/1e6)
}
