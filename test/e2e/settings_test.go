//go:build e2e

package e2e

import (
	"fmt"
	"strings"
	"testing"
)

// staging is another cluster's section, in a file that Debian's unit only reads because of EXTRAOPTS. Its name is the same as one in
// many guides, and socat stands in for that cluster's API server.
const staging = `listen kube-api
    mode tcp
    bind 127.0.0.50:6443
    server staging 127.0.0.51:7443 check
`

// TestHostsWithOtherSettings creates and changes a control plane on hosts with a read-only /usr and without a network plugin. HAProxy
// also serves another cluster.
func TestHostsWithOtherSettings(t *testing.T) {
	first, second, third := guide[0], guide[1], guide[2]
	s := bareSite(t, first, second, third, "worker-1", loadBalancer+":haproxy")
	file := clusterFile{members: append(controllerWorker(first, second), worker("worker-1")...)}
	for i := range file.members {
		file.members[i].more = []string{"k0sInstallPath: /opt/bin/k0s", `hooks: {apply: {after: ["touch /root/after"]}}`}
	}
	for _, name := range append([]string{"worker-1"}, guide...) {
		s.sh(name, "mv /etc/cni/net.d/*.conflist /root; mount --bind /usr /usr && mount -o remount,bind,ro /usr && ! touch /usr/writable 2>/dev/null")
	}
	s.sh(loadBalancer, `mkdir /etc/haproxy/conf.d
cat >/etc/haproxy/conf.d/staging.cfg <<'END'
`+staging+`END
echo 'EXTRAOPTS="-f /etc/haproxy/conf.d"' >>/etc/default/haproxy
systemd-run --unit=staging socat TCP-LISTEN:7443,bind=127.0.0.51,fork,reuseaddr 'SYSTEM:echo staging'
systemctl restart haproxy`)
	other := func(after string) {
		t.Helper()
		s.sh(loadBalancer, "grep -q 127.0.0.51 /etc/haproxy/conf.d/staging.cfg")
		if got := s.sh(loadBalancer, "socat -u TCP:127.0.0.50:6443 -"); got != "staging" {
			t.Errorf("after %s, the other cluster's API responds %q", after, got)
		}
	}
	other("its start")

	s.write(file)
	if r := s.mustInit(); !s.simulated() && !strings.Contains(r.stdout+r.stderr, "network plugin") {
		t.Error("ha init must say that the Nodes wait for a network plugin")
	}
	s.checkServers(loadBalancer, first, second)
	s.sh(first, "test -x /opt/bin/k0s && test -e /root/after")
	other("ha init")

	file.members = append(file.members, member{name: third, role: "controller+worker", more: file.members[0].more})
	s.write(file)
	s.haJoin(0)
	s.checkServers(loadBalancer, guide...)
	s.backup(0, "--output-file", "backup.tar.gz")
	s.checkBackup(s.path("backup.tar.gz"))
	s.backup(0, "schedule", "--every", "6h", "--copy-command", `cp "$BACKUP" /root/copy.tar.gz`)
	s.sh(third, "systemctl start kubectl-ha-backup")
	s.eject(0, first, "--yes", "--skip-snapshot")
	s.checkServers(loadBalancer, second, third)
	for _, name := range []string{second, third, "worker-1"} {
		s.sh(name, "cp /root/*.conflist /etc/cni/net.d") // containerd only notices files that are written
	}
	s.status(0, "-f", s.path("cluster.yaml"), "--wait=2m")
	other("ha eject")
}

// TestHostsBehindNAT lists the controllers by addresses that belong to a gateway. Their Nodes have other names than the hosts.
func TestHostsBehindNAT(t *testing.T) {
	const gateway = "worker-9"
	s := newSite(t, guide[0], guide[1], loadBalancer, gateway)
	file := clusterFile{members: controllerWorker(guide[:2]...)}
	file.members[0].more, file.members[1].more = []string{"hostname: first"}, []string{"hostname: second"}
	s.write(file)
	s.sh(gateway, "sysctl -w net.ipv4.ip_forward=1 && iptables -t nat -A POSTROUTING -j MASQUERADE")
	public := s.host(gateway).Address()
	for _, name := range guide[:2] {
		own := s.host(name).Address()
		public = public.Next()
		s.sh(gateway, fmt.Sprintf("ip addr add %[1]s dev eth0 && iptables -t nat -A PREROUTING -d %[1]s -j DNAT --to-destination %s", public, own))
		s.editFile(fmt.Sprintf("address: %s,", own), fmt.Sprintf("address: %s, hostKey: ssh-ed25519 %s,", public, s.hostKey(name)))
	}
	s.mustInit()
	s.checkServers(loadBalancer, guide[:2]...)
	s.checkNodes("first", "second")
	s.status(0, "-f", "cluster.yaml", "--wait=1m")
	s.eject(0, public.String(), "--yes", "--skip-snapshot", "--allow-single")
	s.checkServers(loadBalancer, guide[0])
	s.checkNodes("first")
}
