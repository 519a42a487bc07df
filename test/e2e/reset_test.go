//go:build e2e

package e2e

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	haReset   = "reset"
	confirmed = "--delete-cluster=lab"
	// firstBackup is the backup of the first run in a folder.
	firstBackup = "k0s-backup-lab-before-reset-1.tar.gz"
)

// reset runs ha reset with the site's cluster file, and checks the exit code.
func (s *site) reset(code int, args ...string) result {
	s.t.Helper()
	r := s.run(s.t.Context(), haReset, append([]string{"-f", s.path("cluster.yaml")}, args...)...)
	s.t.Logf("ha reset %s: exit code %d after %s\n%s%s", strings.Join(args, " "), r.code, r.took.Round(time.Millisecond),
		r.stderr, r.stdout)
	if r.code != code {
		s.t.Fatalf("exit code %d, want %d", r.code, code)
	}
	return r
}

// checkUninstalled checks that the hosts have nothing of k0s and kubectl-ha, except the logs of pods.
func (s *site) checkUninstalled(names ...string) {
	s.t.Helper()
	for _, name := range names {
		if !strings.HasPrefix(name, loadBalancer) { // the files from $LAB_HOST_FILES stay there
			s.checkClean(name)
		}
		found := s.sh(name, `find /etc /usr/local /var/lib -name '*kubectl-ha*' -o -name k0s -type f; `+
			`find /var/log -maxdepth 1 -name 'kubectl-ha*'; `+
			`pgrep -al 'containerd|kubelet|konnectivity|ha-syncer|pause'; ss -Hltn | grep -E ':(6443|8132|9443) ' || true`)
		if found != "" {
			s.t.Errorf("leftovers on %s:\n%s", name, found)
		}
	}
}

// lastBackups returns the contents of the backups that ha reset has written, including partial ones.
func (s *site) lastBackups() map[string][]byte {
	s.t.Helper()
	paths, err := filepath.Glob(s.path("*before-reset*"))
	s.must(err)
	contents := map[string][]byte{}
	for _, path := range paths {
		contents[path], err = os.ReadFile(path)
		s.must(err)
	}
	return contents
}

// TestReset deletes a cluster while a controller and a worker are down, and again when they're back. Then it restores
// the last backup on the same hosts.
func TestReset(t *testing.T) {
	const lostWorker = "worker-1"
	s := newSite(t, "guide", lostWorker)
	s.write(clusterFile{members: append(controller(guide...), worker(lostWorker)...)})
	s.mustInit()
	marker := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "marker"}}
	_, err := s.api().Client.CoreV1().ConfigMaps("default").Create(t.Context(), marker, metav1.CreateOptions{})
	s.must(err)

	s.says(s.reset(3, "--yes"), confirmed)
	s.says(s.reset(0, "--dry-run"), firstBackup, "stop and disable HAProxy", "/usr/local/bin/k0s")
	s.checkControlPlane(3)
	if len(s.lastBackups()) > 0 {
		t.Error("a dry run has written a backup")
	}

	lost := []string{guide[2], lostWorker}
	for _, name := range lost {
		s.sh(name, "sync")
		s.must(s.host(name).Kill(t.Context()))
	}
	s.says(s.reset(4, confirmed), "couldn't reset 2 hosts", s.target(lost[0]), s.target(lost[1]))
	s.checkUninstalled(guide[0], guide[1], loadBalancer)
	s.sh(loadBalancer, "! systemctl is-active haproxy && ! systemctl is-enabled haproxy && ! dpkg -V haproxy | grep .cfg")
	taken := s.lastBackups()
	s.must(s.host(lost[0]).Start(t.Context()))
	s.says(s.reset(4, confirmed), "couldn't reset 1 host", firstBackup)
	s.must(s.host(lost[1]).Start(t.Context())) // now only the backup shows that it belongs to this cluster
	s.reset(0, confirmed)
	s.checkUninstalled(lost...)
	s.says(s.reset(0, confirmed), "Nothing changed")
	path := s.path(firstBackup)
	if now := s.lastBackups(); len(now) != 1 || !bytes.Equal(now[path], taken[path]) {
		t.Errorf("the backup has changed, or there are others: %d files", len(now))
	}

	s.must(s.RestoreFiles(t.Context()))
	s.recover(0, "--yes", "--from-backup", firstBackup)
	_, err = s.api().Client.CoreV1().ConfigMaps("default").Get(t.Context(), marker.Name, metav1.GetOptions{})
	s.must(err)
}

