package loadbalancer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/keepalived"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

const keepalivedPackage = "keepalived"

// VirtualAddress returns the address that moves between the load balancers, or an invalid one. That's the control
// plane's address, or else a previous one. For example, the new address can be a name for it.
func (lb *LoadBalancer) VirtualAddress() netip.Addr {
	if len(lb.Config.Hosts) < 2 || len(lb.Config.Staying()) == 0 {
		return netip.Addr{}
	}
	address, kept := lb.virtualInFile(), lb.keptByAll()
	if address.IsValid() || len(kept) == 0 {
		return address
	}
	return kept[0]
}

// keptByAll returns the previous addresses that every host with a virtual address has. One host must not make the others
// take an address.
func (lb *LoadBalancer) keptByAll() []netip.Addr {
	return machine.Filter(lb.Kept, func(kept netip.Addr) bool {
		lacks := func(h *HAProxyMachine) bool { return len(h.virtual) > 0 && !slices.Contains(h.virtual, kept) }
		return !slices.ContainsFunc(lb.Hosts, lacks)
	})
}

// virtualInFile returns the address in the cluster file. It's invalid if that belongs to one of the load balancers, or
// if it's outside their networks. In the latter case, NAT may forward it to them.
func (lb *LoadBalancer) virtualInFile() netip.Addr {
	address, err := netip.ParseAddr(lb.Config.Address)
	if err != nil || lb.Config.HasHost(lb.Config.Address) {
		return netip.Addr{}
	}
	address = address.Unmap()
	for _, h := range lb.Hosts {
		for _, prefixes := range h.Facts.Interfaces {
			if slices.ContainsFunc(prefixes, func(p netip.Prefix) bool { return p.Contains(address) }) {
				return address
			}
		}
	}
	return netip.Addr{}
}

// assignment is a host's keepalived configuration for the virtual address.
type assignment struct {
	host   *HAProxyMachine
	before []byte // the current file; nil if there's none
	after  keepalived.Instance
	inUse  bool // keepalived's own configuration includes the file
}

// assigns reports whether the host's current file has an address.
func (a assignment) assigns(address netip.Prefix) bool {
	return keepalived.Assigns(a.before, address.Addr())
}

// isNew reports whether the host didn't take part in assigning the address before, or a previous one.
func (a assignment) isNew() bool {
	return !a.assigns(a.after.Address) && !slices.ContainsFunc(a.after.Previous, a.assigns)
}

// diff returns the changes to the file. The file can have a password if someone has edited it.
func (a assignment) diff() string {
	return haproxy.Diff(keepalived.IncludedPath, keepalived.Redact(a.before), a.after.Config())
}

// planAddress returns the configuration of every host, or the reason why kubectl-ha doesn't assign the address.
func (lb *LoadBalancer) planAddress(ctx context.Context) (plan []assignment, reason string, err error) {
	address := lb.VirtualAddress()
	if !address.IsValid() {
		return nil, "there's no virtual address", nil
	}
	var hosts []keepalived.Router
	for _, h := range lb.Hosts {
		included, err := h.readIncluded(ctx)
		if err != nil {
			return nil, "", h.At(err)
		}
		others, err := h.readOthers(ctx)
		if err != nil {
			return nil, "", h.At(err)
		}
		hasItAnyway := included == nil && slices.Contains(h.Facts.Addresses, address)
		if hasItAnyway || keepalived.Assigns(others, address) {
			return nil, fmt.Sprintf("%s already assigns %s by other means", h.Conn.Name(), address), nil
		}
		own, _ := netip.ParseAddr(h.Entry.Address()) // it may be a hostname
		hosts = append(hosts, keepalived.Router{
			Name: h.Conn.Name(), Address: own, Interfaces: h.Facts.Interfaces, Included: included,
			Others: others,
		})
	}
	previous := machine.Filter(lb.keptByAll(), func(kept netip.Addr) bool { return kept != address })
	instances, err := keepalived.Plan(address, hosts, previous...)
	if err != nil {
		return nil, "", err
	}
	for i, h := range lb.Hosts {
		plan = append(plan, assignment{h, hosts[i].Included, instances[i], keepalived.Includes(hosts[i].Others)})
	}
	return plan, "", nil
}

