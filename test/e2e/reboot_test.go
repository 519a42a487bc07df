//go:build e2e

package e2e

import (
	"context"
	"slices"
	"strings"
	"testing"
)

// bootIDs returns the boot ID of each host.
func (s *site) bootIDs(names ...string) map[string]string {
	ids := map[string]string{}
	for _, name := range names {
		s.eventually(name+" runs", func(ctx context.Context) (err error) {
			ids[name], err = s.host(name).Exec(ctx, "cat /proc/sys/kernel/random/boot_id", nil)
			return err
		})
	}
	return ids
}

// reboots checks that exactly these hosts boot while act runs, and each one only once.
func (s *site) reboots(want []string, act func()) {
	s.t.Helper()
	count := func() map[string]int {
		counts := map[string]int{}
		for _, h := range s.Hosts() {
			s.bootIDs(h.Name())
			counts[h.Name()] = len(strings.Fields(s.sh(h.Name(), "cat /var/log/lab-boots")))
		}
		return counts
	}
	before := count()
	act()
	for name, after := range count() {
		if boots := after - before[name]; boots > 1 || boots == 1 != slices.Contains(want, name) {
			s.t.Errorf("%s has booted %d times, but only %q should, and only once", name, boots, want)
		}
	}
}

// TestReboot reboots three controllers, two load balancers and a worker.
func TestReboot(t *testing.T) {
	const node = "worker-1"
	s := newSite(t, "guide", secondBalancer, node)
	both := []string{loadBalancer, secondBalancer}
	s.write(clusterFile{members: append(controller(guide...), worker(node)...), balancers: both, address: s.virtualAddress()})
	s.mustInit()
	const readConfig = "cat /etc/haproxy/haproxy.cfg"
	config := s.sh(loadBalancer, readConfig)
	run := func(name string, f func(s *site)) {
		if !t.Run(name, func(t *testing.T) { f(s.in(t)) }) || s.sh(loadBalancer, readConfig) != config {
			t.Fatalf("after %q, HAProxy's configuration is:\n%s", name, s.sh(loadBalancer, "grep server /etc/haproxy/haproxy.cfg"))
		}
	}

	run("refused", func(s *site) {
		s.reboots(nil, func() {
			s.ha(haReboot, 0, "--if-needed")
			s.ha(haReboot, 0, "--dry-run")
			s.ha(haReboot, 3, "nowhere")
			s.sh(secondBalancer, "systemctl disable keepalived")
			s.says(s.ha(haReboot, 3), "systemctl enable keepalived")
			s.sh(secondBalancer, "systemctl enable keepalived")
			s.says(s.ha(haReboot, 1, "--run", "echo no such package; false"), "no such package")
		})
		s.checkUpdated()
	})
	run("if needed", func(s *site) {
		leader := s.etcdList(0).leader()
		s.sh(leader, "touch /run/reboot-required")
		s.says(s.status(0, "-f", "cluster.yaml"), "reboot --if-needed")
		s.sh(guide[0], "k0s kubectl cordon "+node)
		s.reboots([]string{leader, node}, func() {
			s.underLoadAt(s.virtualAddress(), func() {
				s.ha(haReboot, 0, "--if-needed", "--run", "[ $(hostname) != "+node+" ] || touch /run/reboot-required", leader, node)
			})
		})
		s.sh(guide[0], "k0s kubectl get node "+node+" | grep SchedulingDisabled && k0s kubectl uncordon "+node)
	})
	run("interrupted", func(s *site) {
		s.reboots(slices.Concat(guide, both, []string{node}), func() {
			s.killedAt("reboot-controllers: rebooting", haReboot, "--yes")
			s.ha(haReboot, 0)
		})
		s.checkSchedulable()
		s.checkUpdated()
	})
	run("maintenance", func(s *site) {
		for _, name := range []string{guide[0], s.activeBalancer(), node} {
			address := s.host(name).Address().String()
			s.ha(haMaintenance, 0, "start", name)
			s.says(s.haInit(), "out of service")
			s.must(s.host(name).Kill(s.t.Context()))
			s.says(s.status(0, "-f", "cluster.yaml", "--wait=1m"), "maintenance end")
			s.must(s.host(name).Start(s.t.Context()))
			s.ha(haMaintenance, 0, "end", address)
		}
		s.checkSchedulable()
		s.checkUpdated()
	})
	run("a host doesn't return", func(s *site) {
		const stayDown = "systemctl disable ssh"
		s.says(s.ha(haReboot, 1, "--run", stayDown, "--boot-timeout=20s", guide[1], node), guide[1]+" isn't back")
		s.says(s.status(1, "-f", "cluster.yaml"), "maintenance end "+guide[1])
		s.sh(guide[1], "systemctl enable --now ssh")
		s.ha(haMaintenance, 0, "end", guide[1])
		s.checkUpdated()
	})
}

