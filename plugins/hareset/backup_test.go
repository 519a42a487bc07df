package hareset

import (
	"slices"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

func TestBackupNames(t *testing.T) {
	const prefix = "k0s-backup-eu-prod-before-reset-"
	earlier, next := backupNames("eu/prod", []string{
		prefix + "10.tar.gz", prefix + "2.tar.gz", prefix + "11.tar.gz.kubectl-ha-part-A", "12",
		"k0s-backup-test-before-reset-13.tar.gz",
	})
	if !slices.Equal(earlier, []string{prefix + "10.tar.gz", prefix + "2.tar.gz"}) || next != prefix+"11.tar.gz" {
		t.Errorf("got %q, %q", earlier, next)
	}
	if earlier, next = backupNames("eu/prod", nil); len(earlier) > 0 || next != prefix+"1.tar.gz" {
		t.Errorf("in an empty directory: got %q, %q", earlier, next)
	}
}

func TestClusterWithoutEtcdHasData(t *testing.T) {
	w := newWorld(t)
	w.etcd = etcdtest.New()
	delete(w.Hosts[cp1].Files, "/var/lib/k0s/etcd/member/snap/db")
	_, problems := makePlan(t, w.connect(t))
	machinetest.ExpectProblems(t, problems, "can't take a backup")
}
