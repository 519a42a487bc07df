//go:build e2e

package e2e

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Commands that give etcd a disk of its own. k0s has to be stopped.
const (
	linkEtcd  = `mkdir -p /srv /var/lib/k0s/etcd && mv /var/lib/k0s/etcd /srv/etcd && ln -s /srv/etcd /var/lib/k0s/etcd`
	mountEtcd = `mkdir -p /srv /var/lib/k0s/etcd && mv /var/lib/k0s/etcd /srv/etcd && mkdir /var/lib/k0s/etcd /srv/etcd/lost+found &&
		mount --bind /srv/etcd /var/lib/k0s/etcd`
)

// stopNow stops k0s without waiting for an API server that has no etcd.
const stopNow = `systemctl stop --no-block k0scontroller 2>/dev/null
	while systemctl show -p ActiveState k0scontroller | grep -qE '=(active|deactivating)'; do pkill -KILL -x 'etcd|kube-apiserver'; sleep 0.2; done; `

// TestRecoverFaultsWithOwnDisks recovers controllers whose etcd has its own disk, behind a mount point or a link.
func TestRecoverFaultsWithOwnDisks(t *testing.T) {
	t.Parallel()
	cp1, cp2 := guide[0], guide[1]
	s := newSite(t, cp1, cp2, loadBalancer)
	s.sh(cp1, mountEtcd)
	s.sh(cp2, linkEtcd)
	s.write(clusterFile{members: controller(cp2, cp1)})
	s.mustInit()
	s.createObject("kept")
	s.damageEtcd(cp1)
	keys := s.objectKeys(cp2)
	r := s.recover(0, "--yes")
	s.checkObjects(cp1, keys)
	for _, name := range guide[:2] {
		s.checkKept(r, name, "kept")
		s.sh(name, "test /srv/etcd/member/snap/db -ef /var/lib/k0s/etcd/member/snap/db && ! ls /srv/etcd/member/*.checkpoint")
	}
}

// damageEtcd keeps a controller's etcd from starting, while k0s runs.
func (s *site) damageEtcd(name string) {
	s.sh(name, stopNow+"truncate -s 5000 /var/lib/k0s/etcd/member/snap/db; systemctl start --no-block k0scontroller")
}

// createObject creates a ConfigMap that objectKeys lists.
func (s *site) createObject(name string) {
	s.t.Helper()
	s.eventually("the API accepts "+name, func(ctx context.Context) error {
		object := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{GenerateName: writtenPrefix + name}}
		_, err := s.api().Client.CoreV1().ConfigMaps(metav1.NamespaceDefault).Create(ctx, object, metav1.CreateOptions{})
		return err
	})
}

// checkKept checks that ha recover has named a real copy of a host's etcd data, with an object from createObject.
func (s *site) checkKept(r result, name, object string) {
	s.t.Helper()
	folder := s.sh(name, "ls -d /var/lib/kubectl-ha/etcd-* | tail -n 1")
	s.says(r, "on "+name+": rm -r", folder)
	s.sh(name, "cd "+folder+" && ! test member/snap/db -ef /var/lib/k0s/etcd/member/snap/db && grep -qa "+writtenPrefix+object+" member/wal/*.wal")
}

// TestRestoreFaults restores a backup where it must not, and on hosts that were changed by hand.
func TestRestoreFaults(t *testing.T) {
	t.Parallel()
	production, spare := guide[0], "cp4"
	s := newSite(t, production, spare, loadBalancer, secondBalancer)
	ours := clusterFile{members: controller(production)}
	other := clusterFile{members: controller(spare), balancers: []string{secondBalancer}}
	s.write(ours)
	s.mustInit()
	s.createObject("saved")
	keys := s.objectKeys(production)
	s.backup(0, "--output-file", "backup.tar.gz")
	restore := []string{"--yes", "--from-backup=backup.tar.gz"}

	t.Run("the cluster still runs", func(t *testing.T) {
		s := s.in(t)
		before := s.fingerprint()
		s.says(s.recover(3, restore...), "--replace-cluster")
		s.write(clusterFile{members: controller(spare)})
		s.says(s.recover(3, restore...), "still runs")
		s.sh(loadBalancer, "systemctl stop haproxy")
		s.says(s.recover(3, restore...), "still runs")
		s.sh(loadBalancer, "systemctl start haproxy")
		if host, _, _ := strings.Cut(before, loadBalancer+"\n"); !strings.HasPrefix(s.fingerprint(), host) {
			t.Error("a controller has changed")
		}
	})
	t.Run("a rehearsal is interrupted, and its host is reset", func(t *testing.T) {
		s := s.in(t)
		s.write(other)
		s.says(s.recover(0, "--dry-run", restore[1]), "Restore the backup", "Configure the load balancer")
		s.sh(spare, linkEtcd)
		s.killedAt("await-api", haRecover, restore...)
		s.sh(spare, "k0s stop; k0s reset && rm -r /srv/etcd && "+mountEtcd)
		s.recover(0, restore...)
		s.checkObjects(spare, keys)
		s.sh(spare, "test -e /srv/etcd/member/snap/db")
		s.awaitServers(production)
		s.says(s.recover(3, restore...), "--replace-cluster")
	})
	t.Run("etcd is a link", func(t *testing.T) {
		s := s.in(t)
		s.sh(spare, "k0s stop; k0s reset && rm -r /srv/etcd && "+linkEtcd)
		s.recover(0, restore...)
		s.checkObjects(spare, keys)
		s.sh(spare, "test -e /srv/etcd/member/snap/db")
	})
	t.Run("a controller of another cluster", func(t *testing.T) {
		s := s.in(t)
		s.sh(spare, "k0s stop; k0s reset")
		s.mustInit("--write-kubeconfig=")
		s.write(clusterFile{members: controller(spare, production)})
		for _, reason := range []string{"different cluster", "another cluster"} {
			s.says(s.backup(3, "--output-file", "foreign.tar.gz"), reason)
			s.says(s.recover(3, "--yes"), reason)
			_ = s.host(production).Kill(t.Context()) // it fails the second time
		}
	})
}

