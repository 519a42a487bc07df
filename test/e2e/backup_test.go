//go:build e2e

package e2e

import (
	"bytes"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// backup runs ha backup with the site's cluster file, and checks the exit code.
func (s *site) backup(code int, args ...string) result {
	s.t.Helper()
	r := s.run(s.t.Context(), haBackup, append(args, "-f", s.path("cluster.yaml"))...)
	s.t.Logf("ha backup %s: exit code %d after %s\n%s%s", strings.Join(args, " "), r.code, r.took.Round(time.Millisecond), r.stderr, r.stdout)
	if r.code != code {
		s.t.Fatalf("exit code %d, want %d", r.code, code)
	}
	return r
}

// TestBackup takes backups by hand and on a schedule, also after the quorum is lost, and restores one with k0s itself.
func TestBackup(t *testing.T) {
	s := newSite(t, "guide")
	first, second, third := guide[0], guide[1], guide[2]
	s.write(clusterFile{members: controller(first, second)})
	s.mustInit()
	marker := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "marker"}}
	if _, err := s.api().Client.CoreV1().ConfigMaps("default").Create(t.Context(), marker, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	s.backup(0, "--output-file", "backup.tar.gz")
	s.checkBackup(s.path("backup.tar.gz"))
	r := s.run(t.Context(), haBackup, "--kubeconfig", s.path("kubeconfig"), "--output-file", "-")
	if _, err := k0s.ReadBackup(strings.NewReader(r.stdout)); err != nil || r.code != 0 {
		t.Errorf("standard output, with the recorded cluster file: exit code %d, %v\n%s", r.code, err, r.stderr)
	}

	schedule := []string{"schedule", "--every", "6h", "--keep", "2", "--copy-command", `cp "$BACKUP" /root/copy.tar.gz`}
	s.backup(0, append(schedule, "--dry-run")...)
	s.backup(0, schedule...)
	for _, name := range []string{first, second} {
		s.checkScheduled(name, 1)
	}
	if r := s.backup(0, schedule...); !strings.Contains(r.stdout, "Nothing changed") {
		t.Error("the second run must change nothing")
	}
	for range 2 {
		s.sh(first, "systemctl start kubectl-ha-backup")
	}
	s.checkScheduled(first, 2)

	if r := s.status(0, "-f", s.path("cluster.yaml"), "--wait=1m"); !regexp.MustCompile(`Backups +latest just now\n`).MatchString(r.stdout) {
		t.Error("ha status must show the latest backup")
	}

	s.write(clusterFile{members: controller(guide...)})
	s.haJoin(0)
	s.sh(third, "systemctl start kubectl-ha-backup")
	s.checkScheduled(third, 1)
	s.eject(0, third, "--yes", "--skip-snapshot")
	if left := s.sh(third, "systemctl list-timers --all | grep kubectl-ha; ls -d /var/lib/kubectl-ha/backups /etc/k0s/kubectl-ha.* 2>/dev/null; :"); left != "" {
		t.Errorf("left on %s: %s", third, left)
	}
	s.restoreByHand(third)

	s.backup(0, "unschedule")
	s.sh(second, "k0s stop")
	s.backup(0, "--output-file", "without-quorum.tar.gz")
	s.checkBackup(s.path("without-quorum.tar.gz"))
}

// checkBackup checks that the file is complete, and that only its owner can read it.
func (s *site) checkBackup(path string) {
	s.t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		s.t.Fatal(err)
	}
	if _, err := k0s.ReadBackup(bytes.NewReader(data)); err != nil {
		s.t.Error(err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		s.t.Errorf("%v, %v", info, err)
	}
}

// checkScheduled checks that the controller's timer is active, that it has this many backups, and that the newest one was copied.
func (s *site) checkScheduled(name string, backups int) {
	s.t.Helper()
	s.sh(name, "systemctl is-active kubectl-ha-backup.timer")
	s.t.Logf("%s\n%s", s.sh(name, "systemctl list-timers kubectl-ha-backup.timer"), s.sh(name, "journalctl -q -o cat -u kubectl-ha-backup"))
	if got := len(strings.Fields(s.sh(name, "ls /var/lib/kubectl-ha/backups"))); got != backups {
		s.t.Errorf("%s has %d backups, want %d", name, got, backups)
	}
	s.sh(name, `cmp /root/copy.tar.gz "$(ls -t /var/lib/kubectl-ha/backups/* | head -n 1)"`)
}

// restoreByHand restores the backup on a host that isn't in the cluster, only with k0s.
func (s *site) restoreByHand(name string) {
	s.t.Helper()
	backup, err := os.Open(s.path("backup.tar.gz"))
	if err != nil {
		s.t.Fatal(err)
	}
	defer backup.Close()
	if out, err := s.host(name).Exec(s.t.Context(), "cd /root && k0s restore --config-out /root/k0s.yaml -", backup); err != nil {
		s.t.Fatalf("%v\n%s", err, out)
	}
	address := s.host(name).Address().String()
	s.sh(name, `sed -i -E 's/^( *(address|peerAddress):) .*/\1 `+address+`/' /root/k0s.yaml && k0s install controller -c /root/k0s.yaml && k0s start`)
	s.sh(name, "for i in $(seq 60); do k0s kubectl get configmap marker && exit; sleep 1; done; exit 1")
}
