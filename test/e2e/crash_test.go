//go:build e2e

package e2e

import (
	"os"
	"strings"
	"testing"
)

// TestKilledAtAnyStepAndRunAgainCompletes kills ha-init at every step, and at every action on a host within a step. It runs
// ha-init again each time, until a run completes.
func TestKilledAtAnyStepAndRunAgainCompletes(t *testing.T) {
	t.Parallel()
	s := bareSite(t, "guide", "worker-1", secondBalancer)
	file := clusterFile{
		members:   append(controllerWorker(guide...), worker("worker-1")...),
		balancers: []string{loadBalancer, secondBalancer}, address: s.virtualAddress(), more: []string{s.askForSyncer("")},
	}
	file.members[1].more = []string{`hooks: {apply: {after: ["touch /root/after"]}}`}
	s.write(file)
	r := s.killedEverywhere(haInit, []string{
		"hooks-before", "prepare", "allow-haproxy", "add-external-address",
		"repair-kubernetes-default", "clear-tokens", "repoint-workers",
		"await-api", "await-workers", // the hosts become ready while earlier steps are interrupted
	})
	if r.code != 0 {
		t.Fatal("ha-init failed")
	}
	s.sh(guide[1], "test -e /root/after")
	s.checkControlPlane(3)
	s.checkNodes(append([]string{"worker-1"}, guide...)...)
	s.checkServers(loadBalancer, guide...)
	s.checkServers(secondBalancer, guide...)
	s.activeBalancer()
	if r := s.mustInit(); !strings.Contains(r.stdout, "Nothing changed") {
		t.Errorf("the next run must change nothing: %s", r.stdout)
	}
	s.checkNoToken(guide[1])
	s.checkHelper("root", s.syncerKey())
}

// checkNoToken checks that there's no leftover join token on a host, and no partial file.
func (s *site) checkNoToken(name string) {
	s.t.Helper()
	if leftovers := s.sh(name, "ls /usr/local/bin/*.part-* /etc/k0s/*.part-* 2>/dev/null; cat /etc/k0s/kubectl-ha.token"); strings.Contains(leftovers, "part-") ||
		!strings.HasPrefix(leftovers, "#") {
		s.t.Errorf("leftovers on the host: %s", leftovers)
	}
}

// TestEjectKilledAtAnyStep does the same with ha-eject. It removes the controller that is etcd's leader, and then another one
// without interruption. Both must leave the same traces.
func TestEjectKilledAtAnyStep(t *testing.T) {
	t.Parallel()
	s := newSite(t, "guide")
	s.write(clusterFile{members: controllerWorker(guide...)})
	s.mustInit()
	s.checkControlPlane(3)

	victim := s.etcdList(0).leader()
	left := without(guide, victim)
	// After a kill, the newest connections are old enough, so the next run skips await-quiet. A healthy member needs neither of the others.
	r := s.killedEverywhere(haEject, []string{"await-quiet", "keep-data", "save-address"}, victim, "--yes", "--snapshot=etcd.db", "--timeout=1m")
	if r.code != 0 {
		t.Fatal("ha-eject failed")
	}
	s.checkEjected(victim, left...)
	s.checkClean(victim)
	s.etcdList(0)
	disturbed := s.traces(victim, left[0])

	other := left[1]
	s.eject(0, other, "--yes", "--snapshot=etcd.db", "--allow-single")
	s.checkEjected(other, left[0])
	if undisturbed := s.traces(other, left[0]); undisturbed != disturbed {
		t.Errorf("an uninterrupted run leaves\n%s\nbut an interrupted one leaves\n%s", undisturbed, disturbed)
	}
}

