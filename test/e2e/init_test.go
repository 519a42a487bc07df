//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// guide lists the three controllers of the guide.
var guide = []string{"k0s-ch-sion-1", "k0s-at-vie-1", "k0s-de-fra-1"}

// maxMemory is how much memory ha init may use while it uploads about 300 MB to all hosts in parallel.
const maxMemory = 150 << 20

func TestBareHostsBecomeAHighlyAvailableControlPlane(t *testing.T) {
	t.Parallel()
	s := bareSite(t, "guide", "worker-1")
	file := clusterFile{members: append(append(controllerWorker(guide[:2]...), controller(guide[2])...), worker("worker-1")...)}
	file.members[0].more = []string{
		`hooks: {apply: {before: ["touch /root/before"], after: ["touch /root/after"]}}`,
		`files: [{name: motd, data: "ours\n", dst: /etc/motd.d/ours, perm: "0640"}]`,
	}
	file.members[2].user = "ops" // with sudo
	file.members[2].more = []string{
		`environment: {LAB_SECRET: "hunter2 'or' \"so\""}`,
		`files: [{src: "http://me:hunter2@127.0.0.1:8080/x", dst: /root/downloaded}]`,
		`hooks: {apply: {after: ["true hunter2"]}}`,
	}
	s.write(file)
	s.serveSecretly(guide[2])

	if r := s.mustInit(); r.maxRSS > maxMemory {
		t.Errorf("ha init used %d MB of memory, more than %d MB", r.maxRSS>>20, maxMemory>>20)
	}
	s.checkControlPlane(3)
	s.checkNodes(guide[0], guide[1], "worker-1")
	s.checkServers(loadBalancer, guide...)
	s.checkCertificate()
	s.sh(guide[0], "test -e /root/before && test -e /root/after")
	if got := s.sh(guide[0], "stat -c %a /etc/motd.d/ours && cat /etc/motd.d/ours"); got != "640\nours" {
		t.Errorf("/etc/motd.d/ours: got %q", got)
	}
	if info, err := os.Stat(s.path("kubeconfig")); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("only the owner must be able to read the kubeconfig: %v, %v", info, err)
	}
	if server := s.sh("worker-1", "grep server: /var/lib/k0s/kubelet.conf"); !strings.Contains(server, s.lbAddress()) {
		t.Errorf("the worker's kubelet connects to %s, not to the load balancer", server)
	}

	s.checkSecret(guide[2])
	t.Run("second run", func(t *testing.T) {
		s := s.in(t)
		before := s.fingerprint()
		r := s.mustInit()
		if !strings.Contains(r.stdout, "Nothing changed") {
			t.Errorf("a second run must say that it changed nothing: %s", r.stdout)
		}
		t.Logf("the second run took %s", r.took.Round(time.Millisecond))
		// This file doesn't contain the load balancer. ha init has to use the SSH key of the controllers for it.
		document, _, _ := strings.Cut(s.text(clusterFile{members: file.members, balancers: []string{loadBalancer}}), "---\n")
		if err := os.WriteFile(s.path("without-balancer.yaml"), []byte(document), 0o600); err != nil {
			t.Fatal(err)
		}
		dry := s.run(t.Context(), haInit, "-f", "without-balancer.yaml", "--lb", "root@"+s.lbAddress(), "--dry-run=client")
		if dry.code != 0 {
			t.Errorf("--lb: exit code %d: %s", dry.code, dry.stderr)
		}
		if after := s.fingerprint(); after != before {
			t.Errorf("the second run changed something: before\n%s\nafter\n%s", before, after)
		}
	})
}

// serveSecretly serves a file on the host. The server reads the request up to its empty line, saves the output of ps, and
// responds.
func (s *site) serveSecretly(name string) {
	s.t.Helper()
	s.sh(name, `printf '%s\n' '#!/bin/sh' 'grep -qx .' 'ps axww -o args >/root/ps' 'printf "HTTP/1.0 200 OK\r\n\r\nours"' >/root/serve
chmod 755 /root/serve
systemd-run --unit=web socat TCP-LISTEN:8080,fork,reuseaddr EXEC:/root/serve`)
}

