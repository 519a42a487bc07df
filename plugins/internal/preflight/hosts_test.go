package preflight

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
)

// observed returns all hosts and their load balancer.
func observed(t *testing.T, w *machinetest.World) (*controlplane.Scope, *loadbalancer.LoadBalancer) {
	t.Helper()
	hosts := observetest.New(t, w, nil, nil)
	cp := hosts.Scope()
	return cp, hosts.LoadBalancer(cp)
}

func checkRoutes(t *testing.T, w *machinetest.World) []error {
	t.Helper()
	cp, lb := observed(t, w)
	return Routes(t.Context(), cp, lb)
}

// named is a host that only has a name.
type named struct {
	machine.Conn
	name string
}

func (n named) Name() string { return n.name }

func TestCheckClocks(t *testing.T) {
	for name, c := range map[string]struct {
		offsets []time.Duration // of the three controllers, the worker and the load balancer
		within  time.Duration
		want    []string
	}{
		"equal":                                 {[]time.Duration{0, 0, 0, 0, 0}, 0, nil},
		"only this machine's clock is wrong":    {[]time.Duration{time.Hour, time.Hour, time.Hour, time.Hour, time.Hour}, 0, nil},
		"small differences":                     {[]time.Duration{0, time.Second, -time.Second, 4 * time.Second, 0}, 0, nil},
		"one is ahead":                          {[]time.Duration{0, time.Minute, 0, 0, 0}, 0, []string{"cp2 is off by 1m0s"}},
		"one is behind":                         {[]time.Duration{0, 0, 0, 0, -time.Minute}, 0, []string{"10.10.4.10 is off by 1m0s"}},
		"two are wrong":                         {[]time.Duration{-time.Minute, time.Minute, 0, 0, 0}, 0, []string{"cp1 and cp2"}},
		"measurement isn't accurate enough":     {[]time.Duration{0, 6 * time.Second, 0, 0, 0}, time.Second, nil},
		"inaccurate measurement, but far apart": {[]time.Duration{0, time.Minute, 0, 0, 0}, time.Second, []string{"cp2"}},
		"centuries apart":                       {[]time.Duration{0, 1 << 62, 0, 0, -(1 << 61)}, 0, []string{"cp2 and 10.10.4.10"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			for i, address := range []string{"10.10.0.2", "10.10.1.2", "10.10.2.2", "10.10.20.2", "10.10.4.10"} {
				w.Hosts[address].State.ClockOffset, w.Hosts[address].State.ClockOffsetError = c.offsets[i], c.within
			}
			machinetest.ExpectProblems(t, checkClocks(observed(t, w)), c.want...)
		})
	}
}

