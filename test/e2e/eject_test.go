//go:build e2e

package e2e

import (
	"bytes"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/test/apiload"
)

// eject runs ha eject with the cluster file, and checks the exit code.
func (s *site) eject(code int, args ...string) result {
	s.t.Helper()
	r := s.run(s.t.Context(), haEject, append([]string{"-f", s.path("cluster.yaml")}, args...)...)
	s.t.Logf("ha eject %s: exit code %d after %s\n%s%s", strings.Join(args, " "), r.code, r.took.Round(time.Millisecond), r.stderr, r.stdout)
	if r.code != code {
		s.t.Fatalf("exit code %d, want %d", r.code, code)
	}
	return r
}

// refuses checks that ha eject refuses the removal, with an error that contains a text.
func (s *site) refuses(says string, args ...string) {
	s.t.Helper()
	if r := s.eject(3, append(args, "--yes")...); !strings.Contains(r.stderr, says) {
		s.t.Errorf("the error must contain %q", says)
	}
}

// ejectUnderLoad removes a controller while clients send requests through the load balancer. No request may fail.
func (s *site) ejectUnderLoad(args ...string) {
	s.t.Helper()
	s.underLoad(func() { s.eject(0, append(args, "--yes")...) })
}

// underLoad sends requests through the load balancer while act runs. No request may fail.
func (s *site) underLoad(act func()) apiload.Report {
	s.t.Helper()
	return s.underLoadAt(s.lbAddress(), act)
}

// underLoadAt is like underLoad, for a load balancer that doesn't have to be the one in the kubeconfig.
func (s *site) underLoadAt(balancer string, act func(), changes ...func(*apiload.Config)) apiload.Report {
	s.t.Helper()
	config, err := clientcmd.BuildConfigFromFlags("", s.path("kubeconfig"))
	if err != nil {
		s.t.Fatal(err)
	}
	config.Host = "https://" + net.JoinHostPort(balancer, "6443")
	rates := apiload.Defaults(config)
	for _, change := range changes {
		change(&rates)
	}
	load, err := apiload.Start(s.t.Context(), rates)
	if err != nil {
		s.t.Fatal(err)
	}
	act()
	report := load.Stop()
	s.t.Logf("load through the load balancer: %s", report)
	if s.k0sVersion().Minor < 36 { // it closes the connection instead of ending the watch, and client-go handles both in the same way
		report.Failures = slices.DeleteFunc(report.Failures, func(f apiload.Failure) bool {
			return f.Kind == apiload.KindWatch && strings.Contains(f.Err.Error(), "server sent GOAWAY and closed")
		})
	}
	if len(report.Failures) > 0 {
		s.t.Errorf("%d requests failed", len(report.Failures))
	}
	return report
}

