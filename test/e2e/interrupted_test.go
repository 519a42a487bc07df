//go:build e2e

package e2e

import (
	"strings"
	"testing"
)

// TestInterrupted creates, changes and deletes a cluster that has everything. Each command is killed while its work is half
// done, and has to finish it in the next run. The simulator kills the commands at all other moments.
func TestInterrupted(t *testing.T) {
	const node = "worker-1"
	first, second, joiner := guide[0], guide[1], guide[2]
	balancers := []string{loadBalancer, secondBalancer}
	s := bareSite(t, first, second, joiner, node, loadBalancer+":haproxy", secondBalancer+":haproxy")
	s.sh(loadBalancer, `printf 'frontend web\n    bind :8080\n    http-request return status 200\n' `+
		`>>/etc/haproxy/haproxy.cfg && systemctl enable --now haproxy && systemctl reload haproxy`)
	const usersFiles = "cat /etc/haproxy/haproxy.cfg ~root/.ssh/authorized_keys ~ops/.ssh/authorized_keys; ls /etc/sudoers.d"
	before := s.sh(loadBalancer, usersFiles)
	s.sh(first, "mkdir -p /etc/k0s && touch /etc/k0s/mine")
	file := clusterFile{
		members: append(controllerWorker(first, second), worker(node)...), balancers: balancers, lbUser: "ops",
		address: s.virtualAddress(), more: []string{s.askForSyncer("")},
	}
	file.members[1].more = []string{"environment: {PROXY: hunter2}", `hooks: {apply: {after: ["touch /root/after"]}}`}
	s.write(file)
	run := func(name string, f func(s *site)) {
		if !t.Run(name, func(t *testing.T) { f(s.in(t)) }) {
			t.FailNow()
		}
	}

	run("init", func(s *site) {
		s.killedAt("install-k0s: copying", haInit) // leaves partial files
		s.killedAt("join: joining", haInit)        // leaves a join token
		s.mustInit()
		s.sh(second, "test -e /root/after")
		s.checkControlPlane(2)
		s.checkNodes(first, second, node)
		for _, name := range balancers {
			s.checkServers(name, first, second)
		}
		s.activeBalancer()
		s.says(s.mustInit(), "Nothing changed")
		s.checkNoToken(second)
	})
	// The next run begins while the new member's API server is still starting, and the cluster file doesn't list the host.
	run("join", func(s *site) {
		address := s.host(joiner).Address().String()
		s.killedAt("join: waiting", haJoin, address)
		s.sh(joiner, "until pkill -STOP kube-apiserver; do sleep 0.1; done; systemd-run --on-active=35s pkill -CONT kube-apiserver")
		s.says(s.status(1, "-f", "cluster.yaml"), "kubectl ha join "+address+" -f cluster.yaml")
		s.haJoin(0, address)
		s.checkEntry(joiner)
		s.checkNoToken(joiner)
		s.checkControlPlane(3)
		s.checkServers(loadBalancer, guide...)
	})
	run("eject", func(s *site) {
		args := []string{joiner, "--yes", "--snapshot=etcd.db"}
		s.killedAt("remove-member", haEject, args...) // k0s is stopped
		s.eject(0, args...)
		s.checkEjected(joiner, first, second)
		s.checkClean(joiner)
	})
	run("reset", func(s *site) {
		s.backup(0, "schedule", "--every", "6h")
		s.killedAt("reset-workers", haReset, confirmed) // neither etcd nor the load balancers work
		s.reset(0, confirmed)
		s.checkUninstalled(first, second, node, loadBalancer, secondBalancer)
		s.checkBackup(s.path(firstBackup))
		if after := s.sh(loadBalancer, usersFiles); after != before {
			s.t.Errorf("the load balancer had\n%s\nand now has\n%s", before, after)
		}
		s.sh(loadBalancer, "curl -fsS http://localhost:8080")
		s.sh(first, "test -e /etc/k0s/mine")
		for _, name := range balancers {
			s.sh(name, "! systemctl is-active keepalived && ! ip -o addr | grep -wF "+s.virtualAddress())
		}
	})
}

// checkNoToken checks that there's no leftover join token on a host, and no partial file.
func (s *site) checkNoToken(name string) {
	s.t.Helper()
	if leftovers := s.sh(name, "ls /usr/local/bin/*.part-* /etc/k0s/*.part-* 2>/dev/null; cat /etc/k0s/kubectl-ha.token"); strings.Contains(leftovers, "part-") ||
		!strings.HasPrefix(leftovers, "#") {
		s.t.Errorf("leftovers on the host: %s", leftovers)
	}
}
