package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// Syncer returns the health of the syncer, from the status that it publishes for each load balancer. Without a syncer, there is none. If only
// the controllers in failed don't pass their health checks, that isn't the syncer's problem.
func Syncer(statuses []kube.SyncerStatus, failed []string, now time.Time) Row {
	row := Row{ID: "syncer", Title: "Syncer", Summary: "not installed"}
	if len(statuses) == 0 {
		return row
	}
	row.Summary = "running"
	var last time.Time
	for _, s := range statuses {
		explained := s.Result == kube.SyncerUnchecked && len(failed) > 0 && !slices.ContainsFunc(s.Servers, func(server kube.ServerStatus) bool {
			return server.State == "down" && !slices.Contains(failed, server.Name)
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
