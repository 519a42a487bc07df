package k0s

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// BackupService is the systemd service that takes a scheduled backup.
const BackupService = "kubectl-ha-backup"

// Files of the schedule. Apart from the settings, they're the same on all controllers with the same interval.
const (
	schedulePath       = "/etc/k0s/kubectl-ha.schedule"
	scheduleScriptPath = "/etc/k0s/kubectl-ha.backup" // not in /usr, which can be read-only
	scheduleUnit       = units + BackupService + ".service"
	scheduleTimer      = units + BackupService + ".timer"
)

// ScheduleFiles returns the paths of the schedule's files.
func ScheduleFiles() []string {
	return []string{scheduleTimer, scheduleUnit, scheduleScriptPath, schedulePath}
}

//go:embed backup.sh
var backupSource string

// scheduleScript returns the script that takes a scheduled backup, with the functions that it needs.
func scheduleScript() string {
	return strings.Replace(backupSource, "# FUNCTIONS\n", writtenFunctions+"\n"+describeFunctions, 1)
}

// BackupSchedule says when a controller backs itself up.
type BackupSchedule struct {
	Every  time.Duration // a whole number of hours that divides a day
	Offset time.Duration // after midnight UTC, shorter than Every; differs between the controllers
	Keep   int           // number of backups that stay on the controller
	Copy   string        // shell command that copies the file $BACKUP elsewhere; may be empty

	Cluster string // its name, which the backups record
}

const day = 24 * time.Hour

// CheckInterval returns an error if backups can't have this interval.
func CheckInterval(every time.Duration) error {
	if every < time.Hour || every%time.Hour != 0 || day%every != 0 {
		return errors.New("must be 1h, 2h, 3h, 4h, 6h, 8h, 12h or 24h")
	}
	return nil
}

// Times returns the times of day at which the controller takes backups, in UTC.
func (s BackupSchedule) Times() []string {
	var times []string
	for at := s.Offset; at < day; at += s.Every {
		times = append(times, fmt.Sprintf("%02d:%02d", at/time.Hour, at%time.Hour/time.Minute))
	}
	return times
}

// NextOffset returns the offset for another controller: the middle of the longest time without a backup.
func NextOffset(every time.Duration, taken []time.Duration) time.Duration {
	if len(taken) == 0 {
		return 0
	}
	taken = slices.Sorted(slices.Values(taken))
	var from, longest time.Duration
	for i, at := range taken {
		next := taken[0] + every
		if i+1 < len(taken) {
			next = taken[i+1]
		}
		if next-at > longest {
			from, longest = at, next-at
		}
	}
	return (from + longest/2).Truncate(time.Minute) % every
}

// files returns the contents of the schedule's files.
func (n *Instance) scheduleFiles(s BackupSchedule) map[string]string {
	var calendar strings.Builder
	for _, at := range s.Times() {
		fmt.Fprintf(&calendar, "OnCalendar=*-*-* %s:00 UTC\n", at)
	}
	return map[string]string{
		schedulePath: string(environmentFile(map[string]string{
			"K0S": n.binary(), "DATA_DIR": n.dataDir(), "EVERY": hours(s.Every), "OFFSET": s.Offset.String(),
			"KEEP": strconv.Itoa(s.Keep), "COPY_COMMAND": s.Copy, "NEEDED_FILES": strings.Join(backupNeeds(), " "),
			"CLUSTER": s.Cluster,
		})),
		scheduleScriptPath: scheduleScript(),
		// Without the settings, for example after the host has left the cluster, the service does nothing. If a copy
		// command hangs, it's terminated before the next backup.
		scheduleUnit: fmt.Sprintf(`[Unit]
Description=Back up the k0s control plane
ConditionPathExists=%s
After=%s.service

[Service]
Type=oneshot
User=root
ExecStart=/bin/sh %s
TimeoutStartSec=%d
Nice=10
`, schedulePath, ControllerService, scheduleScriptPath, int((s.Every - time.Minute).Seconds())),
		scheduleTimer: `[Unit]
Description=Back up the k0s control plane regularly

[Timer]
` + calendar.String() + `Persistent=true

[Install]
WantedBy=timers.target
`,
	}
}

func hours(d time.Duration) string { return fmt.Sprintf("%dh", int(d.Hours())) }