// checkSecret checks that k0s gets the secret, and that only root can see it.
func (s *site) checkSecret(name string) {
	s.t.Helper()
	s.sh(name, "systemctl stop web")
	if got := s.sh(name, "grep -q curl /root/ps && cat /root/downloaded"); got != "ours" {
		s.t.Errorf("the downloaded file: got %q", got)
	}
	const environment = `tr '\0' '\n' </proc/$(systemctl show -p MainPID --value k0scontroller)/environ | grep ^LAB_SECRET=`
	if got := s.sh(name, environment); got != `LAB_SECRET=hunter2 'or' "so"` {
		s.t.Errorf("the environment of k0s: got %q", got)
	}
	if seen := s.sh(name, `grep "h[u]nter2" /root/ps
systemctl show k0scontroller | grep "h[u]nter2"
journalctl -q --no-pager | grep "h[u]nter2"
find /etc /run /var/log -xdev -type f -perm -o=r -exec grep -l "h[u]nter2" {} + 2>/dev/null
true`); seen != "" {
		s.t.Errorf("all users can see the secret:\n%s", seen)
	}
}

// TestFewControllersBehindTwoLoadBalancers creates a control plane with one controller, adds a second one, and removes it. The cluster file
// has only a name for the second one, and another name for its Node. TestFaults starts with five.
func TestFewControllersBehindTwoLoadBalancers(t *testing.T) {
	t.Parallel()
	s := newSite(t, guide[0], guide[1], loadBalancer+":haproxy", secondBalancer+":haproxy")
	file := clusterFile{
		members:   controller(guide[0]),
		balancers: []string{loadBalancer, secondBalancer},
		more:      []string{"address: " + s.lbAddress(), "check: tls"},
	}
	s.write(file)
	s.sh(secondBalancer, "cp /etc/haproxy/haproxy.cfg /root/original.cfg")
	s.mustInit()
	s.checkControlPlane(1)
	s.checkServers(loadBalancer, guide[0])
	s.checkServers(secondBalancer, guide[0])

	file.members = append(file.members, member{name: guide[1], role: "controller+worker", alias: true, more: []string{"hostname: prod-2"}})
	s.write(file)
	if r := s.mustInit(); !strings.Contains(r.stdout, "2 controllers and can't tolerate") {
		t.Errorf("ha init must say that two controllers tolerate no failure")
	}
	s.checkControlPlane(2)
	s.checkNodes("prod-2")

	// ha recover needs a configured HAProxy, so ha init has to set one up without a quorum.
	s.sh(secondBalancer, "cp /root/original.cfg /etc/haproxy/haproxy.cfg && systemctl restart haproxy")
	s.must(s.host(guide[1]).Kill(t.Context()))
	r := s.haInit()
	t.Log(r.stderr)
	if s.says(r, "only the load balancer", "ha recover"); r.code == 0 {
		t.Error("ha init must fail without a quorum")
	}
	s.checkServers(secondBalancer, guide[0])
	s.must(s.host(guide[1]).Start(t.Context()))
	s.checkControlPlane(2)
	s.mustInit()
	s.checkServers(loadBalancer, guide[:2]...)
	s.checkServers(secondBalancer, guide[:2]...)

	s.eject(0, "prod-2", "--yes", "--skip-snapshot", "--allow-single")
	s.checkControlPlane(1)
	s.checkNodes()
}

func (s *site) lbAddress() string { return s.host(loadBalancer).Address().String() }