// TestJoinKilledAtAnyStep does the same with ha-join. One of the new hosts is in the cluster file and has hooks, the other one
// isn't in the file. Then cp4 joins without interruption, for comparison.
func TestJoinKilledAtAnyStep(t *testing.T) {
	t.Parallel()
	s := newSite(t, "guide", "cp4", "cp5:bare")
	file := clusterFile{members: controller(guide[:2]...)}
	file.members[1].more = []string{
		`hooks: {apply: {before: ["touch /root/before"], after: ["touch /root/after"]}}`,
		`files: [{name: motd, data: "ours\n", dst: /etc/motd.d/ours, perm: "0640"}]`,
	}
	s.write(clusterFile{members: controller(guide[0])})
	s.mustInit()
	s.write(file)
	named, unnamed := s.host(guide[1]).Address().String(), s.host(guide[2]).Address().String()
	r := s.killedEverywhere(haJoin, []string{"allow-syncer", "clear-tokens", "join-workers", "await-workers"}, named, unnamed, "--timeout=1m")
	if r.code != 0 {
		t.Fatal("ha-join failed")
	}
	s.checkControlPlane(3)
	s.checkServers(loadBalancer, guide...)
	s.sh(guide[1], "test -e /root/before && test -e /root/after && test -e /etc/motd.d/ours")
	for _, name := range guide[1:] {
		s.checkNoToken(name)
	}
	file.members = append(file.members, controller(guide[2])...)
	if got, err := os.ReadFile(s.path("cluster.yaml")); err != nil || string(got) != s.text(clusterFile{members: file.members, balancers: []string{loadBalancer}}) {
		t.Errorf("the cluster file: %v\n%s", err, got)
	}
	s.haJoin(0, s.host("cp4").Address().String())
	if disturbed, undisturbed := s.traces(guide[2], guide[0]), s.traces("cp4", guide[0]); undisturbed != disturbed {
		t.Errorf("an uninterrupted run leaves\n%s\nbut an interrupted one leaves\n%s", undisturbed, disturbed)
	}

	t.Run("slow start", func(t *testing.T) { s.in(t).rerunDuringStart("cp5") })
}

// rerunDuringStart kills ha-join when the new controller has joined etcd, and runs it again at once. The API server takes longer than usual to start.
// Until then, the controller isn't in the cluster file, but ha-status can connect to it.
func (s *site) rerunDuringStart(joiner string) {
	target := s.host(joiner).Address().String()
	s.killedAt("join: waiting", haJoin, target)
	s.sh(joiner, "until pkill -STOP kube-apiserver; do sleep 0.1; done; systemd-run --on-active=35s pkill -CONT kube-apiserver")
	s.says(s.status(1, "-f", "cluster.yaml"), "kubectl ha-join "+target+" -f cluster.yaml")
	s.haJoin(0, target)
	s.checkEntry(joiner)
	s.checkControlPlane(5)
}

// traces returns what exists of a host: its own files and services, and what HAProxy, etcd and the API contain. It replaces the
// host's name and address, so that the result can be compared with another host's. The etcd members come from the controller in
// by.
func (s *site) traces(name, by string) string {
	s.t.Helper()
	address := s.host(name).Address().String()
	all := s.sh(name, `find /etc/k0s /etc/systemd/system/k0s* /etc/systemd/system/*.wants/k0s* /etc/cni /opt/cni /var/lib/k0s -maxdepth 2 `+
		`-printf '%p %y %m %u\n' 2>/dev/null | sort; systemctl is-enabled k0scontroller; systemctl is-active k0scontroller; `+
		`cat /etc/k0s/k0s.yaml /etc/k0s/kubectl-ha.token /etc/systemd/system/k0scontroller.service 2>/dev/null; k0s version; true`)
	all += "\n" + s.sh(loadBalancer, `grep -w `+address+` /etc/haproxy/haproxy.cfg | sed 's/server [^ ]* /server /'; `+
		`echo 'show stat' | socat - /var/lib/haproxy/kubectl-ha.sock | grep `+address+`: | cut -d, -f1,18,19,20,74 | sed 's/[0-9]*$//'; true`)
	all += "\netcd: " + s.sh(by, `k0s etcd member-list 2>/dev/null | grep -o '"`+name+`":"[^"]*"' || true`)
	api := s.api()
	members, err := api.EtcdMembers(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	for _, m := range members {
		if m.Name == name {
			all += "\nEtcdMember at " + m.PeerAddress.String()
		}
	}
	nodes, err := api.ControlNodes(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	for _, n := range nodes {
		if n.Name == name {
			all += "\nControlNode"
		}
	}
	return strings.ReplaceAll(strings.ReplaceAll(all, address, "ADDRESS"), name, "NAME")
}
