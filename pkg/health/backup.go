package health

import (
	"fmt"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// BackupOverdue returns when a controller's latest backup becomes too old. A single backup can fail or be late. If
// there's none, the result is the zero time.
func BackupOverdue(b kube.Backup) time.Time {
	if b.Last.IsZero() {
		return time.Time{}
	}
	return b.Last.Add(2*b.Every + time.Hour)
}

func (d *diagnosis) backupRows() []Row {
	row, scheduled := Backups(d.objects().EtcdMembers, d.Now(), d.Selection)
	if !scheduled {
		return nil
	}
	row.Findings = d.withoutExplained(row.Findings)
	return []Row{row}
}

// Backups returns the health of scheduled backups. If none are scheduled, scheduled is false.
func Backups(members []kube.EtcdMember, now time.Time, selection Selection) (row Row, scheduled bool) {
	row = Row{ID: "backups", Title: "Backups", Summary: "none yet"}
	var latest kube.Backup
	for _, m := range members {
		if m.Backup.Every == 0 {
			continue
		}
		if !scheduled || m.Backup.Last.After(latest.Last) {
			latest = m.Backup
		}
		scheduled = true
		last := "There's none yet."
		if !m.Backup.Last.IsZero() {
			last = fmt.Sprintf("The latest one on %s was %s.", m.Name, ago(now.Sub(m.Backup.Last)))
		}
		if now.After(BackupOverdue(m.Backup)) {
			row.add(finding(BackupMissing, Problem, m.Name, "scheduled backups are missing on "+theHosts).detail(last).
				fix(runOn(m.Name, "To take one now", "systemctl", "start", "kubectl-ha-backup")).
				otherwise(runOn(m.Name, "To see why it fails", "journalctl", "-u", "kubectl-ha-backup"),
					run("If the host was reinstalled", selection.Command("backup", "schedule")...)))
		}
	}
	if !latest.Last.IsZero() {
		row.Summary = "latest " + ago(now.Sub(latest.Last))
	}
	return row, scheduled
}
