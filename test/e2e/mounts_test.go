//go:build e2e

package e2e

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/test/lab/k0sbin"
)

// TestMountsAndLinks resets hosts in every way. Their data directories are behind links, and they have mounted volumes
// and shared storage for backups. Each subtest continues with the cluster of the one before.
func TestMountsAndLinks(t *testing.T) {
	if k0sKind == k0sbin.StandIn {
		t.Skip("the stand-in for k0s runs no containers, and unmounts nothing")
	}
	const node = "worker-1"
	cp1, cp2, cp3 := guide[0], guide[1], guide[2]
	s := newSite(t, "guide", node)
	file := clusterFile{members: slices.Concat(controllerWorker(cp1, cp2), controller(cp3), worker(node))}
	for i, m := range file.members {
		s.sh(m.name, "ln -s /var/lib/k0s /k0slink")
		file.members[i].more = []string{"dataDir: /k0slink"}
	}
	s.write(file)
	s.mustInit()
	run := func(name string, f func(s *site)) { t.Run(name, func(t *testing.T) { f(s.in(t)) }) }

	// The others' backups have names that this host could have written: another cluster can have the same hostnames.
	const theirs = `/srv/share/backups/k0s-backup-$(uname -n)-20200101T000000Z.tar.gz /srv/share/backups/.part/new ` +
		`/srv/share/backups/before-upgrade-20200101T000000Z.tar.gz /srv/share/etcd-20200101T000000Z/db`
	fillShare := func(s *site, name string) {
		s.sh(name, `for f in `+theirs+`; do mkdir -p "${f%/*}" && touch -d 2020-01-01 "$f"; done`)
	}
	checkShare := func(s *site, name string, own int) {
		s.t.Helper()
		files := s.sh(name, "find /srv/share -type f")
		if _, err := s.host(name).Exec(s.t.Context(), "ls "+theirs, nil); err != nil || len(strings.Fields(files)) != 4+own {
			s.t.Errorf("the share on %s must have the 4 files of others, and %d of this host:\n%s", name, own, files)
			fillShare(s, name)
		}
	}
	for name, attach := range map[string]string{
		cp1: "mount --bind /srv/share /var/lib/kubectl-ha",
		cp2: "mkdir " + k0s.BackupDir + " && mount --bind /srv/share/backups " + k0s.BackupDir,
		cp3: "ln -s /srv/share/backups " + k0s.BackupDir,
	} {
		fillShare(s, name)
		s.sh(name, "mkdir -p /var/lib/kubectl-ha && "+attach)
	}

	run("scheduled backups", func(s *site) {
		s.backup(0, "schedule", "--every", "24h", "--keep", "1")
		for _, name := range guide {
			s.sh(name, "systemctl start kubectl-ha-backup")
			checkShare(s, name, 1)
		}
		s.backup(0, "verify", s.sh(cp1, "ls -t "+k0s.BackupDir+" | head -n 1"))
		checkShare(s, cp1, 1)
	})
	run("eject a worker with a running pod", func(s *site) {
		defer s.mountVolumes(node, "/var/lib/k0s/kubelet")()
		s.runWithVolume(node)
		s.says(s.eject(0, node, "--dry-run", "--skip-drain"), "volume-of-"+node, "Pending")

		s.sh(node, "touch /var/lib/k0s/bin/kept && mv /bin/umount /root")
		s.says(s.eject(1, node, "--yes", "--skip-drain"), "can't unmount")
		s.sh(node, "mv /root/umount /bin/umount && test -e /var/lib/k0s/bin/kept")

		s.sh(node, "mkdir /run/k0s/leftover && mount --bind /srv/pv /run/k0s/leftover && pgrep -x pause")
		s.eject(0, node, "--yes", "--skip-drain")
		s.checkClean(node)
		s.sh(node, "test -d /k0slink/ && ! test -e /run/k0s && ! pgrep -a 'pause|containerd'")
	})
	run("clean an unreachable controller by hand", func(s *site) {
		defer s.mountVolumes(cp3, "/var/lib/k0s/kubelet")()
		defer checkShare(s, cp3, 0)
		s.sh(cp3, "systemctl stop ssh")
		s.cleanAsAdvised(cp3, s.eject(0, cp3, "--yes", "--allow-unreachable", "--skip-snapshot"))
		s.checkClean(cp3)
	})
	run("recover", func(s *site) {
		defer s.mountVolumes(cp2, "/var/lib/k0s/kubelet")()
		s.createVolume(cp2)
		s.damageEtcd(cp2)
		r := s.recover(0, "--yes")
		s.says(r, "volume-of-"+cp2)
		if strings.Contains(r.stdout, "etcd-2020") {
			s.t.Error("the command must not advise deleting another host's etcd data")
		}
	})
	run("eject a controller", func(s *site) {
		defer s.mountVolumes(cp2, "/var/lib/k0s/kubelet")()
		defer checkShare(s, cp2, 0)
		s.says(s.eject(0, cp2, "--yes", "--skip-drain", "--skip-snapshot", "--allow-single"), "volume-of-"+cp2)
		s.checkClean(cp2)
	})
	run("a join fails", func(s *site) {
		s.sh(cp2, `mkdir -p /mnt/disk/kubelet /run/systemd/system/k0scontroller.service.d && ln -s /mnt/disk /disklink &&
			printf '[Service]\nExecStartPre=/bin/false\n' >/run/systemd/system/k0scontroller.service.d/fail.conf`)
		defer s.mountVolumes(cp2, "/mnt/disk/kubelet")()
		file.members[1].more = []string{"kubeletRootDir: /disklink/kubelet"}
		s.write(clusterFile{members: file.members[:2]})
		r := s.haJoin(1, "--timeout=20s")
		s.sh(cp2, "test -e /mnt/disk/kubelet/stacked/data") // it was there before the join
		s.cleanAsAdvised(cp2, r)
		s.sh(cp2, "! test -e /mnt/disk/kubelet")
	})
	run("reset", func(s *site) {
		defer s.mountVolumes(cp1, "/var/lib/k0s/kubelet")()
		defer checkShare(s, cp1, 0)
		s.write(clusterFile{members: file.members[:1]})
		volume := s.createVolume(cp1)
		s.says(s.reset(0, confirmed), volume)
		s.checkClean(cp1)
		s.says(s.reset(0, confirmed), "Nothing changed")
	})
}

