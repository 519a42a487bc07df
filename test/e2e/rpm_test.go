//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"
)

// openPorts is the command in docs/how-to/rhel.md for controllers.
const openPorts = "firewall-cmd --permanent --add-port={2380,6443,8132,9443}/tcp && firewall-cmd --reload"

// usersKeepalived is what's left of the example in RHEL's package after a user has adapted it. vrrp_strict applies to all instances.
const usersKeepalived = `global_defs {
   router_id LVS_DEVEL
   vrrp_strict
}

vrrp_instance VI_1 {
    interface eth0
    virtual_router_id 51
    virtual_ipaddress {
        192.0.2.1
    }
}
`

// TestRPMHosts runs ha init on hosts that are similar to RHEL. One load balancer is new, and the other already uses keepalived.
func TestRPMHosts(t *testing.T) {
	t.Parallel()
	balancers := []string{loadBalancer, secondBalancer}
	s := newSite(t, guide[0]+":rpm", loadBalancer+":rpm", secondBalancer+":rpm")
	s.sh(secondBalancer, "dnf install -y keepalived")
	s.must(s.host(secondBalancer).WriteFile(t.Context(), "/etc/keepalived/keepalived.conf", []byte(usersKeepalived), 0o644))
	s.sh(secondBalancer, "systemctl enable --now keepalived")
	s.write(clusterFile{members: controller(guide[0]), balancers: balancers, lbUser: "ops", address: s.virtualAddress()})

	if r := s.haInit(); r.code != 3 || !strings.Contains(r.stderr, "allow that in the firewalls") {
		t.Errorf("ha init must report the ports that the controller's firewall blocks: exit code %d\n%s", r.code, r.stderr)
	}
	s.sh(guide[0], openPorts)
	for _, name := range balancers {
		s.awaitPort(name, "6443", syscall.EHOSTUNREACH)
	}
	s.mustInit()
	s.checkControlPlane(1)
	for _, name := range balancers {
		s.checkServers(name, guide[0])
		if got := s.sh(name, "dnf -q repoquery --installed --qf '%{name} %{from_repo}'"); got != "haproxy lab\nkeepalived lab\nsocat lab" {
			t.Errorf("dnf installed these packages on %s: %s", name, got)
		}
	}
	if got := s.sh(secondBalancer, "cat /etc/keepalived/keepalived.conf"); got != usersKeepalived+"include /etc/kubectl-ha/keepalived.conf" {
		t.Errorf("the user's keepalived.conf has changed:\n%s", got)
	}
	if r := s.mustInit(); !strings.Contains(r.stdout, "Nothing changed") {
		t.Error("a second run must change nothing")
	}

	// firewalld also accepts replies, so the standby has to forget the packets that it sent itself.
	active, standby := s.activeBalancer(), loadBalancer
	if active == loadBalancer {
		standby = secondBalancer
	}
	s.sh(standby, "conntrack -F")
	s.eventually("the standby accepts VRRP packets", func(context.Context) error {
		if s.sh(standby, "conntrack -L -p 112 -s "+s.host(active).Address().String()) == "" {
			return errors.New("not yet")
		}
		return nil
	})

	// Each load balancer restarts while it's active, so each gets the address once.
	for range balancers {
		s.must(s.host(s.activeBalancer()).Reboot(t.Context()))
		s.activeBalancer()
		s.eventually("the API is ready at the virtual address", func(ctx context.Context) error { return s.api().Ready(ctx) })
	}
	for _, name := range balancers {
		s.awaitPort(name, "6443", nil)
		s.awaitPort(name, "9000", syscall.EHOSTUNREACH) // HAProxy's statistics
	}
	if got := s.sh(loadBalancer, "ip -o addr show to 192.168.200.0/24"); got != "" {
		t.Errorf("%s has an address from keepalived's example: %s", loadBalancer, got)
	}
	s.eventually("the user's own instance has its address", func(context.Context) error {
		if s.sh(secondBalancer, "ip -o addr show to 192.0.2.1") == "" {
			return errors.New("not yet")
		}
		return nil
	})
}

// awaitPort waits until a connection from this machine to a port of a host has this result. firewalld causes EHOSTUNREACH.
func (s *site) awaitPort(name, port string, want error) {
	s.t.Helper()
	s.eventually(fmt.Sprintf("port %s of %s: %v", port, name, want), func(context.Context) error {
		conn, err := net.DialTimeout("tcp", net.JoinHostPort(s.host(name).Address().String(), port), 3*time.Second)
		if err == nil {
			conn.Close()
		}
		if !errors.Is(err, want) {
			return fmt.Errorf("got %w", err)
		}
		return nil
	})
}