// newerEtcd returns a k0s whose etcd has a newer minor version than that of the k0s under test.
func newerEtcd(t *testing.T) string {
	t.Helper()
	path := os.Getenv("K0S_NEWER_ETCD")
	if path == "" {
		t.Skip("K0S_NEWER_ETCD isn't set")
	}
	return path
}

// TestUpdateFaultsNewerEtcd upgrades a single controller with a wrong setting. Its old etcd can't read the data afterwards.
func TestUpdateFaultsNewerEtcd(t *testing.T) {
	newer, name := newerEtcd(t), guide[0]
	s := newSite(t, name, loadBalancer)
	s.write(clusterFile{members: controller(name)})
	s.mustInit()
	s.createObject("before")
	keys := s.objectKeys(name)

	const wrong = "scheduler: {extraArgs: {config: /etc/shadow}}\n        telemetry:"
	s.editFile(k0sExecutable, newer)
	s.editFile("telemetry:", wrong)
	s.says(s.apply(1), "/etc/shadow", "keeps the new k0s")
	s.eventually("the API works", s.writes)
	s.editFile(wrong, "telemetry:")
	s.apply(0)

	s.sh(name, "mkdir /etc/k0s/kubectl-ha.previous")
	s.editFile(newer, k0sExecutable)
	s.says(s.apply(1), "can't downgrade")
	s.checkObjects(name, keys)
}

// TestUpdateFaultsNewerEtcdInterrupted kills such an upgrade while the API is down. By the next run, the previous settings no
// longer work either, so only the corrected cluster file can help.
func TestUpdateFaultsNewerEtcdInterrupted(t *testing.T) {
	newer, name := newerEtcd(t), guide[0]
	s := newSite(t, name, loadBalancer)
	s.sh(name, `touch /previous.csv; echo '"' >/invalid.csv`)
	s.write(clusterFile{members: controller(name)})
	s.editFile("api: {", "api: {extraArgs: {token-auth-file: /previous.csv}, ")
	s.mustInit()

	s.editFile(k0sExecutable, newer)
	s.editFile("/previous.csv", "/invalid.csv")
	s.killedAt("update-controllers: restoring its", haApply, "--yes")
	s.sh(name, "rm /previous.csv")
	s.editFile("extraArgs: {token-auth-file: /invalid.csv}, ", "")
	s.says(s.apply(0), "trying the settings in the cluster file")
	s.checkUpdated()
}

// TestUpdateFaultsNewerEtcdOnThree does the same on the first and on the last of three controllers. Then it recovers and restores
// the control plane with the new etcd.
func TestUpdateFaultsNewerEtcdOnThree(t *testing.T) {
	newer := newerEtcd(t)
	s := newSite(t, "guide")
	s.write(clusterFile{members: controller(guide...)})
	s.mustInit()
	leader := s.etcdList(0).leader()
	old := s.sh(leader, "k0s version")
	upgrade := func(failing ...string) {
		s.write(clusterFile{members: controller(guide...)})
		for _, name := range failing {
			entry := s.entry(controller(name)[0], true)
			s.editFile(entry, strings.Replace(entry, `["`, `["--kube-controller-manager-extra-args=--kubeconfig=/missing", "`, 1))
		}
		s.editFile(k0sExecutable, newer)
	}
	upgrade(guide...)
	s.apply(1)
	if slices.ContainsFunc(guide, func(name string) bool { return s.sh(name, "k0s version") != old }) {
		t.Error("while other members have the old etcd, the binary has to go back, too")
	}
	upgrade(s.etcdList(0).leader())
	s.says(s.apply(1), "keeps the new k0s")
	upgrade()
	s.apply(0)
	s.status(0, "-f", "cluster.yaml", "--wait=1m")

	s.recoverFrom(leader, s.loseQuorum(guide, leader))
	keys := s.objectKeys(leader)
	s.backup(0, "--output-file", "backup.tar.gz")
	s.replace(guide...)
	s.recover(0, "--yes", "--from-backup=backup.tar.gz")
	s.checkObjects(leader, keys)
}