// BackupSchedule returns the controller's schedule, or nil if it has none.
func (n *Instance) BackupSchedule(ctx context.Context) (*BackupSchedule, error) {
	data, err := n.Conn.ReadFile(ctx, schedulePath)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading the backup schedule: %w", err)
	}
	s, err := parseSchedule(string(data))
	if err != nil {
		return nil, fmt.Errorf("reading the backup schedule in %s: %w: correct or delete this file", schedulePath, err)
	}
	return s, nil
}

func parseSchedule(text string) (*BackupSchedule, error) {
	settings := parseEnvironment(text)
	s := &BackupSchedule{Copy: settings["COPY_COMMAND"], Cluster: settings["CLUSTER"]}
	var errs [4]error
	s.Every, errs[0] = time.ParseDuration(settings["EVERY"])
	s.Offset, errs[1] = time.ParseDuration(settings["OFFSET"])
	s.Keep, errs[2] = strconv.Atoi(settings["KEEP"])
	if errs[0] == nil {
		errs[3] = CheckInterval(s.Every)
	}
	if err := errors.Join(errs[:]...); err != nil {
		return nil, err
	}
	return s, nil
}

// HasBackupSchedule reports whether the controller has exactly this schedule, and its timer is running.
func (n *Instance) HasBackupSchedule(ctx context.Context, s BackupSchedule) (bool, error) {
	for file, want := range n.scheduleFiles(s) {
		data, err := n.Conn.ReadFile(ctx, file)
		if errors.Is(err, fs.ErrNotExist) || err == nil && string(data) != want {
			return false, nil
		}
		if err != nil {
			return false, fmt.Errorf("reading the backup schedule: %w", err)
		}
	}
	out, err := n.Conn.Output(ctx, shell.Script("if systemctl is-active --quiet "+BackupService+".timer; then echo "+
		"yes; fi"), nil)
	if err != nil {
		return false, fmt.Errorf("checking the backup timer: %w", err)
	}
	return strings.TrimSpace(out) == "yes", nil
}

// ScheduleBackups installs the timer. It needs systemd.
func (n *Instance) ScheduleBackups(ctx context.Context, s BackupSchedule) error {
	_, err := n.Conn.Output(ctx, shell.Exec("mkdir", "-p", path.Dir(schedulePath)), nil)
	files := n.scheduleFiles(s)
	for _, file := range slices.Sorted(maps.Keys(files)) {
		mode := fs.FileMode(0o644)
		if file == schedulePath {
			mode = 0o600 // the copy command may contain secrets
		}
		if err == nil {
			err = n.Conn.WriteFile(ctx, file, []byte(files[file]), mode)
		}
	}
	if err == nil {
		const timer = BackupService + ".timer"
		_, err = n.Conn.Output(ctx, shell.Script("systemctl daemon-reload && systemctl -q enable "+timer+" && systemctl restart "+timer), nil)
	}
	if err != nil {
		return fmt.Errorf("scheduling backups: %w", err)
	}
	return nil
}

const unschedule = `if systemctl cat ` + BackupService + `.timer >/dev/null 2>&1; then
	systemctl -q disable --now ` + BackupService + `.timer && systemctl stop ` + BackupService + `
fi && rm -f ` + scheduleTimer + ` ` + scheduleUnit + ` ` + scheduleScriptPath + ` ` + schedulePath +
	` /var/lib/systemd/timers/stamp-` + BackupService + `.timer && systemctl daemon-reload`

// UnscheduleBackups removes the timer and stops a running backup. The backups in BackupDir stay.
func (n *Instance) UnscheduleBackups(ctx context.Context) error {
	if _, err := n.Conn.Output(ctx, shell.Script(unschedule), nil); err != nil {
		return fmt.Errorf("removing the backup schedule: %w", err)
	}
	return nil
}

// BackupScheduleWorks reports whether the last scheduled backup succeeded, and was taken after the last change to the
// schedule.
func (n *Instance) BackupScheduleWorks(ctx context.Context) (bool, error) {
	const command = writtenFunctions + `set -- $(own ` + BackupDir + `/k0s-backup-)
if [ $# -gt 0 ] && [ -n "$(find "$@" -newer ` + schedulePath + ` 2>/dev/null)" ] &&
	! systemctl is-failed --quiet ` + BackupService + `; then echo yes; fi`
	out, err := n.Conn.Output(ctx, shell.Script(command), nil)
	if err != nil {
		return false, fmt.Errorf("checking the last backup: %w", err)
	}
	return strings.TrimSpace(out) == "yes", nil
}
