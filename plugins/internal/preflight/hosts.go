// Package preflight has the checks that need a host, such as whether its ports are open. They change nothing.
package preflight

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Hosts returns the problems that prevent the hosts from forming a cluster: wrong addresses, duplicate hosts and
// names, wrong clocks, ports that are in use, and missing local files.
func Hosts(cp *controlplane.Scope, lb *loadbalancer.LoadBalancer) []error {
	var problems []error
	hosts := cp.Hosts()
	for i, m := range hosts {
		if !slices.Contains(m.Facts.Addresses, m.Address) {
			problems = append(problems, fmt.Errorf("%s: none of its interfaces has the address %s, which the other hosts would "+
				"use: correct privateAddress", m.Conn.Name(), m.Address))
		}
		for _, other := range hosts[:i] {
			problems = append(problems, comparePair(other, m)...)
		}
	}
	problems = append(problems, checkClocks(cp, lb)...)
	for _, m := range hosts {
		if m.Facts.InitSystem == "" {
			problems = append(problems, m.At(errors.New("it has no supported service manager: k0s needs systemd or OpenRC")))
		}
	}
	problems = append(problems, checkPorts(cp, lb)...)
	return append(problems, machine.CheckFiles(hosts)...)
}

func comparePair(a, b *machine.Machine) []error {
	for _, address := range []netip.Addr{a.Address, b.Address} {
		if !slices.Contains(a.Facts.Addresses, address) || !slices.Contains(b.Facts.Addresses, address) {
			continue
		}
		if !sameHost(a.Facts, b.Facts) {
			return []error{fmt.Errorf("%s and %s both have the address %s, so the other hosts can't tell them apart: "+
				"set privateAddress or privateInterface for both", a.Conn.Name(), b.Conn.Name(), address)}
		}
		return []error{fmt.Errorf("%s and %s are the same host (both have %s): remove one entry from the cluster file",
			a.Conn.Name(), b.Conn.Name(), address)}
	}
	names := [][2]string{{a.NodeName(), b.NodeName()}}
	if a.Entry.IsController() && b.Entry.IsController() {
		names = append(names, [2]string{a.Name(), b.Name()})
	}
	for _, name := range names {
		if name[0] == name[1] {
			return []error{fmt.Errorf("%s and %s both have the hostname %q: set different hostnames", a.Conn.Name(),
				b.Conn.Name(), name[0])}
		}
	}
	// k0s derives the konnectivity server's ID from the machine ID, and an agent connects only once to each ID (k0s,
	// pkg/component/controller/konnectivity.go). If both controllers are already running, that's no reason to stop.
	if id := a.Facts.MachineID; id != "" && id == b.Facts.MachineID && a.Entry.IsController() && b.Entry.IsController() &&
		(a.New || b.New) {
		return []error{fmt.Errorf("%s and %s have the same /etc/machine-id, which k0s uses to tell controllers "+
			"apart: generate a new one on one of them (rm /etc/machine-id /var/lib/dbus/machine-id; "+
			"systemd-machine-id-setup; reboot)", a.Conn.Name(), b.Conn.Name())}
	}
	return nil
}

// sameHost reports whether the facts are about the same host. Virtual machines can have the same private address, if
// each has its own NAT.
func sameHost(a, b *host.Facts) bool {
	return a.Hostname == b.Hostname && a.MachineID == b.MachineID &&
		!slices.ContainsFunc(a.Addresses, func(address netip.Addr) bool { return !slices.Contains(b.Addresses, address) })
}

// checkClocks compares the clocks of all hosts.
func checkClocks(cp *controlplane.Scope, lb *loadbalancer.LoadBalancer) []error {
	var hosts []health.Host
	for _, m := range cp.Hosts() {
		hosts = append(hosts, m.Observed())
	}
	for _, h := range lb.Hosts {
		hosts = append(hosts, machine.Observed(h.Entry.Conn, h.Facts, nil))
	}
	return health.CheckClocks(hosts).Errors()
}

// checkPorts returns an error for each process that uses a port of k0s or HAProxy.
func checkPorts(cp *controlplane.Scope, lb *loadbalancer.LoadBalancer) []error {
	var problems []error
	shared := lb.Config.Ports.List() // by controllers and load balancers
	for _, m := range cp.Hosts() {
		if m.Installed() {
			continue // k0s itself uses them
		}
		var needed []int
		if m.Entry.IsController() {
			needed = append([]int{2379, 2380}, shared...)
		}
		if m.Entry.RunsKubelet() {
			needed = append(needed, 10250)
		}
		for _, port := range needed {
			if process, taken := m.Facts.ListeningTCP[port]; taken {
				problems = append(problems, portTaken(m.Conn.Name(), port, process, "k0s"))
			}
		}
	}
	for _, h := range lb.Hosts {
		i := slices.IndexFunc(controlplane.Machines(cp.Controllers()), func(m *machine.Machine) bool {
			return slices.Contains(h.Facts.Addresses, m.Address)
		})
		if i >= 0 {
			problems = append(problems, fmt.Errorf("%s: it's both a controller (%s) and a load balancer on the same %s: use "+
				"another host", h.Conn.Name(), cp.Controllers()[i].Conn.Name(), health.PortList(shared)))
			continue
		}
		for _, port := range shared {
			if process, taken := h.Facts.ListeningTCP[port]; taken && process != "haproxy" {
				problems = append(problems, portTaken(h.Conn.Name(), port, process, "HAProxy"))
			}
		}
		if port := statsPort(lb.Config.Stats); port != 0 {
			if process, taken := h.Facts.ListeningTCP[port]; taken && process != "haproxy" {
				problems = append(problems, fmt.Errorf("%w, or set spec.stats.listen or spec.stats.disabled in the LoadBalancer",
					portTaken(h.Conn.Name(), port, process, "HAProxy's statistics page")))
			}
		}
	}
	return problems
}

// statsPort returns the port of HAProxy's statistics page, or 0 if the page is disabled.
func statsPort(stats config.Stats) int {
	_, text, err := net.SplitHostPort(stats.Listen)
	if err != nil || stats.Disabled {
		return 0
	}
	port, err := strconv.Atoi(text)
	if err != nil {
		return 0 // pkg/config rejects such a file
	}
	return port
}

func portTaken(where string, port int, process, by string) error {
	if process == "" {
		process = "another process"
	}
	return fmt.Errorf("%s: port %d, which %s needs, is in use by %s: stop it", where, port, by, process)
}
