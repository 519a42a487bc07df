package plan

import (
	"fmt"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// Schedule is the goal of ha backup schedule: every controller takes backups regularly, and has shown that it can.
type Schedule struct{ Wanted k0s.BackupSchedule }

func (g Schedule) next(s *health.Snapshot) Stage {
	stage, controllers := scheduleStage(s)
	for _, c := range controllers {
		switch {
		case c.InitSystem != "systemd":
			stage.refuse(fmt.Errorf("%s: scheduled backups need systemd: schedule `kubectl ha backup` on another machine "+
				"instead", c.ID))
		case !c.Running:
			stage.refuse(fmt.Errorf("%s: k0s isn't running: start it with `k0s start`", c.ID))
		}
	}
	stage.add(
		InstallBackupTimer{On: on(controllers), Schedule: g.Wanted},
		TakeScheduledBackup{On: on(controllers), Schedule: g.Wanted},
	)
	return stage
}

// Unschedule is the goal of ha backup unschedule: no controller takes backups. The existing ones stay.
type Unschedule struct{}

func (Unschedule) next(s *health.Snapshot) Stage {
	stage, controllers := scheduleStage(s)
	stage.add(RemoveBackupTimer{On: on(controllers)})
	return stage
}

// scheduleStage returns a stage that needs all controllers in the cluster file. It also returns the reachable ones.
func scheduleStage(s *health.Snapshot) (Stage, []controller) {
	stage, controllers := Stage{Last: true, Checks: []Check{RolesMatch}}, inspected(s)
	stage.refuse(sshProblems(uninspected(s))...)
	if len(controllers) > 0 {
		stage.Scope.Seed = HostOf(chooseSeed(s, controllers).Host)
		stage.checkControllers(s, controllers)
	}
	return stage, controllers
}

// InstallBackupTimer gives controllers the same schedule, but different times.
type InstallBackupTimer struct {
	On
	noEffect
	Schedule k0s.BackupSchedule
}

// Describe implements Action.
func (a InstallBackupTimer) Describe() Description {
	return a.describe("schedule-backups", "Install the backup timer")
}

// TakeScheduledBackup takes a backup on each controller on which the schedule hasn't worked yet.
type TakeScheduledBackup struct {
	On
	noEffect
	Schedule k0s.BackupSchedule
}

// Describe implements Action.
func (a TakeScheduledBackup) Describe() Description {
	return a.describe("take-backups", "Take a backup on each controller")
}

// RemoveBackupTimer removes the schedule from controllers, and from the API.
type RemoveBackupTimer struct {
	On
	noEffect
}

// Describe implements Action.
func (a RemoveBackupTimer) Describe() Description {
	return a.describe("unschedule-backups", "Remove the backup timer")
}
