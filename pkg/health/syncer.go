package health

import (
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// maxLeaseAge is how long the syncer may go without renewing its Lease. After a host has failed, client-go needs up to
// 45 s to notice that its connection is dead, and another replica needs 15 s to take over.
const maxLeaseAge = time.Minute

// syncerRows checks the status that the syncer publishes for each load balancer, and the last renewal of its Lease.
func (d *diagnosis) syncerRows() []Row {
	objects := d.Objects
	if objects == nil {
		return nil
	}
	row := Row{ID: "syncer", Title: "Syncer", Summary: "running"}
	kubectl := func(args ...string) []string {
		return d.Selection.kubectl(append([]string{"-n", kube.SyncerNamespace}, args...)...)
	}
	why := run("To see why it doesn't run", kubectl("describe", "pods")...)
	switch age := d.Now().Sub(objects.SyncerRenewed); {
	case len(objects.Syncer) == 0 && objects.Unknown != nil:
		row.Summary = UnknownSummary
		return []Row{row}
	case len(objects.Syncer) == 0:
		row.Summary = "not installed"
		if d.Settings != nil && d.Settings.Syncer && d.writable() {
			row.add(finding(SyncerDown, Warning, "", "the cluster file enables the syncer, but it hasn't started").
				fix(d.command("To install it", "apply")).otherwise(why))
		}
		return []Row{row}
	case !objects.SyncerRenewed.IsZero() && age > maxLeaseAge: // so the statuses are outdated
		row.Summary, row.Degraded = "not running; last seen "+ago(age), true
		if d.writable() && !d.explainsSyncerNodes() {
			row.add(finding(SyncerDown, Problem, "", "the syncer isn't running, or can't reach the API").
				detail("HAProxy keeps its current backend servers.").
				fix(run("To install it again", d.Selection.Command("apply")...)).
				otherwise(why))
		}
		return []Row{row}
	}
	var last time.Time
	for _, s := range objects.Syncer {
		if s.Result != kube.SyncerSuccess && s.Result != kube.SyncerPostponed && !d.explainsSyncer(s) {
			row.Summary = "has a problem"
			row.add(finding(SyncerFailing, Problem, s.LoadBalancer, "the syncer can't update HAProxy on "+theHosts).
				detail(s.Result + ": " + s.Message).fix(d.command("To repair its access", "apply")).
				otherwise(run("To see its log", kubectl("logs", "deployment/"+kube.SyncerName)...)))
		}
		if s.Since.After(last) {
			last = s.Since.Time
		}
	}
	row.Summary += "; last change " + ago(d.Now().Sub(last))
	return []Row{row}
}

// explainsSyncerNodes reports whether all Nodes that may run the syncer are down, for causes that have their own findings.
func (d *diagnosis) explainsSyncerNodes() bool {
	nodes := slices.DeleteFunc(slices.Clone(d.Objects.Nodes), func(n kube.Node) bool { return !n.MayRunSyncer })
	return len(nodes) > 0 && !slices.ContainsFunc(nodes, func(n kube.Node) bool { return n.Ready || !d.isExplained(n.Name) })
}

// explainsSyncer reports whether the syncer only sees what another finding already says.
func (d *diagnosis) explainsSyncer(s kube.SyncerStatus) bool {
	if len(d.findings.With(BalancerDown, HAProxyStopped, HAProxyInvalid, BackendDown, CheckCertificate).Of(Problem)) > 0 {
		return true
	}
	return s.Result == kube.SyncerUnchecked && len(d.explained) > 0 &&
		!slices.ContainsFunc(s.Servers, func(server kube.ServerStatus) bool {
			return server.State == kube.ServerDown && !d.isExplained(server.Name)
		})
}
