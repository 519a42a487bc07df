package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// maxLeaseAge is how long the syncer may go without renewing its Lease. After a host has failed, client-go needs up to 45 s to notice that
// its connection is dead, and another replica needs 15 s to take over.
const maxLeaseAge = time.Minute

// Syncer returns the health of the syncer, from the status that it publishes for each load balancer, and from the last renewal of its Lease.
// Without a syncer, there is neither. If only the controllers in failed don't pass their health checks, that isn't the syncer's problem.
func Syncer(statuses []kube.SyncerStatus, renewed time.Time, failed []string, now time.Time) Row {
	row := Row{ID: "syncer", Title: "Syncer", Summary: "not installed"}
	if len(statuses) == 0 {
		return row
	}
	if age := now.Sub(renewed); !renewed.IsZero() && age > maxLeaseAge { // so the statuses are outdated
		row.Summary = "not running; last seen " + ago(age)
		row.problem("the syncer isn't running, or can't reach the API: it hasn't renewed its Lease since %s\n"+
			"HAProxy keeps its current backend servers. To see why the syncer has stopped, run:\n  kubectl -n %s describe pods",
			renewed.Local().Format(time.DateTime), kube.SyncerNamespace)
		return row
	}
	row.Summary = "running"
	var last time.Time
	for _, s := range statuses {
		explained := s.Result == kube.SyncerUnchecked && len(failed) > 0 && !slices.ContainsFunc(s.Servers, func(server kube.ServerStatus) bool {
			return server.State == kube.ServerDown && !slices.Contains(failed, server.Name)
		})
		if s.Result != kube.SyncerSuccess && s.Result != kube.SyncerPostponed && !explained {
			row.Summary = "has a problem"
			row.problem("the syncer can't update HAProxy on %s since %s: %s: %s\nTo see its log, run:\n  kubectl -n %s logs deployment/ha-syncer",
				s.LoadBalancer, s.Since.Local().Format(time.DateTime), s.Result, s.Message, kube.SyncerNamespace)
		}
		if s.Since.After(last) {
			last = s.Since.Time
		}
	}
	row.Summary += "; last change " + ago(now.Sub(last))
	return row
}

// ago says how long ago something was, like kubectl's AGE column: "2h ago".
func ago(d time.Duration) string {
	switch {
	case d < time.Minute:
		return "just now"
	case d < time.Hour:
		return fmt.Sprintf("%dm ago", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh ago", int(d.Hours()))
	}
	return fmt.Sprintf("%dd ago", days(d))
}
