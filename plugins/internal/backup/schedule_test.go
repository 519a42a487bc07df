package backup

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane/controlplanetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
)

// withTimers gives the hosts a systemctl for the backup timer. A started backup always succeeds.
func withTimers(w *machinetest.World) {
	for _, h := range w.Hosts {
		other, active := h.Answer, false
		h.Answer = func(command string) (string, error) {
			yes := map[bool]string{true: "yes", false: "no"}
			switch {
			case strings.Contains(command, "systemctl -q enable kubectl-ha-backup.timer"):
				active = true
			case strings.Contains(command, "systemctl -q disable --now kubectl-ha-backup.timer"):
				active = false
				delete(h.Files, "/etc/k0s/kubectl-ha.schedule")
			case strings.Contains(command, "is-active --quiet kubectl-ha-backup.timer"):
				return yes[active], nil
			case strings.Contains(command, "is-failed --quiet kubectl-ha-backup"):
				return yes[strings.Contains(h.Did(), "\nstart kubectl-ha-backup")], nil
			}
			if other == nil {
				return "", nil
			}
			return other(command)
		}
	}
}

// runStep runs a step like a command does. It returns the reason if the step is skipped.
func runStep(t *testing.T, s step.Step) string {
	t.Helper()
	reason, err := s.Skip(t.Context())
	if err == nil && reason == "" {
		err = s.Run(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	return reason
}

// schedules returns the schedule of each controller as text.
func schedules(t *testing.T, cp *controlplane.Scope) string {
	t.Helper()
	var all []string
	for _, m := range cp.Controllers() {
		s, err := m.K0s.BackupSchedule(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if s == nil {
			all = append(all, m.Name()+" none")
		} else {
			all = append(all, m.Name()+" "+strings.Join(s.Times(), " "))
		}
	}
	return strings.Join(all, ", ")
}

func TestScheduledBackups(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2", "10.10.1.2")
	withTimers(w)
	api := controlplanetest.API(slices.Concat(kubetest.Controller("cp1", "10.10.0.2", "a1"), kubetest.Controller("cp2", "10.10.1.2", "b2"))...)
	hosts := observetest.New(t, w, etcdtest.New(), api)
	cp := hosts.Scope()
	all := cp.Controllers()
	join := Schedule(cp, nil)
	if reason := runStep(t, join); reason != "no backups are scheduled" {
		t.Errorf("got %q", reason)
	}

	cp = observetest.Stage(t, hosts, nil, 2)
	every := k0s.BackupSchedule{Every: 12 * time.Hour, Keep: 5, Copy: `cp "$BACKUP" /mnt`}
	lines, err := Schedule(cp, &every).Detail(t.Context())
	want := "cp1: back up at 00:00, 12:00 UTC, and keep 5 backups; then run a copy command\n" +
		"cp2: back up at 06:00, 18:00 UTC, and keep 5 backups; then run a copy command"
	if err != nil || strings.Join(lines, "\n") != want {
		t.Errorf("got %v, %v", lines, err)
	}
	for _, reason := range []string{"", "already set up"} {
		if got := runStep(t, Schedule(cp, &every)); got != reason {
			t.Errorf("got %q, want %q", got, reason)
		}
	}
	for _, reason := range []string{"", "the last one succeeded"} {
		if got := runStep(t, TakeScheduled(cp, every)); got != reason {
			t.Errorf("got %q, want %q", got, reason)
		}
	}

	cp = hosts.Scope()
	if reason := runStep(t, join); reason != "" {
		t.Errorf("got %q", reason)
	}
	if got := schedules(t, cp); got != "cp1 00:00 12:00, cp2 06:00 18:00, cp3 03:00 15:00" {
		t.Errorf("after a join: %s", got)
	}
	if s, err := all[2].K0s.BackupSchedule(t.Context()); err != nil || s.Keep != 5 || s.Copy != every.Copy {
		t.Errorf("got %+v, %v", s, err)
	}

	daily := k0s.BackupSchedule{Every: 24 * time.Hour, Keep: 5}
	runStep(t, Schedule(cp, &daily))
	if got := schedules(t, cp); got != "cp1 00:00, cp2 12:00, cp3 06:00" {
		t.Errorf("after a change: %s", got)
	}
	if err := Unschedule(cp).Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := schedules(t, cp); got != "cp1 none, cp2 none, cp3 none" {
		t.Errorf("after the end: %s", got)
	}
}

// The only controller with a schedule is being replaced.
func TestReplacementGetsTheSchedule(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2")
	w.Hosts["10.10.2.2"].State.InitSystem = "openrc"
	withTimers(w)
	hosts := observetest.New(t, w, etcdtest.New(), nil)
	cp := observetest.Stage(t, hosts, nil, 1, 2)
	runStep(t, Schedule(cp, &k0s.BackupSchedule{Every: time.Hour, Keep: 1}))
	cp = observetest.Stage(t, hosts, nil, 0)
	runStep(t, Schedule(cp, nil))
	if got := schedules(t, cp); got != "cp2 00:00 01:00 02:00 03:00 04:00 05:00 06:00 07:00 08:00 09:00 10:00 11:00 12:00 13:00 14:00 "+
		"15:00 16:00 17:00 18:00 19:00 20:00 21:00 22:00 23:00, cp3 none" {
		t.Errorf("got %s", got)
	}
}
