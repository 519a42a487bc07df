package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
)

const (
	// DefaultQuota is the size in bytes at which etcd stops accepting changes, unless quota-backend-bytes is set.
	DefaultQuota = 2 << 30
	// QuotaWarning is the part of the quota from which there's a warning.
	QuotaWarning = 0.8

	quotaField = "spec.k0s.config.spec.storage.etcd.extraArgs.quota-backend-bytes"
)

// Limits for etcd's performance (https://etcd.io/docs/v3.6/faq/#performance).
const (
	maxSyncTime          = 10 * time.Millisecond // 99th percentile
	maxLeaderChanges     = 5                     // more are fine if there was less than one in each hour
	minSyncsForAnOpinion = 1000
)

func (d *diagnosis) isCorrupt() bool {
	return slices.ContainsFunc(d.Etcd.Alarms(), func(a etcd.Alarm) bool { return a.Type == etcd.Corrupt })
}

// checkDatabase checks etcd's alarms, and how close it is to its quota.
func (d *diagnosis) checkDatabase() {
	disarm := d.command("", "etcd-members", "alarms", "disarm")
	for _, alarm := range d.Etcd.Alarms() {
		if alarm.Type == etcd.Corrupt {
			d.findings.add(d.corrupt(alarm, disarm))
		}
	}
	fullest := fullest(d.Etcd)
	limit := int64(QuotaWarning * float64(fullest.DBQuota))
	usage := fmt.Sprintf("Its database has %s, of which %s are in use. The quota is %s.",
		megabytes(fullest.DBSize), megabytes(fullest.DBInUse), megabytes(fullest.DBQuota))
	defragment := d.command("To free the unused space", "etcd-members", "defrag")
	raise := []Action{
		byHand(`Set %s to "%d" in the cluster file.`, quotaField, 2*fullest.DBQuota),
		d.command("", "apply"),
	}
	full := finding(EtcdFull, Problem, "", "etcd is full, so the API accepts no changes").detail(usage)
	switch {
	case d.Etcd.Full() && fullest.DBSize < limit:
		disarm.Description = "It has space again. To allow changes"
		d.findings.add(full.fix(disarm))
	case d.Etcd.Full() && fullest.DBInUse < fullest.DBQuota/2: // with more, it would soon be full again
		d.findings.add(full.fix(defragment, disarm))
	case d.Etcd.Full(): // what's in use includes old revisions, which the API server can no longer delete
		defragment.Description = "To free only unused space and old revisions, which may be enough"
		d.findings.add(full.fix(raise...).otherwise(defragment, disarm))
	case fullest.DBSize >= limit:
		f := finding(EtcdAlmostFull, Warning, "", "etcd has reached %d%% of its quota", 100*fullest.DBSize/fullest.DBQuota)
		if fullest.DBInUse < limit {
			d.findings.add(f.detail(usage).fix(defragment))
		} else {
			d.findings.add(f.detail(usage + " Defragmenting wouldn't help.").fix(raise...))
		}
	}
}

// fullest returns the status of the member that's closest to its quota. Its DBQuota is always set.
func fullest(s etcd.State) etcd.Status {
	used := func(s etcd.Status) float64 { return float64(s.DBSize) / float64(s.DBQuota) }
	most := etcd.Status{DBQuota: DefaultQuota}
	for _, member := range s.Members {
		status := s.Views[member.ID].Status
		if status.DBQuota = cmp.Or(max(0, status.DBQuota), DefaultQuota); used(status) > used(most) {
			most = status
		}
	}
	return most
}

// corrupt can't use commands that need the API before the alarm is disarmed, because etcd also blocks reads.
func (d *diagnosis) corrupt(alarm etcd.Alarm, disarm Action) Finding {
	member, found := d.Etcd.Member(alarm.Member)
	c, _ := d.ControllerOf(member)
	runsAnother := func(other Controller) bool { return other.MemberID != 0 && other.MemberID != member.ID }
	other := slices.IndexFunc(d.Controllers, runsAnother)
	if !found || other < 0 {
		disarm.Description = "Once no corrupt member is left"
		return finding(EtcdCorrupt, Problem, "", "etcd has the alarm CORRUPT, so the API doesn't work").fix(disarm)
	}
	return finding(EtcdCorrupt, Problem, member.Name, "the database is corrupt on "+theHosts+", so the API doesn't work").
		fix(append([]Action{leave(d.Controllers[other], member), disarm}, d.replace("", c)...)...)
}

// checkPerformance warns of what makes etcd lose its leader. The figures count from etcd's start.
func (d *diagnosis) checkPerformance() {
	for _, c := range d.unexplained() {
		p := c.Performance
		switch {
		case p == nil:
		case p.Syncs >= minSyncsForAnOpinion && p.SyncTime > maxSyncTime:
			d.findings.add(finding(EtcdSlow, Warning, c.Name, "the disk is too slow for etcd on "+theHosts).
				detail(fmt.Sprintf("On %s, 1%% of the writes to its log took %s or longer. etcd needs less than %s.",
					c.Name, p.SyncTime.Round(time.Millisecond), maxSyncTime)).
				fix(byHand("Give etcd's data its own SSD.")))
		case p.LeaderChanges > maxLeaderChanges && float64(p.LeaderChanges) > d.Now().Sub(p.Started).Hours():
			d.findings.add(finding(EtcdSlow, Warning, "", "etcd's leader changes often").
				detail(fmt.Sprintf("%s has seen %d changes in %s.", c.Name, p.LeaderChanges, span(d.Now().Sub(p.Started)))).
				fix(byHand("Unless you've caused that, check the controllers' disks, CPU load and network.")))
		}
	}
}

// Etcd returns the summary of what the members report. Those in ready count as healthy, although they're unreachable.
func Etcd(s etcd.State, ready ...etcd.Member) Row {
	row := Row{ID: "etcd", Title: "etcd", Summary: UnknownSummary}
	if len(s.Members) == 0 {
		return row
	}
	healthy, strength := 0, etcd.Strength{Voters: etcd.Voters(s.Members)}
	for _, member := range s.Members {
		if !s.Healthy(member) && !member.In(ready) {
			continue
		}
		if healthy++; !member.Learner {
			strength.Healthy++
		}
	}
	row.count(healthy, 0, len(s.Members), "healthy")
	parts := []string{row.Summary}
	if leader, found := s.Member(s.Leader()); found {
		parts = append(parts, "leader "+leader.Name)
	}
	parts = append(parts, megabytes(fullest(s).DBSize))
	if left := strength.MayFail(); !s.HasQuorum() {
		parts = append(parts, "quorum lost")
	} else if left >= 0 { // otherwise, some unreachable members must be healthy
		parts = append(parts, Tolerates(left, healthy < len(s.Members)))
	}
	row.Summary, row.Degraded = strings.Join(parts, "; "), row.Degraded || len(s.Alarms()) > 0
	return row
}
