package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Schedule sets up scheduled backups on all controllers. If wanted is nil, the settings come from a controller
// that already has them. If there's none, the step does nothing.
func Schedule(cp *controlplane.Scope, wanted *k0s.BackupSchedule) step.Step {
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			all, err := backupTimers(ctx, cp, wanted)
			switch {
			case err != nil:
				return "", err
			case len(all) == 0:
				return "no backups are scheduled", nil
			case len(outdated(all)) == 0:
				return "already set up", nil
			}
			return "", nil
		},
		Detail: func(ctx context.Context) ([]string, error) {
			all, err := backupTimers(ctx, cp, wanted)
			var lines []string
			for _, t := range outdated(all) {
				lines = append(lines, t.Name()+": "+describe(t.want))
			}
			return lines, err
		},
		Run: func(ctx context.Context) error {
			all, err := backupTimers(ctx, cp, wanted)
			if err != nil {
				return err
			}
			return machine.Each(ctx, outdated(all), cp.Parallel, func(ctx context.Context, t *backupTimer) error {
				if err := t.K0s.ScheduleBackups(ctx, t.want); err != nil {
					return err
				}
				cp.Report.Host(t.Name()).Done(describe(t.want))
				return nil
			})
		},
	}
}

// describe describes a schedule: "back up at 00:00 and 12:00 UTC, and keep 5 backups".
func describe(s k0s.BackupSchedule) string {
	text := fmt.Sprintf("back up at %s UTC, and keep %s", strings.Join(s.Times(), ", "), cli.Count(s.Keep, "backup"))
	if s.Copy != "" {
		text += "; then run a copy command"
	}
	return text
}

// backupTimer is the schedule of one controller.
type backupTimer struct {
	*controlplane.Controller
	has     *k0s.BackupSchedule // nil if there's none
	want    k0s.BackupSchedule
	current bool // the controller has the wanted schedule
}

// outdated returns the timers that have to be installed or changed.
func outdated(all []*backupTimer) []*backupTimer {
	return slices.DeleteFunc(slices.Clone(all), func(t *backupTimer) bool { return t.current })
}

// FindSchedule returns the schedule of a controller that has one, or nil if no backups are scheduled.
func FindSchedule(ctx context.Context, cp *controlplane.Scope) (*k0s.BackupSchedule, error) {
	for _, m := range cp.Inspected() { // a controller that's being replaced may be the only one with a schedule
		if s, err := m.K0s.BackupSchedule(ctx); err != nil || s != nil {
			return s, m.At(err)
		}
	}
	return nil, nil
}

// backupTimers returns the schedules that the controllers have and should have. Controllers without systemd can't have
// any. If no backups are scheduled or wanted, the result is empty.
func backupTimers(ctx context.Context, cp *controlplane.Scope, wanted *k0s.BackupSchedule) ([]*backupTimer, error) {
	if wanted == nil {
		var err error
		if wanted, err = FindSchedule(ctx, cp); err != nil || wanted == nil {
			return nil, err
		}
	}
	var all []*backupTimer
	for _, m := range cp.Controllers() {
		if m.Facts.InitSystem == "systemd" {
			all = append(all, &backupTimer{Controller: m})
		}
	}
	err := machine.Each(ctx, all, cp.Parallel, func(ctx context.Context, t *backupTimer) (err error) {
		t.has, err = t.K0s.BackupSchedule(ctx)
		return err
	})
	if err != nil {
		return nil, err
	}
	settings := *wanted
	settings.Cluster = cp.File.Cluster.Name
	stagger(all, settings)
	return all, machine.Each(ctx, all, cp.Parallel, func(ctx context.Context, t *backupTimer) (err error) {
		t.current, err = t.K0s.HasBackupSchedule(ctx, t.want)
		return err
	})
}

// stagger gives all controllers the same settings, but different times. Controllers that already have this interval
// keep their times.
func stagger(all []*backupTimer, settings k0s.BackupSchedule) {
	var taken []time.Duration
	keeps := func(t *backupTimer) bool {
		return t.has != nil && t.has.Every == settings.Every
	}
	for _, t := range all {
		if keeps(t) {
			taken = append(taken, t.has.Offset)
		}
	}
	for _, t := range all {
		t.want = settings
		if keeps(t) {
			t.want.Offset = t.has.Offset
			continue
		}
		t.want.Offset = k0s.NextOffset(settings.Every, taken)
		taken = append(taken, t.want.Offset)
	}
}

// TakeScheduled takes a backup on each controller whose schedule has changed since the last one. This shows whether the
// copy command works.
func TakeScheduled(cp *controlplane.Scope, wanted k0s.BackupSchedule) step.Step {
	untested := func(ctx context.Context) ([]*backupTimer, error) {
		all, err := backupTimers(ctx, cp, &wanted)
		if err != nil {
			return nil, err
		}
		var list []*backupTimer
		for _, t := range all {
			tested, err := t.K0s.BackupScheduleWorks(ctx)
			if err != nil {
				return nil, t.At(err)
			}
			if !tested || !t.current {
				list = append(list, t)
			}
		}
		return list, nil
	}
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			list, err := untested(ctx)
			if err != nil || len(list) > 0 {
				return "", err
			}
			return "the last one succeeded", nil
		},
		Detail: func(ctx context.Context) ([]string, error) {
			list, err := untested(ctx)
			var lines []string
			for _, t := range list {
				lines = append(lines, fmt.Sprintf("%s: write a backup to %s", t.Name(), k0s.BackupDir))
			}
			return lines, err
		},
		// One after another, because a snapshot of a large database slows etcd down.
		Run: func(ctx context.Context) error {
			list, err := untested(ctx)
			if err != nil {
				return err
			}
			return machine.Each(ctx, list, 1, func(ctx context.Context, t *backupTimer) error {
				line := cp.Report.Host(t.Name())
				line.Update("backing up")
				if err := t.Conn.Service(k0s.BackupService).Start(ctx); err != nil {
					return err
				}
				line.Done("wrote a backup to " + k0s.BackupDir)
				return nil
			})
		},
	}
}

// Unschedule removes the schedule from all controllers, and from the API. The backups stay.
func Unschedule(cp *controlplane.Scope) step.Step {
	scheduled := func(ctx context.Context) ([]*controlplane.Controller, error) {
		var list []*controlplane.Controller
		for _, m := range cp.Controllers() {
			s, err := m.K0s.BackupSchedule(ctx)
			if err != nil {
				return nil, m.At(err)
			}
			if s != nil {
				list = append(list, m)
			}
		}
		return list, nil
	}
	return step.Step{
		Detail: func(ctx context.Context) ([]string, error) {
			list, err := scheduled(ctx)
			var lines []string
			for _, m := range list {
				lines = append(lines, m.Name()+": remove the timer")
			}
			return lines, err
		},
		Run: func(ctx context.Context) error {
			list, err := scheduled(ctx)
			if err != nil {
				return err
			}
			err = machine.Each(ctx, list, cp.Parallel, func(ctx context.Context, m *controlplane.Controller) error {
				return m.K0s.UnscheduleBackups(ctx)
			})
			if err != nil {
				return err
			}
			k, err := cp.API(ctx)
			if err != nil {
				return err
			}
			return k.DeleteBackupAnnotations(ctx)
		},
	}
}