// checkEjected checks that etcd, the API, HAProxy and the cluster file no longer contain the controller. The controllers in left
// must be the remaining members.
func (s *site) checkEjected(name string, left ...string) {
	s.t.Helper()
	address := s.host(name).Address().String()
	var members []string
	for _, m := range s.etcdList(0).Members {
		members = append(members, m.Name)
	}
	if !sameSet(members, left) {
		s.t.Errorf("members are %q, want %q", members, left)
	}
	api := s.api()
	objects, err := api.EtcdMembers(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	for _, o := range objects {
		if o.Name == name {
			s.t.Error("its EtcdMember still exists")
		}
	}
	controlNodes, err := api.ControlNodes(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	for _, n := range controlNodes {
		if n.Name == name {
			s.t.Error("its ControlNode still exists")
		}
	}
	if _, err := api.Client.CoreV1().Nodes().Get(s.t.Context(), name, metav1.GetOptions{}); err == nil {
		s.t.Error("its Node still exists")
	}
	s.checkServers(loadBalancer, left...)
	if text := s.sh(loadBalancer, "cat /etc/haproxy/haproxy.cfg; echo 'show servers state' | socat - /var/lib/haproxy/kubectl-ha.sock"); strings.Contains(text, address+":") ||
		strings.Contains(text, " "+address+" ") {
		s.t.Errorf("HAProxy still has its address:\n%s", text)
	}
	if data, err := os.ReadFile(s.path("cluster.yaml")); err != nil || strings.Contains(string(data), address+",") {
		s.t.Errorf("the cluster file still contains it: %v\n%s", err, data)
	}
}

// checkClean checks that the removal left no files, services or processes of k0s on the host.
func (s *site) checkClean(name string) {
	s.t.Helper()
	if found := s.sh(name, "ls -A /var/lib/k0s 2>/dev/null; ls -d /etc/k0s/k0s.yaml /etc/k0s/*.token /etc/systemd/system/k0s*.service /etc/init.d/k0s* "+
		"2>/dev/null; pgrep -a 'k0s|etcd|kube-apiserver' || true"); found != "" {
		s.t.Errorf("leftovers on %s:\n%s", name, found)
	}
}

// TestEjectUnderLoad removes controllers that also run a kubelet, until one is left. In between, removed controllers join again.
func TestEjectUnderLoad(t *testing.T) {
	s := newSite(t, "guide")
	file := clusterFile{members: controllerWorker(guide...)}
	s.write(file)
	s.mustInit()
	s.checkControlPlane(3)
	t.Run("status", func(t *testing.T) { s.in(t).checkHealth() })

	for _, name := range guide {
		s.keepPodNetwork(name)
	}
	follower := s.etcdList(0).follower()
	if r := s.eject(0, follower, "--dry-run=client"); !strings.Contains(r.stdout, "Nothing changed") {
		t.Error("a dry run must say that nothing changed")
	}
	if r := s.eject(3, follower); !strings.Contains(r.stderr, "--yes") {
		t.Error("without a terminal, the error must name the flag that skips the prompt")
	}
	s.checkLeaseIsRespected(follower)
	t.Run("a worker claims a controller's address", func(t *testing.T) { s.in(t).checkClaim(follower) })

	s.ejectUnderLoad(follower)
	left := without(guide, follower)
	s.checkEjected(follower, left...)
	s.checkClean(follower)
	s.sh(follower, "! test -e /etc/cni && ! test -e /opt/cni")
	if snapshots, err := filepath.Glob(s.path("etcd-*.db")); err != nil || len(snapshots) != 1 {
		t.Errorf("snapshots: %q, %v", snapshots, err)
	} else if info, err := os.Stat(snapshots[0]); err != nil || info.Mode().Perm() != 0o600 || info.Size() == 0 {
		t.Errorf("the snapshot: %v, %v", info, err)
	}
	s.eject(0, follower, "--yes") // as after a kill at the very end
	s.eject(1, "misspelled", "--yes")

	s.restorePodNetwork(follower)
	t.Run("replace a follower", func(t *testing.T) { left = s.in(t).replaceFollower(follower) })
	if !t.Run("the leader", func(t *testing.T) { left = s.in(t).ejectLeader(file) }) {
		return
	}

	t.Run("controller with a new hostname and address", func(t *testing.T) { s.in(t).refuseMoved(left[1]) })
	t.Run("down to one", func(t *testing.T) { s.in(t).ejectDownToOne(left[0], left[1]) })
}

// ejectLeader adds the file's missing controller again, and removes etcd's leader. It returns the remaining controllers.
func (s *site) ejectLeader(file clusterFile) []string {
	s.write(file)
	s.mustInit()
	s.checkControlPlane(3)
	leader := s.etcdList(0).leader()
	s.ejectUnderLoad(s.host(leader).Address().String(), "--skip-snapshot")
	left := without(guide, leader)
	s.checkEjected(leader, left...)
	s.checkClean(leader)
	return left
}

// ejectDownToOne removes the second-to-last controller, and replaces the last one.
func (s *site) ejectDownToOne(last, next string) {
	s.refuses("use --allow-single", next)
	s.ejectUnderLoad(next, "--skip-snapshot", "--allow-single")
	s.checkEjected(next, last)
	s.checkClean(next)

	s.restorePodNetwork(next)
	args := []string{last, "--replace-with", s.target(next), "--skip-snapshot", "--allow-single"}
	if k0s.JoinsAsVoter(s.k0sVersion().String()) { // etcd has no quorum until the second member has started
		s.says(s.eject(0, append(args, "--yes")...), "the API pauses")
	} else {
		s.ejectUnderLoad(args...)
	}
	s.checkEjected(last, next)
	s.checkClean(last)
}

// checkClaim creates a worker's Node that claims to be a controller, with the address of a real one. ha eject must not accept the
// Node as a controller, and must still be able to remove the real one.
func (s *site) checkClaim(name string) {
	nodes := s.api().Client.CoreV1().Nodes()
	_, err := nodes.Create(s.t.Context(), &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: "impostor", Labels: map[string]string{kube.ControlPlaneLabel: kube.ControlPlaneRole}},
		Status:     corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: s.host(name).Address().String()}}},
	}, metav1.CreateOptions{})
	s.must(err)
	if r := s.eject(0, "impostor", "--dry-run=client"); strings.Contains(r.stdout, "k0s reset") {
		s.t.Error("ha eject must only delete the Node")
	}
	s.eject(0, name, "--dry-run=client")
	s.must(nodes.Delete(s.t.Context(), "impostor", metav1.DeleteOptions{}))
}