// TestResetRestoresAdoptedSections deletes a cluster whose load balancers were configured by hand. The first serves
// nothing else. On the last, HAProxy rejects the old section, because a file is gone.
func TestResetRestoresAdoptedSections(t *testing.T) {
	const idle, shared, broken = loadBalancer, secondBalancer, "haproxy-3"
	s := newSite(t, guide[0], idle+":haproxy", shared+":haproxy", broken+"=4.12:haproxy")
	const web = "\nfrontend web\n    bind :8080\n    http-request return status 200"
	api := "listen api\n    bind :6443\n    mode tcp\n    server cp " + s.host(guide[0]).Address().String() + ":6443"
	s.sh(broken, "cp /etc/ssl/certs/ca-certificates.crt /etc/old.crt")
	before := map[string]string{}
	for name, more := range map[string]string{idle: "", shared: web, broken: " check check-ssl ca-file /etc/old.crt" + web} {
		before[name] = s.sh(name, "echo '"+api+more+"' >>"+haproxyConfig+" && systemctl restart haproxy && cat "+haproxyConfig)
	}
	s.write(clusterFile{members: controller(guide[0]), balancers: []string{idle, shared, broken}, address: s.virtualAddress()})
	s.mustInit("--adopt-haproxy")

	backup := s.sh(broken, "rm /etc/old.crt && ls "+haproxyConfig+".*backup*")
	s.says(s.reset(1, confirmed), "move "+backup)
	s.sh(broken, "mv "+backup+" /root")
	s.reset(0, confirmed)
	for _, name := range []string{idle, shared} {
		if after := s.sh(name, "cat "+haproxyConfig+" $(ls "+haproxyConfig+".*backup* 2>/dev/null)"); after != before[name] {
			t.Errorf("%s had\n%s\nand now has\n%s", name, before[name], after)
		}
	}
	s.sh(shared, "curl -fsS http://localhost:8080 && ss -Hltn | grep ':6443 '")
	s.sh(broken, "curl -fsS http://localhost:8080")
	s.checkUninstalled(guide[0], idle, broken)
	s.says(s.reset(0, confirmed), "Nothing changed")

	// The restore that ha reset suggests takes the sections over again, unless they lead somewhere else.
	s.sh(idle, "sed -i.ours 's/server cp .*/server cp 192.0.2.1:6443/' "+haproxyConfig)
	s.says(s.recover(3, "--yes", "--from-backup", firstBackup), "192.0.2.1:6443")
	s.checkUninstalled(guide[0])
	s.sh(idle, "mv "+haproxyConfig+".ours "+haproxyConfig)
	s.recover(0, "--yes", "--from-backup", firstBackup)
	s.eventually("the API works", s.writes)
}

// TestResetSparesOtherClusters has cluster files that list hosts of a second cluster.
func TestResetSparesOtherClusters(t *testing.T) {
	const ours, theirs, theirWorker = "cp4", "cp5", "worker-1"
	s := newSite(t, ours, theirs, theirWorker, loadBalancer+":haproxy", secondBalancer+":haproxy")
	other := &site{Lab: s.Lab, t: t, dir: t.TempDir()}
	theirHosts := append(controller(theirs), worker(theirWorker)...)
	other.write(clusterFile{members: theirHosts, balancers: []string{secondBalancer}})
	other.mustInit()
	own := clusterFile{members: controller(ours)}
	s.write(own)
	s.mustInit()
	config := s.sh(secondBalancer, "cat /etc/haproxy/haproxy.cfg")

	refuses := func(file clusterFile, says string) {
		s.write(file)
		s.says(s.reset(3, confirmed, "--skip-backup"), says)
	}
	address := s.host(loadBalancer).Address().String()
	refuses(clusterFile{members: controller(ours, theirs)}, "different cluster")
	refuses(clusterFile{members: controller(theirs)}, "may belong to another cluster")
	refuses(clusterFile{members: append(controller(ours), worker(theirWorker)...)}, "belongs to another cluster")
	refuses(clusterFile{members: own.members, balancers: []string{loadBalancer, secondBalancer}, address: address},
		"uses another CA")
	s.write(own)
	s.editFile("name: lab", "name: test")
	s.says(s.reset(3, "--delete-cluster=test"), `belongs to the cluster "lab"`)

	s.write(own)
	s.sh(ours, "systemctl stop k0scontroller")
	s.says(s.reset(3, confirmed), "can't take a backup", "--skip-backup")
	s.reset(0, confirmed, "--skip-backup")
	s.checkUninstalled(ours, loadBalancer)
	refuses(clusterFile{members: append(controller(ours), worker(theirWorker)...)}, "neither a controller nor a backup")
	refuses(clusterFile{members: own.members, balancers: []string{secondBalancer}}, "isn't one of the controllers")

	other.checkNodes(theirWorker)
	if s.sh(secondBalancer, "cat /etc/haproxy/haproxy.cfg") != config {
		t.Error("the other cluster's HAProxy has changed")
	}
}