func TestComparePair(t *testing.T) {
	addr := netip.MustParseAddr
	machineOf := func(name, hostname, address string, others ...string) *machine.Machine {
		m := &machine.Machine{
			Entry:   &config.HostEntry{},
			Address: addr(address),
			Conn:    named{name: name},
			Facts:   &host.Facts{Hostname: hostname},
		}
		for _, a := range append(others, address) {
			m.Facts.Addresses = append(m.Facts.Addresses, addr(a))
		}
		return m
	}
	nodeOf := func(name string, m *machine.Machine) *machine.Machine {
		m.Entry.Hostname = name
		return m
	}
	withID := func(id string, m *machine.Machine) *machine.Machine {
		m.Entry.Role, m.Facts.MachineID, m.New = config.RoleController, id, true
		return m
	}
	for name, c := range map[string]struct {
		a, b *machine.Machine
		want []string
	}{
		"different hosts": {machineOf("a", "cp1", "10.0.0.1"), machineOf("b", "cp2", "10.0.0.2"), nil},
		"same host with two addresses": {
			machineOf("a", "cp1", "10.0.0.1", "192.0.2.1"), machineOf("b", "cp1", "192.0.2.1", "10.0.0.1"),
			[]string{"a and b are the same host (both have 10.0.0.1)"},
		},
		"same host with IPv4 and IPv6": {
			machineOf("a", "cp1", "10.0.0.1", "fd00::1"), machineOf("b", "cp1", "fd00::1", "10.0.0.1"),
			[]string{"are the same host"},
		},
		"same address of Docker's bridge": {
			machineOf("a", "cp1", "10.0.0.1", "172.17.0.1"), machineOf("b", "cp2", "10.0.0.2", "172.17.0.1"), nil,
		},
		"virtual machines, each behind its own NAT": {
			machineOf("a", "vm1", "10.0.2.15", "192.168.56.11"), machineOf("b", "vm2", "10.0.2.15", "192.168.56.12"),
			[]string{"a and b both have the address 10.0.2.15, so the other hosts can't tell them apart: set privateAddress or privateInterface"},
		},
		"same machine ID": {
			withID("0123", machineOf("a", "cp1", "10.0.0.1")), withID("0123", machineOf("b", "cp2", "10.0.0.2")),
			[]string{"a and b have the same /etc/machine-id"},
		},
		"different machine IDs": {
			withID("0123", machineOf("a", "cp1", "10.0.0.1")), withID("4567", machineOf("b", "cp2", "10.0.0.2")), nil,
		},
		"same hostname in upper and lower case": {
			machineOf("a", "CP", "10.0.0.1"), machineOf("b", "cp", "10.0.0.2"), []string{`a and b both have the hostname "cp"`},
		},
		"same hostname, but different Nodes": {
			nodeOf("w-1", machineOf("a", "debian", "10.0.0.1")), nodeOf("w-2", machineOf("b", "debian", "10.0.0.2")), nil,
		},
		"same Node": {
			nodeOf("w-1", machineOf("a", "w1", "10.0.0.1")), machineOf("b", "W-1", "10.0.0.2"), []string{`both have the hostname "w-1"`},
		},
		"controllers with the same hostname": {
			withID("0123", nodeOf("cp-1", machineOf("a", "debian", "10.0.0.1"))), withID("4567", nodeOf("cp-2", machineOf("b", "debian", "10.0.0.2"))),
			[]string{`both have the hostname "debian"`},
		},
	} {
		t.Run(name, func(t *testing.T) { machinetest.ExpectProblems(t, comparePair(c.a, c.b), c.want...) })
	}
}

func TestCheckHostsFindsWrongPrivateAddress(t *testing.T) {
	w := machinetest.New(t, strings.Replace(machinetest.ClusterFile, "{address: 10.10.1.2, user: root}}", "{address: 10.10.1.2, user: root}, privateAddress: 10.10.9.9}", 1))
	w.Hosts["10.10.1.2"] = w.Hosts["10.10.9.9"]
	w.Hosts["10.10.1.2"].State.Addresses = []netip.Addr{netip.MustParseAddr("10.10.1.2")}
	machinetest.ExpectProblems(t, Hosts(observed(t, w)), "root@10.10.1.2:22: none of its interfaces has the address 10.10.9.9")
}

func TestCheckPorts(t *testing.T) {
	for name, c := range map[string]struct {
		change func(w *machinetest.World)
		want   []string
	}{
		"free ports": {func(*machinetest.World) {}, nil},
		"all ports of a controller": {
			func(w *machinetest.World) {
				for _, port := range []int{22, 2379, 2380, 6443, 8132, 9443, 10250} {
					w.Hosts["10.10.0.2"].State.ListeningTCP[port] = "x"
				}
			},
			[]string{"port 2379", "port 2380", "port 6443", "port 8132", "port 9443", "port 10250"},
		},
		"controller without a kubelet": {func(w *machinetest.World) { w.Hosts["10.10.2.2"].State.ListeningTCP[10250] = "x" }, nil},
		"worker only needs the kubelet's port": {
			func(w *machinetest.World) {
				w.Hosts["10.10.20.2"].State.ListeningTCP[6443] = "x"
				w.Hosts["10.10.20.2"].State.ListeningTCP[10250] = ""
			},
			[]string{"root@10.10.20.2:22: port 10250, which k0s needs, is in use by another process"},
		},
		"k0s uses its own port": {
			func(w *machinetest.World) {
				w.Hosts["10.10.0.2"].State.Services[k0s.ControllerService] = "active"
				w.Hosts["10.10.0.2"].State.ListeningTCP[6443] = "kube-apiserver"
			}, nil,
		},
		"HAProxy uses its own port": {func(w *machinetest.World) { w.Hosts["10.10.4.10"].State.ListeningTCP[6443] = "haproxy" }, nil},
		"nginx on the load balancer": {
			func(w *machinetest.World) { w.Hosts["10.10.4.10"].State.ListeningTCP[9443] = "nginx" },
			[]string{"root@10.10.4.10:22: port 9443, which HAProxy needs, is in use by nginx"},
		},
		"other process on the statistics page's port": {
			func(w *machinetest.World) { w.Hosts["10.10.4.10"].State.ListeningTCP[9000] = "php-fpm" },
			[]string{"root@10.10.4.10:22: port 9000, which HAProxy's statistics page needs, is in use by php-fpm: stop it, or set spec.stats.listen"},
		},
		"HAProxy's own statistics page": {func(w *machinetest.World) { w.Hosts["10.10.4.10"].State.ListeningTCP[9000] = "haproxy" }, nil},
		"disabled statistics page": {
			func(w *machinetest.World) {
				w.Hosts["10.10.4.10"].State.ListeningTCP[9000] = "php-fpm"
				w.File.LoadBalancer.Stats.Disabled = true
			}, nil,
		},
		"controller as load balancer": {
			func(w *machinetest.World) {
				w.Hosts["10.10.4.10"].State.Addresses = append(w.Hosts["10.10.4.10"].State.Addresses, netip.MustParseAddr("10.10.0.2"))
			},
			[]string{"root@10.10.4.10:22: it's both a controller (root@10.10.0.2:22) and a load balancer"},
		},
		"worker as load balancer": {
			func(w *machinetest.World) {
				w.Hosts["10.10.4.10"].State.Addresses = append(w.Hosts["10.10.4.10"].State.Addresses, netip.MustParseAddr("10.10.20.2"))
			}, nil,
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			c.change(w)
			machinetest.ExpectProblems(t, checkPorts(observed(t, w)), c.want...)
		})
	}
}

