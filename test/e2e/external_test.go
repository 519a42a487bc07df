//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// externalHAProxy is the configuration of a load balancer that the user manages, before it has any servers.
const externalHAProxy = `defaults
    mode tcp
    balance leastconn
    timeout connect 2s
    timeout client 1h
    timeout server 1h
listen control-plane-6443
    bind :6443
listen control-plane-8132
    bind :8132
listen control-plane-9443
    bind :9443
`

// externalSite creates a lab in which HAProxy stands for a load balancer that kubectl-ha can't change. Its host belongs to the test, which
// configures it by hand. The cluster file only has its address.
func externalSite(t *testing.T, hosts ...string) *site {
	t.Helper()
	s := newSite(t, append(hosts, loadBalancer+":haproxy")...)
	if err := s.host(loadBalancer).WriteFile(t.Context(), "/etc/haproxy/haproxy.cfg", []byte(externalHAProxy), 0o644); err != nil {
		t.Fatal(err)
	}
	s.sh(loadBalancer, "systemctl restart haproxy")
	return s
}

// writeExternal writes a cluster file with these controllers and the external load balancer. The arguments in more are lines for the
// LoadBalancer's spec.
func (s *site) writeExternal(controllers []string, more ...string) {
	s.t.Helper()
	text, _, _ := strings.Cut(s.text(clusterFile{members: controller(controllers...), balancers: []string{loadBalancer}}), "---\n")
	text += "---\napiVersion: kubectl-ha.io/v1alpha1\nkind: LoadBalancer\nspec:\n  address: " + s.lbAddress() + "\n"
	for _, line := range more {
		text += "  " + line + "\n"
	}
	if err := os.WriteFile(s.path("cluster.yaml"), []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

// documentedProgram writes the documentation's example of spec.command to the site's folder. It connects to the lab's load balancer.
func (s *site) documentedProgram() string {
	s.t.Helper()
	page, err := os.ReadFile("../../docs/how-to/external-load-balancer.md")
	if err != nil {
		s.t.Fatal(err)
	}
	_, program, _ := strings.Cut(string(page), "### Example: HAProxy\n")
	_, program, _ = strings.Cut(program, "\n    #!/bin/sh\n")
	program, _, found := strings.Cut("#!/bin/sh\n"+strings.ReplaceAll("\n"+program, "\n    ", "\n")[1:], "\nEND\n")
	const target = "ssh root@10.10.4.10 "
	if !found || !strings.Contains(program, target) {
		s.t.Fatalf("the page has no example for HAProxy: %s", program)
	}
	program = strings.Replace(program, target, "ssh -F '"+s.SSHConfig()+"' root@"+loadBalancer+" ", 1) + "\nEND\n"
	if err := os.WriteFile(s.path("change-load-balancer"), []byte(program), 0o700); err != nil {
		s.t.Fatal(err)
	}
	return "command: ./change-load-balancer"
}

// externalServers returns the names of the load balancer's servers for a port.
func (s *site) externalServers(port string) []string {
	s.t.Helper()
	out := s.sh(loadBalancer, "sed -n '/^listen control-plane-"+port+"$/,/^listen/s/^ *server \\([^ ]*\\) .*/\\1/p' /etc/haproxy/haproxy.cfg")
	return strings.Fields(out)
}

func (s *site) checkExternalServers(names ...string) {
	s.t.Helper()
	for _, port := range []string{"6443", "8132", "9443"} {
		if got := s.externalServers(port); !sameSet(got, names) {
			s.t.Errorf("the load balancer's servers for port %s are %q, want %q", port, got, names)
		}
	}
}

// TestExternalLoadBalancer creates a control plane behind a load balancer that only the user's program can change. Under load, a controller
// joins, and another one leaves.
func TestExternalLoadBalancer(t *testing.T) {
	t.Parallel()
	s := externalSite(t, guide...)
	command := s.documentedProgram()
	s.writeExternal(guide[:2], command)
	s.mustInit()
	s.checkControlPlane(2)
	s.checkExternalServers(guide[:2]...)
	if r := s.mustInit(); !strings.Contains(r.stdout, "Nothing changed") {
		t.Error("a second run must change nothing")
	}

	s.underLoad(func() {
		s.haJoin(0, s.target(guide[2]))
		t.Run("update", func(t *testing.T) { s.in(t).updateEnvironment(guide...) })
		s.eject(0, guide[1], "--yes")
	})
	left := []string{guide[0], guide[2]}
	s.checkControlPlane(2)
	s.checkExternalServers(left...)
	if r := s.status(0, "-f", s.path("cluster.yaml"), "--wait=1m"); !strings.Contains(r.stdout, s.lbAddress()+" forwards to 2/2 controllers") {
		t.Errorf("ha status must show the load balancer:\n%s", r.stdout)
	}
}

// TestLoadBalancerChangedByHand has no program, so the commands say what to change, and wait for it.
func TestLoadBalancerChangedByHand(t *testing.T) {
	t.Parallel()
	s := externalSite(t, append(slices.Clone(guide), "cp4")...)
	s.documentedProgram()
	s.writeExternal(guide)
	// by runs the program for the controllers when the command asks for that.
	change := func(action string, names ...string) {
		for _, name := range names {
			if r := s.run(t.Context(), s.path("change-load-balancer"), action, name, s.host(name).Address().String()); r.code != 0 {
				t.Errorf("%s %s: %s", action, name, r.stderr)
			}
		}
	}
	follow := func(plugin, action, name string, args ...string) {
		t.Helper()
		changed := false
		r := s.follow(plugin, func(moment string) bool {
			if !changed && strings.Contains(moment, "load-balancer: waiting") {
				changed = true
				change(action, name)
			}
			return false
		}, args...)
		if r.code != 0 || !changed {
			t.Fatalf("%s: exit code %d, the load balancer was changed: %v", filepath.Base(plugin), r.code, changed)
		}
	}

	t.Run("a port isn't forwarded", func(t *testing.T) {
		s := s.in(t)
		s.sh(loadBalancer, "sed -i 's/bind :8132/bind 127.0.0.1:8132/' /etc/haproxy/haproxy.cfg && systemctl restart haproxy")
		if r := s.haInit(); r.code != 3 || strings.Count(r.stderr, "doesn't forward port 8132") != 3 {
			t.Errorf("exit code %d, want 3 and an error for each controller:\n%s", r.code, r.stderr)
		}
		s.sh(loadBalancer, "sed -i 's/bind 127.0.0.1:8132/bind :8132/' /etc/haproxy/haproxy.cfg && systemctl restart haproxy")
	})
	for _, name := range guide[1:] { // health checks keep traffic away from controllers that don't run yet
		change("add", name)
	}
	follow(haInit, "add", guide[0])
	s.checkControlPlane(3)

	s.underLoad(func() {
		follow(haJoin, "add", "cp4", s.target("cp4"))
		follow(haEject, "drain", guide[0], guide[0], "--yes", "--skip-snapshot")
	})
	s.checkExternalServers(guide[1], guide[2], "cp4")

	t.Run("nothing else would be left", func(t *testing.T) {
		s := s.in(t)
		change("remove", guide[1], guide[2])
		s.refuses("doesn't forward ports 6443, 8132 and 9443 to any of the other controllers", "cp4")
		change("add", guide[1], guide[2])
	})
	t.Run("dead controller", func(t *testing.T) {
		s := s.in(t)
		if err := s.host("cp4").Kill(t.Context()); err != nil {
			t.Fatal(err)
		}
		saved, err := s.api().SavedFile(t.Context())
		if err != nil || strings.Contains(saved, "command") {
			t.Errorf("the ConfigMap must not contain a command: %v\n%s", err, saved)
		}
		s.writeConfigMap(saved + "  command: " + s.path("change-load-balancer") + "\n")
		r := s.byKubeconfig(haEject, 0, "cp4", "--yes", "--skip-snapshot")
		if !strings.Contains(r.stderr, "still has cp4 ("+s.host("cp4").Address().String()+"), remove it there") {
			t.Error("the output must say what to change")
		}
		s.checkExternalServers(guide[1], guide[2], "cp4")
	})
}

// writeDirect writes a cluster file without a LoadBalancer document. k0s has this externalAddress, or else node-local load balancing.
func (s *site) writeDirect(controllers []string, address string) {
	s.t.Helper()
	text, _, _ := strings.Cut(s.text(clusterFile{members: controllerWorker(controllers...), balancers: controllers[:1], address: address}), "---\n")
	if address == "" {
		text = regexp.MustCompile(`(?m)^.*externalAddress.*\n`).ReplaceAllString(text, "")
		text = strings.Replace(text, "network: {", "network: {nodeLocalLoadBalancing: {enabled: true}, ", 1)
	}
	if err := os.WriteFile(s.path("cluster.yaml"), []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

// TestWithoutLoadBalancer creates a control plane with nothing in front of it, and removes the controller that kubectl uses.
func TestWithoutLoadBalancer(t *testing.T) {
	t.Parallel()
	first, second := guide[0], guide[1]
	s := newSite(t, first, second)
	s.writeDirect([]string{first}, "")
	s.mustInit()
	if r := s.mustInit(); !strings.Contains(r.stdout, "Nothing changed") {
		t.Error("a second run must change nothing")
	}
	s.haJoin(0, s.target(second))
	s.checkControlPlane(2)
	s.updateEnvironment(first, second)

	s.keepPodNetwork(first)
	r := s.eject(0, first, "--yes", "--skip-snapshot", "--allow-single", "--kubeconfig", s.path("kubeconfig"))
	if next := "--server=https://" + s.host(second).Address().String() + ":6443"; !strings.Contains(r.stdout, next) {
		t.Errorf("the output must say how to use another controller: %s", next)
	}
	s.mustInit() // writes a kubeconfig for the remaining controller
	s.restorePodNetwork(first)
	s.byKubeconfig(haJoin, 0, s.target(first))
	s.checkControlPlane(2)
}

// TestAddressOnControllers creates a control plane whose address is assigned by the user's own keepalived, once an API server runs. Then the
// controller that has the address leaves.
func TestAddressOnControllers(t *testing.T) {
	t.Parallel()
	hosts := guide[:2]
	s := newSite(t, hosts...)
	for i, name := range hosts {
		config := fmt.Sprintf(`global_defs {
    script_user root
}
vrrp_script api {
    script "/usr/bin/curl -sk -o /dev/null https://127.0.0.1:6443/"
    interval 1
}
vrrp_instance api {
    interface eth0
    virtual_router_id 51
    unicast_src_ip %s
    unicast_peer {
        %s
    }
    virtual_ipaddress {
        %s/16
    }
    track_script {
        api
    }
}
`, s.host(name).Address(), s.host(hosts[1-i]).Address(), s.virtualAddress())
		s.sh(name, "apt-get update && apt-get install -y keepalived")
		if err := s.host(name).WriteFile(t.Context(), "/etc/keepalived/keepalived.conf", []byte(config), 0o644); err != nil {
			t.Fatal(err)
		}
		s.sh(name, "systemctl restart keepalived")
	}
	s.writeDirect(hosts[:1], s.virtualAddress())
	s.mustInit()
	if r := s.mustInit(); !strings.Contains(r.stdout, "Nothing changed") {
		t.Error("a second run must change nothing")
	}
	s.haJoin(0, s.target(hosts[1]))
	s.checkControlPlane(2)
	s.updateEnvironment(hosts...)
	holder := s.holder(hosts...)
	if r := s.status(0, "-f", s.path("cluster.yaml"), "--wait=1m"); !strings.Contains(r.stdout, s.virtualAddress()+" on "+holder) {
		t.Error("ha status must show who has the address")
	}
	s.eject(0, holder, "--yes", "--skip-snapshot", "--allow-single")
	if next := s.holder(hosts...); next == holder {
		t.Errorf("%s still has the address", holder)
	}
	if err := s.api().Ready(t.Context()); err != nil {
		t.Error(err)
	}
}