// cleanAsAdvised runs the command for cleaning a host that another command has printed.
func (s *site) cleanAsAdvised(name string, r result) {
	s.t.Helper()
	advice := regexp.MustCompile(`kubectl ha reset (.*) \| ssh HOST sudo sh`).FindStringSubmatch(r.stdout + r.stderr)
	if advice == nil {
		s.t.Fatal("the output must say how to clean the host")
	}
	script := s.run(s.t.Context(), haReset, strings.Fields(advice[1])...).stdout
	_, err := s.host(name).Exec(s.t.Context(), "sudo sh", strings.NewReader(script))
	s.must(err)
}

// mountVolumes mounts /srv/pv in a kubelet's directory: twice at one place, and once with a space in the path, a mount
// of its own, and a process that keeps it busy. The result checks that /srv/pv is unchanged.
func (s *site) mountVolumes(name, kubelet string) (check func()) {
	s.t.Helper()
	s.sh(name, `mkdir -p /srv/pv/disk && { mountpoint -q /srv/pv/disk || mount -t tmpfs disk /srv/pv/disk; } &&
		touch /srv/pv/data /srv/pv/disk/data && mkdir -p `+kubelet+` && cd `+kubelet+` && mkdir -p stacked 'my 1st' &&
		mount --bind --make-private /srv/pv stacked && mount --bind /srv/pv stacked && mount --rbind /srv/pv 'my 1st' &&
		systemd-run -q --working-directory="$PWD/my 1st" sleep infinity`)
	return func() {
		if _, err := s.host(name).Exec(s.t.Context(), "ls /srv/pv/data /srv/pv/disk/data", nil); err != nil {
			s.t.Errorf("the volume on %s has lost its files: %v", name, err)
		}
	}
}

// createVolume creates a local PersistentVolume for /srv/pv on a Node.
func (s *site) createVolume(node string) string {
	s.t.Helper()
	volume := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "volume-of-" + node}, Spec: corev1.PersistentVolumeSpec{
		Capacity:               corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Mi")},
		AccessModes:            []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
		PersistentVolumeSource: corev1.PersistentVolumeSource{Local: &corev1.LocalVolumeSource{Path: "/srv/pv"}},
		NodeAffinity: &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{
			MatchExpressions: []corev1.NodeSelectorRequirement{{Key: corev1.LabelHostname, Operator: corev1.NodeSelectorOpIn, Values: []string{node}}},
		}}}},
	}}
	_, err := s.api().Client.CoreV1().PersistentVolumes().Create(s.t.Context(), volume, metav1.CreateOptions{})
	s.must(err)
	return volume.Name
}

// runWithVolume runs a pod with the volume from createVolume.
func (s *site) runWithVolume(node string) {
	s.t.Helper()
	client, ctx, meta := s.api().Client.CoreV1(), s.t.Context(), metav1.ObjectMeta{Name: "database"}
	_, err := client.PersistentVolumeClaims("default").Create(ctx, &corev1.PersistentVolumeClaim{ObjectMeta: meta, Spec: corev1.PersistentVolumeClaimSpec{
		VolumeName: s.createVolume(node), AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
		Resources: corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Mi")}},
	}}, metav1.CreateOptions{})
	s.must(err)
	_, err = client.Pods("default").Create(ctx, &corev1.Pod{ObjectMeta: meta, Spec: corev1.PodSpec{
		Containers: []corev1.Container{{Name: "pause", Image: s.pauseImage(node), VolumeMounts: []corev1.VolumeMount{{Name: "data", MountPath: "/data"}}}},
		Volumes: []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: meta.Name},
		}}},
	}}, metav1.CreateOptions{})
	s.must(err)
	s.awaitCommand(guide[0], "k0s kubectl --data-dir /k0slink get pod database | grep Running")
}