// TestRebootSharedHost reboots a host that's both the load balancer and a worker.
func TestRebootSharedHost(t *testing.T) {
	s := newSite(t, guide[0], loadBalancer)
	s.write(clusterFile{members: append(controller(guide[0]), worker(loadBalancer)...)})
	s.mustInit()
	run := func(name string, f func(s *site)) { t.Run(name, func(t *testing.T) { f(s.in(t)) }) }
	const isCordoned = "k0s kubectl get node " + loadBalancer + " | grep SchedulingDisabled"
	// The line is outside of the managed block, so only HAProxy can tell that it's invalid.
	const spoil, repair = "sed -i '/^global/a nonsense' " + haproxyConfig, "sed -i /^nonsense/d " + haproxyConfig

	run("HAProxy wouldn't start", func(s *site) {
		defer s.sh(loadBalancer, repair)
		s.sh(loadBalancer, spoil)
		s.says(s.ha(haReboot, 3, "--dry-run"), "nonsense")
		s.says(s.ha(haMaintenance, 3, "start", loadBalancer), "nonsense")
		s.sh(loadBalancer, repair)
		s.reboots(nil, func() { s.says(s.ha(haReboot, 1, "--run", spoil, loadBalancer), "nonsense") })
		s.sh(loadBalancer, repair)
		s.ha(haMaintenance, 0, "end", loadBalancer)
		s.checkSchedulable()
	})
	run("one reboot with a drain", func(s *site) {
		s.reboots([]string{guide[0], loadBalancer}, func() {
			s.killedAt("reboot-load-balancers: rebooting", haReboot, "--yes")
			s.sh(guide[0], isCordoned)
			s.ha(haReboot, 0)
		})
		s.checkSchedulable()
	})
	run("maintenance", func(s *site) {
		s.ha(haMaintenance, 0, "start", s.lbAddress())
		s.sh(guide[0], isCordoned)
		s.ha(haMaintenance, 0, "end", loadBalancer)
		s.checkSchedulable()
		s.checkUpdated()
	})
}

// TestRebootBastion reboots a single controller, and the load balancer through which SSH reaches it.
func TestRebootBastion(t *testing.T) {
	name := guide[0]
	s := newSite(t, name, loadBalancer)
	s.write(clusterFile{members: controllerWorker(name)})
	s.editFile("      ssh: {", "      ssh: {bastion: {address: "+s.lbAddress()+", user: root, keyPath: "+s.KeyPath()+"}, ")
	s.mustInit()
	s.says(s.ha(haReboot, 3, "--yes=false"), "fewer than three controllers", "only one load balancer")
	s.reboots([]string{name, loadBalancer}, func() { s.ha(haReboot, 0) })
	s.checkUpdated()
	s.ha(haMaintenance, 0, "start", name)
	s.ha(haMaintenance, 0, "end", name)
	s.checkSchedulable()
	s.checkUpdated()
}