// checkControlPlane waits until the API lists n etcd members that have joined. k0s must list the same number.
func (s *site) checkControlPlane(n int) {
	s.t.Helper()
	s.eventually(fmt.Sprintf("%d members have joined", n), func(ctx context.Context) error {
		members, err := s.api().EtcdMembers(ctx)
		if err != nil {
			return err
		}
		joined := 0
		for _, m := range members {
			if m.Joined {
				joined++
			}
		}
		if joined != n || len(members) != n {
			return fmt.Errorf("%d of %d EtcdMembers have joined, want %d", joined, len(members), n)
		}
		return nil
	})
	list := s.sh(guide[0], "k0s etcd member-list 2>/dev/null")
	if got := strings.Count(list, ":2380"); got != n {
		s.t.Errorf("k0s lists %d etcd members, want %d: %s", got, n, list)
	}
}

// checkNodes checks that exactly these Nodes are ready. It only waits for those whose kubelet seems to have stopped.
//
// k0s v1.36 can create the Lease of a new Node without a renewTime (pkg/autopilot/controller/signal/k0s/init.go). If
// kube-controller-manager sees that, it ignores the renewals, and marks the Node as unknown once, 50 s later.
func (s *site) checkNodes(names ...string) {
	s.t.Helper()
	var got []string
	s.eventually("the kubelets report", func(ctx context.Context) error {
		nodes, err := s.api().Nodes(ctx)
		s.must(err)
		got = nil
		for _, n := range nodes {
			if n.Ready {
				got = append(got, n.Name)
			} else if slices.Contains(names, n.Name) && strings.Contains(n.Problem, "stopped posting node status") {
				return fmt.Errorf("%s: %s", n.Name, n.Problem)
			}
		}
		return nil
	})
	if !sameSet(got, names) {
		s.t.Errorf("ready Nodes: got %q, want %q", got, names)
	}
}

func sameSet(a, b []string) bool {
	count := map[string]int{}
	for _, x := range a {
		count[x]++
	}
	for _, x := range b {
		count[x]--
	}
	for _, n := range count {
		if n != 0 {
			return false
		}
	}
	return true
}

// checkServers checks in HAProxy's statistics that exactly these hosts are up in each of the three backends. It compares
// addresses, because controllers that joined later use spare servers with generic names. No server may have the name of another
// host.
func (s *site) checkServers(balancer string, names ...string) {
	s.t.Helper()
	s.checkBackends(balancer, map[string]string{"kubeAPI_backend": "6443", "konnectivity_backend": "8132", "controllerJoinAPI_backend": "9443"},
		names...)
}

// checkBackends does the same as checkServers for some of the backends. ports contains the port of each.
func (s *site) checkBackends(balancer string, ports map[string]string, names ...string) {
	s.t.Helper()
	for backend, port := range ports {
		want := make([]string, len(names))
		for i, name := range names {
			want[i] = net.JoinHostPort(s.host(name).Address().String(), port)
		}
		var up []string
		for server, fields := range s.stats(balancer, backend) {
			if !strings.HasPrefix(fields["status"], "UP") {
				continue
			}
			up = append(up, fields["addr"])
			for _, h := range s.Hosts() {
				if h.Name() == server && fields["addr"] != net.JoinHostPort(h.Address().String(), port) {
					s.t.Errorf("%s on %s: %s has the name %s", backend, balancer, fields["addr"], server)
				}
			}
		}
		if !sameSet(up, want) {
			s.t.Errorf("%s on %s: servers up are %q, want %q", backend, balancer, up, want)
		}
	}
}

// fingerprint returns everything that must stay the same if a run changes nothing: files, their times, and process IDs.
func (s *site) fingerprint() string {
	s.t.Helper()
	var b strings.Builder
	for _, h := range s.Hosts() {
		out := s.sh(h.Name(), `stat -c '%n %Y %i' /etc/k0s/* /etc/haproxy/haproxy.cfg /etc/kubectl-ha/* `+
			`/var/lib/k0s/kubelet.conf /usr/local/bin/k0s 2>/dev/null | sort; `+
			`systemctl show -p MainPID -p ActiveEnterTimestamp haproxy k0scontroller k0sworker; pgrep -x haproxy || true`)
		fmt.Fprintf(&b, "%s\n%s\n", h.Name(), out)
	}
	return b.String()
}