func TestCheckRoutes(t *testing.T) {
	unreachable := func(addresses ...string) func(network, address string) (net.Conn, error) {
		return func(_, address string) (net.Conn, error) {
			for _, a := range addresses {
				if a == address {
					return nil, fmt.Errorf("dialing %s: ssh: rejected: connect failed (No route to host)", address)
				}
			}
			return nil, errors.New("ssh: rejected: connect failed (Connection refused)")
		}
	}
	w := machinetest.New(t, machinetest.ClusterFile)
	machinetest.ExpectProblems(t, checkRoutes(t, w))

	w.Hosts["10.10.0.2"].Dial = unreachable("10.10.1.2:2380")
	w.Hosts["10.10.4.10"].Dial = unreachable("10.10.2.2:6443", "10.10.2.2:2380")
	w.Hosts["10.10.20.2"].Dial = unreachable("10.10.4.10:8132", "10.10.4.10:9443")
	machinetest.ExpectProblems(t, checkRoutes(t, w),
		"root@10.10.0.2:22: it can't connect to 10.10.1.2:2380",
		"root@10.10.4.10:22: it can't connect to 10.10.2.2:6443",
		"root@10.10.20.2:22: it can't connect to 10.10.4.10:8132",
	)
	w.Hosts["10.10.1.2"].State.UFW, w.Hosts["10.10.2.2"].State.Firewalld = true, true
	machinetest.ExpectProblems(t, checkRoutes(t, w),
		"run `ufw allow 2380/tcp`", "run `firewall-cmd --permanent --add-port=6443/tcp && firewall-cmd --reload`", ":8132")
	w.Hosts["10.10.2.2"].Fail["run true"] = host.ErrDisconnected
	machinetest.ExpectProblems(t, checkRoutes(t, w), ":2380", "ops@10.10.2.2:22: connection lost", ":8132")
	// The file doesn't have the second controller's own address.
	w.Hosts["10.10.1.2"].State.Addresses = []netip.Addr{netip.MustParseAddr("192.168.0.2")}
	w.Hosts["10.10.0.2"].Dial = unreachable("192.168.0.2:2380")
	w.Hosts["10.10.4.10"].Dial, w.Hosts["10.10.20.2"].Dial = nil, nil
	machinetest.ExpectProblems(t, checkRoutes(t, w),
		"root@10.10.0.2:22: it can't connect to 192.168.0.2:2380, the address found on root@10.10.1.2:22: set privateAddress")
	w.Hosts["10.10.20.2"].Dial = unreachable("10.10.4.10:8132")
	// A later step opens the ports in the load balancer's firewalld.
	w.Hosts["10.10.4.10"].State.Firewalld = true
	w.Hosts["10.10.4.10"].Dial, w.Hosts["10.10.0.2"].Dial = nil, nil
	machinetest.ExpectProblems(t, checkRoutes(t, w))
}