// readIncluded returns our file for keepalived, or nil if there's none.
func (h *HAProxyMachine) readIncluded(ctx context.Context) ([]byte, error) {
	text, err := h.Conn.ReadFile(ctx, keepalived.IncludedPath)
	return text, unlessAbsent(err)
}

// readOthers returns keepalived's own configuration files.
func (h *HAProxyMachine) readOthers(ctx context.Context) ([]byte, error) {
	read := shell.Script("find -L /etc/keepalived -type f -name '*.conf' -exec awk 1 {} + 2>/dev/null || true")
	text, err := h.Conn.Output(ctx, read, nil)
	return []byte(text), err
}

// checkVirtualAddress returns the reasons why the virtual address can't be assigned. If kubectl-ha doesn't have to
// assign the address in the cluster file, assigned is false.
func (lb *LoadBalancer) checkVirtualAddress(ctx context.Context) (assigned bool, problems []error) {
	plan, reason, err := lb.planAddress(ctx)
	if err != nil || reason != "" {
		return err != nil, machine.Problems(err)
	}
	problems = machine.Problems(lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error {
		if h.Facts.InitSystem != "systemd" {
			return errors.New("assigning a virtual address needs systemd: assign it by other means")
		}
		if h.hasService(keepalivedService) {
			return nil
		}
		return h.checkPackage(ctx, keepalivedPackage)
	}))
	if !slices.ContainsFunc(plan, func(a assignment) bool { return a.assigns(a.after.Address) }) { // otherwise, they have it
		if err := checkUnused(ctx, lb.Hosts[0].Conn, lb.VirtualAddress(), lb.Config.Ports.KubeAPI); err != nil {
			problems = append(problems, err)
		}
	}
	return len(problems) > 0 || lb.virtualInFile().IsValid(), problems
}

// checkUnused returns an error if another machine has the address. An attempt to connect makes the host's kernel ask
// for its hardware address.
func checkUnused(ctx context.Context, from machine.Conn, address netip.Addr, port int) error {
	// Forget an old answer.
	if _, err := from.Output(ctx, shell.Format("ip neigh flush to %s", address), nil); err != nil {
		return err
	}
	trying, cancel := context.WithTimeout(ctx, machine.DialTimeout)
	defer cancel()
	if conn, err := from.DialContext(trying, "tcp", hostPort(address.String(), port)); err == nil {
		_ = conn.Close()
	}
	neighbor, err := from.Output(ctx, shell.Format("ip neigh show to %s", address), nil)
	if err != nil {
		return err
	}
	if _, hardware, found := strings.Cut(neighbor, "lladdr "); found {
		hardware, _, _ = strings.Cut(hardware, " ")
		return fmt.Errorf("%s is in use by another machine (%s): choose an unused address", address, hardware)
	}
	return nil
}

// AssignAddress makes keepalived assign the virtual address to one load balancer, and to another one if that fails.
func AssignAddress(lb *LoadBalancer) step.Step {
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			plan, reason, err := lb.planAddress(ctx)
			if err != nil || reason != "" {
				return reason, err
			}
			for _, a := range plan {
				if !a.inUse || !bytes.Equal(a.before, a.after.Config()) {
					return "", nil
				}
			}
			if holders := lb.Holders(ctx); len(holders) == 1 {
				return holders[0] + " has it", nil
			}
			return "", nil
		},
		Detail: func(ctx context.Context) ([]string, error) {
			plan, _, err := lb.planAddress(ctx)
			var lines []string
			for _, a := range plan {
				lines = append(lines, a.host.Conn.Name()+": configure keepalived")
				lines = append(lines, splitDiff(a.diff())...)
			}
			return lines, err
		},
		Run: lb.assignAddress,
	}
}

func (lb *LoadBalancer) assignAddress(ctx context.Context) error {
	plan, _, err := lb.planAddress(ctx)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(plan, assignment.isNew) {
		if err := lb.testVRRP(ctx, plan); err != nil {
			return err
		}
	}
	for _, a := range plan {
		if err := a.host.configureKeepalived(ctx, a.after.Config()); err != nil {
			return a.host.At(err)
		}
		lb.Report.Host(a.host.Conn.Name()).Done("configured")
	}
	return lb.awaitHolder(ctx, lb.VirtualAddress().String())
}