// refuseMoved gives one of two controllers another address and hostname, which neither etcd nor the API know. ha eject must still
// notice that it's one of the two voters.
func (s *site) refuseMoved(name string) {
	known, moved := s.host(name).Address().String(), s.host(name).Address().Next().String()
	s.sh(name, "ip address add "+moved+"/16 dev eth0 && hostname renamed")
	defer s.sh(name, "ip address del "+moved+"/16 dev eth0; hostname "+name)
	file, err := os.ReadFile(s.path("cluster.yaml"))
	s.must(err)
	s.must(os.WriteFile(s.path("moved.yaml"), bytes.ReplaceAll(file, []byte(known+","), []byte(moved+",")), 0o600))
	keys, err := os.ReadFile(s.KnownHosts())
	s.must(err)
	s.must(os.WriteFile(s.KnownHosts(), append(keys, bytes.ReplaceAll(keys, []byte(known), []byte(moved))...), 0o600))
	before := s.memberList(name)
	r := s.run(s.t.Context(), haEject, "-f", s.path("moved.yaml"), moved, "--yes", "--skip-snapshot")
	if r.code != 3 || !strings.Contains(r.stderr, "--allow-single") {
		s.t.Errorf("exit code %d, want 3 and an error that mentions --allow-single: %s", r.code, r.stderr)
	}
	if state := s.sh(name, "systemctl is-active k0scontroller || true"); state != "active" || len(s.memberList(name)) != len(before) {
		s.t.Errorf("k0s is %s, or its member was removed", state)
	}
}

// target returns a host as a command-line argument.
func (s *site) target(name string) string { return "root@" + s.host(name).Address().String() }

// replaceFollower replaces a follower with the host that was removed before. The command is killed between the join and the
// removal. It returns the remaining controllers.
func (s *site) replaceFollower(by string) (left []string) {
	follower := s.etcdList(0).follower()
	args := []string{follower, "--replace-with", s.target(by), "--skip-snapshot", "--yes"}
	if r := s.eject(0, append(args, "--dry-run=client")...); !strings.Contains(r.stdout, "Nothing changed") || !strings.Contains(r.stdout, by+": write k0s.yaml") {
		s.t.Error("a dry run must show the join")
	}
	s.underLoad(func() {
		s.killedAt("drain-load-balancer", haEject, args...)
		s.eject(0, args...)
	})
	s.checkEjected(follower, without(guide, follower)...)
	s.checkClean(follower)
	s.checkEntry(by)
	s.restorePodNetwork(follower)
	return without(guide, follower)
}

// checkEntry checks that the cluster file contains the host.
func (s *site) checkEntry(name string) {
	s.t.Helper()
	if data, err := os.ReadFile(s.path("cluster.yaml")); err != nil || !strings.Contains(string(data), s.host(name).Address().String()+",") {
		s.t.Errorf("the cluster file doesn't contain %s: %v\n%s", name, err, data)
	}
}

// keepPodNetwork saves the CNI files that the lab puts on its hosts, because ha eject deletes them.
func (s *site) keepPodNetwork(name string) {
	s.t.Helper()
	s.sh(name, "cd / && tar -cf /root/pod-network.tar $(ls -d etc/cni opt/cni 2>/dev/null) --files-from /dev/null")
}

// restorePodNetwork restores the CNI files, and the other files that the lab's hosts need before they join.
func (s *site) restorePodNetwork(name string) {
	s.t.Helper()
	s.sh(name, "tar -C / -xf /root/pod-network.tar")
	s.must(s.RestoreFiles(s.t.Context()))
}

// checkLeaseIsRespected acquires the Lease like another command. ha eject must not run at the same time.
func (s *site) checkLeaseIsRespected(name string) {
	s.t.Helper()
	_, release, err := s.api().LockOperation(s.t.Context(), "anna@laptop, boot 1, process 1: kubectl ha join", func(string) bool { return false })
	if err != nil {
		s.t.Fatal(err)
	}
	defer release()
	s.says(s.eject(4, name, "--yes"), "anna@laptop")
}
