//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
)

// TestUpdateFaults interrupts updates, and breaks hosts during them. To save time, most parts only change the second controller.
func TestUpdateFaults(t *testing.T) {
	s := newSite(t, "guide")
	s.write(clusterFile{members: controller(guide...)})
	s.mustInit()
	for _, part := range []struct {
		name string
		run  func(*site)
	}{
		{"killed while it rolls back", (*site).updateKilledRollingBack},
		{"lost connection", (*site).updateWhileDisconnected},
		{"another controller fails", (*site).updateWhileAnotherFails},
		{"full disk", (*site).updateWithFullDisk},
		{"broken binary", (*site).updateWithBrokenBinary},
		{"the scheduler doesn't start", (*site).updateWithBrokenScheduler},
	} {
		if !t.Run(part.name, func(t *testing.T) {
			part.run(s.in(t))
			s.in(t).checkUpdated(guide...)
		}) {
			return
		}
	}
}

// changeSecond writes the cluster file with a new setting for the second controller.
func (s *site) changeSecond() {
	file := clusterFile{members: controller(guide...)}
	file.members[1].more = []string{fmt.Sprintf("environment: {TEST: %q}", s.t.Name())}
	s.write(file)
}

func (s *site) updateKilledRollingBack() {
	const wrong = "api: {extraArgs: {audit-policy-file: /etc/issue}, "
	s.editFile("api: {", wrong)
	s.underLoad(func() {
		s.killedAt("update-controllers: restoring its", haApply, "--yes")
		s.killedAt("update-controllers: restarting with", haApply, "--yes")
		s.says(s.apply(1), "/etc/issue")
	})
	s.editFile(wrong, "api: {")
}

// whileRestarting runs an update of the second controller, and calls act as soon as k0s has another process there.
func (s *site) whileRestarting(act func(context.Context) error) result {
	const pid = "systemctl show -p MainPID k0scontroller"
	wait := fmt.Sprintf(`timeout 180 sh -c 'while [ $(%s) = %s ]; do sleep 0.2; done'`, pid, s.sh(guide[1], pid))
	acted := make(chan error, 1)
	go func() {
		_, err := s.host(guide[1]).Exec(s.t.Context(), wait, nil)
		acted <- errors.Join(err, act(s.t.Context()))
	}()
	r := s.follow(haApply, func(string) bool { return false }, "--yes", "--timeout=40s")
	s.must(<-acted)
	return r
}

func (s *site) updateWhileDisconnected() {
	s.changeSecond()
	h := s.host(guide[1])
	s.underLoad(func() {
		if r := s.whileRestarting(func(ctx context.Context) error { return h.Cut(ctx) }); r.code != 1 {
			s.t.Errorf("exit code %d, want 1", r.code)
		}
	})
	s.must(h.Heal(s.t.Context()))
	s.apply(0)
}

// updateWhileAnotherFails lets the third controller fail right before the restart.
func (s *site) updateWhileAnotherFails() {
	s.changeSecond()
	other := s.host(guide[2])
	before := s.sh(guide[1], "pgrep -x etcd")
	r := s.follow(haApply, s.at("update-controllers: changing its", other.Kill), "--yes")
	if r.code != 3 || s.sh(guide[1], "pgrep -x etcd") != before {
		s.t.Errorf("exit code %d: it must refuse to restart k0s, because etcd would lose its quorum", r.code)
	}
	s.sh(guide[1], "! grep -sF "+s.t.Name()+" /etc/k0s/kubectl-ha.env")
	s.must(other.Start(s.t.Context()))
	s.eventually("all members are healthy", s.membersAreWell)
	s.apply(0)
}

func (s *site) updateWithFullDisk() {
	s.changeSecond()
	before := s.apiServers()
	s.sh(guide[1], "cp -a /etc/k0s /root/k0s && mount -t tmpfs -o size=1m tmpfs /etc/k0s && cp -a /root/k0s/. /etc/k0s")
	fill := func(context.Context) error {
		s.sh(guide[1], "cat /dev/zero >/etc/k0s/full || true")
		return nil
	}
	for _, moment := range []string{"update-controllers: changing its", "update-controllers"} { // after it has saved the settings, and before
		s.says(s.follow(haApply, s.at(moment, fill), "--yes"), "No space left")
		s.sh(guide[1], "rm /etc/k0s/full && diff /root/k0s/k0s.yaml /etc/k0s/k0s.yaml")
	}
	if !slices.Equal(s.apiServers(), before) {
		s.t.Error("k0s was restarted")
	}
	s.sh(guide[1], "umount /etc/k0s")
	s.apply(0)
}

// updateWithBrokenBinary tries a binary that doesn't run at all, and one that only fails as a controller.
func (s *site) updateWithBrokenBinary() {
	broken := s.path("broken-k0s")
	s.editFile(k0sExecutable, broken)
	version := s.sh(guide[0], "k0s version")
	s.underLoad(func() {
		for _, script := range []string{"", "case $1 in version) exec echo " + version + ";; config | install) exit;; esac\n"} {
			s.must(os.WriteFile(broken, []byte("#!/bin/sh\n"+script+"echo 'Error: illegal instruction' >&2; exit 1\n"), 0o700))
			s.says(s.apply(1), "illegal instruction")
		}
	})
	s.editFile(broken, k0sExecutable)
}

func (s *site) updateWithBrokenScheduler() {
	const wrong = "scheduler: {extraArgs: {config: /etc/shadow}}\n        telemetry:"
	s.editFile("telemetry:", wrong)
	s.says(s.apply(1), "/etc/shadow")
	s.editFile(wrong, "telemetry:")
}