// testVRRP checks that new hosts receive the VRRP packets of the others, before it's too late: if they don't, each of
// them would assign the address to itself. In the test, new hosts only assign a loopback address. The others already
// have to send them packets. If the test fails, testVRRP restores all hosts.
func (lb *LoadBalancer) testVRRP(ctx context.Context, plan []assignment) error {
	err := lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error {
		a := plan[slices.IndexFunc(plan, func(a assignment) bool { return a.host == h })]
		lb.Report.Host(h.Conn.Name()).Update("testing VRRP")
		if a.isNew() {
			return h.configureKeepalived(ctx, a.after.TestConfig())
		}
		return h.configureKeepalived(ctx, a.after.Config())
	})
	if err == nil {
		err = lb.awaitHolder(ctx, plan[0].after.Loopback().String())
	}
	if err == nil {
		return nil
	}
	undoing, cancel := context.WithTimeout(context.WithoutCancel(ctx), lb.Timeout)
	defer cancel()
	return errors.Join(err, host.Each(undoing, plan, lb.Parallel, func(ctx context.Context, a assignment) error {
		if a.isNew() {
			return a.host.At(a.host.Conn.Script(ctx, keepalived.Remove()))
		}
		return a.host.At(a.host.configureKeepalived(ctx, a.before))
	}))
}

func (h *HAProxyMachine) configureKeepalived(ctx context.Context, text []byte) error {
	if _, err := h.Conn.Output(ctx, shell.Script("mkdir -p -m 0755 /etc/kubectl-ha"), nil); err != nil {
		return err
	}
	if err := h.Conn.WriteFile(ctx, keepalived.IncludedPath, text, 0o644); err != nil {
		return err
	}
	return h.Conn.Script(ctx, keepalived.Apply())
}

// A host takes over after 0.6 s without VRRP packets. So if one host has had the address for settleTime, the others
// receive its packets.
const (
	settleTime    = 2 * time.Second
	assignTimeout = 20 * time.Second
)

// awaitHolder waits until exactly one host has the address, and the others don't take it over.
func (lb *LoadBalancer) awaitHolder(ctx context.Context, address string) error {
	ctx, cancel := context.WithTimeout(ctx, assignTimeout)
	defer cancel()
	var since time.Time
	var last string
	return lb.Await(ctx, "one load balancer has the virtual address", func(ctx context.Context) error {
		holders := lb.holders(ctx, address)
		switch {
		case len(holders) == 0:
			since = time.Time{}
			return errors.New("none has it: run `journalctl -u keepalived` on the load balancers")
		case len(holders) > 1:
			since = time.Time{}
			return fmt.Errorf("%s don't receive each other's VRRP packets: allow IP protocol 112 between them, "+
				"or use a network that doesn't drop it", strings.Join(holders, " and "))
		case since.IsZero() || last != holders[0]:
			since, last = time.Now(), holders[0]
		}
		if time.Since(since) < settleTime {
			return fmt.Errorf("%s has just got it", last)
		}
		return nil
	})
}

// Holders returns the names of the hosts that have the virtual address now.
func (lb *LoadBalancer) Holders(ctx context.Context) []string {
	return lb.holders(ctx, lb.VirtualAddress().String())
}

func (lb *LoadBalancer) holders(ctx context.Context, address string) []string {
	has := make([]bool, len(lb.Hosts))
	_ = lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error {
		has[slices.Index(lb.Hosts, h)] = h.hasAddress(ctx, address)
		return nil
	})
	var names []string
	for i, h := range lb.Hosts {
		if has[i] {
			names = append(names, h.Conn.Name())
		}
	}
	return names
}

// isStandby reports whether there's a virtual address, and the host doesn't have it now.
func (lb *LoadBalancer) isStandby(ctx context.Context, h *HAProxyMachine) bool {
	return lb.VirtualAddress().IsValid() && !h.hasAddress(ctx, lb.VirtualAddress().String())
}

func (h *HAProxyMachine) hasAddress(ctx context.Context, address string) bool {
	found, err := h.Conn.Output(ctx, shell.Format("ip -o addr show to %s", address), nil)
	return err == nil && found != ""
}
