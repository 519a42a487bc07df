package operation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// CheckHosts returns the problems that prevent the hosts from forming a cluster: wrong addresses, duplicate hosts and
// names, wrong clocks, ports that are in use, and missing local files.
func (op *Operation) CheckHosts() []error {
	var problems []error
	hosts := op.Hosts()
	for i, m := range hosts {
		if !slices.Contains(m.Facts.Addresses, m.Address) {
			problems = append(problems, fmt.Errorf("%s: none of its interfaces has the address %s, which the other hosts would "+
				"use: correct privateAddress", m.Conn.Name(), m.Address))
		}
		for _, other := range hosts[:i] {
			problems = append(problems, comparePair(other, m)...)
		}
	}
	problems = append(problems, op.checkClocks()...)
	for _, m := range hosts {
		if m.Facts.InitSystem == "" {
			problems = append(problems, m.At(errors.New("it has no supported service manager: k0s needs systemd or OpenRC")))
		}
	}
	problems = append(problems, op.checkPorts()...)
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
func (op *Operation) checkClocks() []error {
	var hosts []health.Host
	for _, m := range op.Hosts() {
		hosts = append(hosts, m.Observed())
	}
	for _, h := range op.LoadBalancer.Hosts {
		hosts = append(hosts, machine.Observed(h.Entry.Conn, h.Facts, nil))
	}
	return health.CheckClocks(hosts).Errors()
}

// checkPorts returns an error for each process that uses a port of k0s or HAProxy.
func (op *Operation) checkPorts() []error {
	var problems []error
	shared := op.LoadBalancer.Config.Ports.List() // by controllers and load balancers
	for _, m := range op.Hosts() {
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
	for _, h := range op.LoadBalancer.Hosts {
		i := slices.IndexFunc(op.ControlPlane.Machines(), func(m *machine.Machine) bool {
			return slices.Contains(h.Facts.Addresses, m.Address)
		})
		if i >= 0 {
			problems = append(problems, fmt.Errorf("%s: it's both a controller (%s) and a load balancer on the same %s: use "+
				"another host", h.Conn.Name(), op.ControlPlane.Controllers()[i].Conn.Name(), health.PortList(shared)))
			continue
		}
		for _, port := range shared {
			if process, taken := h.Facts.ListeningTCP[port]; taken && process != "haproxy" {
				problems = append(problems, portTaken(h.Conn.Name(), port, process, "HAProxy"))
			}
		}
		if port := statsPort(op.LoadBalancer.Config.Stats); port != 0 {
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

// CheckRoutes checks that hosts can reach each other's ports. A refused connection is fine, because it shows that no
// firewall blocks the port.
func (op *Operation) CheckRoutes(ctx context.Context) []error {
	var routes []route
	toController := func(from machine.Conn, m *controlplane.Controller, port int) {
		r := route{from: from, target: m.Conn, to: netip.AddrPortFrom(m.Address, uint16(port)).String()}
		r.fix = allowPort(m.Machine, port)
		if m.Entry.Address() != m.Address.String() {
			r.guess = m.Conn.Name()
		}
		routes = append(routes, r)
	}
	controllers := op.ControlPlane.Controllers()
	for _, a := range controllers {
		for _, b := range controllers {
			if a != b && !(a.Voter && b.Voter) {
				toController(a.Conn, b, 2380)
			}
		}
	}
	for _, s := range op.ControlPlane.Unlisted {
		serves := func(c health.Controller) bool { return c.Address == s.Address && c.Serving() }
		for _, m := range controllers {
			if !m.Voter && slices.ContainsFunc(op.Snapshot.Controllers, serves) { // otherwise, no firewall is the cause
				routes = append(routes, route{from: m.Conn, to: netip.AddrPortFrom(s.Address, 2380).String()})
			}
		}
	}
	ports := op.LoadBalancer.Config.Ports
	all := ports.List()
	if lb := op.LoadBalancer.Config; lb.Internal() || lb.OnControllers { // then controllers join through the seed
		for _, m := range machine.FilterNew(op.Hosts()) {
			for _, port := range all {
				if m != op.ControlPlane.Seed.Machine && (m.Entry.IsController() || port != ports.ControllerJoin) {
					routes = append(routes, route{from: m.Conn, fix: allowPort(op.ControlPlane.Seed.Machine, port),
						to: netip.AddrPortFrom(op.ControlPlane.Seed.Address, uint16(port)).String()})
				}
			}
		}
	}
	for _, h := range op.LoadBalancer.Working() {
		for _, m := range controllers {
			for _, port := range all {
				toController(h.Conn, m, port)
			}
		}
		// A virtual IP may only appear once HAProxy is running, so test the address only if the host already has it.
		// The firewall's ports are opened in a later step.
		if address, err := netip.ParseAddr(op.LoadBalancer.Config.Address); err == nil && !h.Facts.HasFirewall() &&
			slices.Contains(h.Facts.Addresses, address.Unmap()) {
			for _, m := range machine.FilterNew(op.Hosts()) {
				needed := all
				if !m.Entry.IsController() {
					needed = ports.ForWorkers()
				}
				for _, port := range needed {
					routes = append(routes, route{from: m.Conn, to: netip.AddrPortFrom(address, uint16(port)).String()})
				}
			}
		}
	}
	return machine.Problems(host.Each(ctx, routes, 4*op.Settings.Parallel, func(ctx context.Context, r route) error {
		return r.check(ctx)
	}))
}

// CheckRoute checks that a host can reach an address and port.
func CheckRoute(ctx context.Context, from machine.Conn, to string) error {
	return route{from: from, to: to}.check(ctx)
}

// route is a connection that a host has to be able to open.
type route struct {
	from   machine.Conn
	to     string
	target machine.Conn // the host with that address; may be nil
	guess  string       // the host, if the file doesn't contain its address
	fix    string       // from allowPort
}

// allowPort returns the end of an error: the command that opens a port in the host's firewall, if it has one.
func allowPort(m *machine.Machine, port int) string {
	switch {
	case m.Facts.UFW:
		return fmt.Sprintf(": on %s, run `ufw allow %d/tcp`", m.Name(), port)
	case m.Facts.Firewalld:
		return fmt.Sprintf(": on %s, run `firewall-cmd --permanent --add-port=%d/tcp && firewall-cmd --reload`",
			m.Name(), port)
	}
	return ""
}

func (r route) check(ctx context.Context) error {
	err := machine.WithDialTimeout(ctx, r.from, func(ctx context.Context) error {
		conn, err := r.from.DialContext(ctx, "tcp", r.to)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	if err == nil || machine.ConnectionRefused(err) {
		return nil
	}
	for _, h := range []machine.Conn{r.from, cmp.Or(r.target, r.from)} { // either may have failed since the inspection
		if _, err := h.Output(ctx, shell.Script("true"), nil); errors.Is(err, host.ErrDisconnected) {
			return fmt.Errorf("%s: %w", h.Name(), host.ErrDisconnected)
		}
	}
	if r.guess != "" {
		return fmt.Errorf("%s: it can't connect to %s, the address found on %s: set privateAddress to another one, "+
			"or allow that in the firewalls between them (%w)%s", r.from.Name(), r.to, r.guess, err, r.fix)
	}
	return fmt.Errorf("%s: it can't connect to %s: allow that in the firewalls between them (%w)%s", r.from.Name(),
		r.to, err, r.fix)
}
