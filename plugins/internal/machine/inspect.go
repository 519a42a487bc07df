package machine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Inspect connects to the host and collects its state. It changes nothing. Then it calls inspectRole, which collects
// what depends on the host's role, and can set the address that k0s already uses. If Inspect fails, the reason is in
// m.Problem.
func (m *Machine) Inspect(ctx context.Context, connect ConnectFunc, inspectRole func(context.Context) error) {
	err := m.inspect(ctx, connect)
	if err == nil {
		err = inspectRole(ctx)
	}
	if err == nil && !m.Address.IsValid() {
		m.Address, err = ClusterAddress(m.Entry, m.Facts)
	}
	m.Inspected, m.Problem = err == nil, m.At(err)
}

func (m *Machine) inspect(ctx context.Context, connect ConnectFunc) error {
	conn, err := connect(ctx, m.Entry.Conn)
	if err != nil {
		return err
	}
	m.Conn = conn
	facts, err := conn.Facts(ctx)
	if err != nil {
		return err // the facts from an earlier inspection still name the host
	}
	m.Facts = facts
	if err := m.findBinary(ctx); err != nil {
		return err
	}
	m.K0s = &k0s.Instance{
		Conn: conn, Binary: m.Facts.K0sPath, DataDir: m.Entry.DataDirOrDefault(), KubeletRootDir: m.Entry.KubeletRootDir,
	}
	return m.findPendingHooks(ctx)
}

// UseServiceSettings takes the entry's directories and role from k0s's service, if the host has one. It's for hosts
// that aren't in a cluster file. Call it first in the function that Inspect calls.
func (m *Machine) UseServiceSettings() {
	if len(m.Facts.K0sArgs) == 0 {
		return
	}
	h, service := m.Entry, k0s.Status{Args: m.Facts.K0sArgs}
	h.DataDir, h.KubeletRootDir = cmp.Or(service.DataDir(), h.DataDir), service.KubeletRootDir()
	m.K0s.DataDir, m.K0s.KubeletRootDir = h.DataDirOrDefault(), h.KubeletRootDir
	if h.IsController() {
		h.Role, h.NoTaints = config.RoleController, service.NoTaints()
		if service.EnablesWorker() {
			h.Role = config.RoleControllerWorker
		}
	}
}

// findBinary looks for k0s at the path from the cluster file, which needn't be in PATH. If k0s's service exists, its
// binary counts instead.
func (m *Machine) findBinary(ctx context.Context) error {
	file := m.Entry.K0sInstallPath
	if file == "" || file == m.Facts.K0sPath || m.Installed() {
		return nil
	}
	version, err := m.Conn.Output(ctx, shell.Format("[ ! -x %[1]s ] || %[1]s version", file), nil)
	if err != nil {
		return fmt.Errorf("getting the version of %s: %w", file, err)
	}
	if version = strings.TrimSpace(version); version != "" {
		m.Facts.K0sPath, m.Facts.K0sVersion = file, version
	} else if !m.Entry.UseExistingK0s {
		m.Facts.K0sPath, m.Facts.K0sVersion = "", "" // another binary in PATH isn't the one to use
	}
	return nil
}

// InspectWorkers connects to the workers and collects their state.
func InspectWorkers(ctx context.Context, connect ConnectFunc, entries []*config.HostEntry, parallel int) []*Machine {
	all := make([]*Machine, len(entries))
	for i, entry := range entries {
		all[i] = &Machine{Entry: entry}
	}
	_ = host.Each(ctx, all, parallel, func(ctx context.Context, m *Machine) error {
		m.Inspect(ctx, connect, m.InspectWorker)
		return nil
	})
	return all
}

// ReinspectWorkers collects the state of the reachable workers again, over the same connections.
func ReinspectWorkers(ctx context.Context, workers []*Machine, parallel int) {
	reachable := Filter(workers, func(m *Machine) bool { return m.Inspected })
	_ = host.Each(ctx, reachable, parallel, func(ctx context.Context, m *Machine) error {
		m.Inspect(ctx, m.SameConn, m.InspectWorker)
		return nil
	})
}

// SameConn is a ConnectFunc that returns the host's existing connection.
func (m *Machine) SameConn(context.Context, config.Connection) (Conn, error) { return m.Conn, nil }

// Close closes the connections to the hosts.
func Close(hosts ...*Machine) {
	for _, m := range hosts {
		if m.Conn != nil {
			_ = m.Conn.Close() // all work is done, and closing a lost connection returns an error
		}
	}
}

// InspectWorker collects the state of a worker, for Inspect.
func (m *Machine) InspectWorker(ctx context.Context) error {
	m.New, m.kubelet = true, kubelet{}
	kubeconfig, err := m.K0s.KubeletKubeconfig(ctx)
	if err != nil || kubeconfig == nil {
		return err
	}
	if m.kubelet.server, err = k0s.KubeletServer(kubeconfig); err != nil {
		return err
	}
	m.New = false
	ca, err := kube.AuthorityOf(kubeconfig)
	if err != nil || len(ca) == 0 {
		return err
	}
	m.readCertificate(ctx, kubeconfig, ca)
	m.kubelet.ca, err = kube.Fingerprint(ca)
	return err
}

// ClusterAddress returns the address at which other hosts reach this one. Like k0sctl, it prefers privateAddress,
// privateInterface and the interface with a gateway to a private network. But it keeps a private address that SSH uses:
// the host's other private addresses can belong to networks that the others don't have, or move to another host.
func ClusterAddress(h *config.HostEntry, facts *host.Facts) (netip.Addr, error) {
	if address, err := netip.ParseAddr(h.PrivateAddress); err == nil {
		return address.Unmap(), nil
	}
	connection, _ := netip.ParseAddr(h.Conn.Address()) // a name becomes the zero value, which no interface has
	connection = connection.Unmap()
	private := facts.Interfaces[cmp.Or(h.PrivateInterface, facts.PrivateUplink)]
	isOwn := slices.Contains(facts.Addresses, connection)
	if h.PrivateInterface != "" {
		isOwn = slices.ContainsFunc(private, func(p netip.Prefix) bool { return p.Addr().Unmap() == connection })
	}
	if isOwn && connection.IsPrivate() {
		return connection, nil
	}
	if address := firstAddress(private, netip.Addr.IsPrivate); address.IsValid() || isOwn {
		return cmp.Or(address, connection), nil
	}
	all := func(netip.Addr) bool { return true }
	address := firstAddress(private, all)
	switch {
	case address.IsValid():
		return address, nil
	case h.PrivateInterface != "":
		return address, fmt.Errorf("the interface %s has no address: correct privateInterface or set privateAddress",
			h.PrivateInterface)
	}
	if address = firstAddress(facts.Interfaces[facts.Uplink], all); address.IsValid() {
		return address, nil
	}
	if len(facts.Addresses) == 1 {
		return facts.Addresses[0], nil
	}
	if address, err := netip.ParseAddr(h.Address()); err == nil {
		return address, nil
	}
	return address, errors.New("it has no default route that shows which address the other hosts use: set privateAddress")
}

// firstAddress returns the first acceptable address of an interface. It prefers IPv4, and addresses with a subnet:
// those without one are often virtual.
func firstAddress(prefixes []netip.Prefix, accept func(netip.Addr) bool) netip.Addr {
	for _, prefers := range []func(netip.Prefix) bool{
		func(p netip.Prefix) bool { return p.Addr().Is4() && !p.IsSingleIP() },
		func(p netip.Prefix) bool { return p.Addr().Is4() },
		func(p netip.Prefix) bool { return !p.Addr().IsLinkLocalUnicast() },
	} {
		for _, p := range prefixes {
			if prefers(p) && accept(p.Addr()) {
				return p.Addr()
			}
		}
	}
	return netip.Addr{}
}

// nodeIP returns the address for the kubelet's --node-ip, or an invalid one if the kubelet finds the right address
// itself. k0sctl sets it if the host has a private address. The kubelet uses the default route's interface.
func (m *Machine) nodeIP() netip.Addr {
	connection, _ := netip.ParseAddr(m.Entry.Conn.Address())
	onUplink := slices.ContainsFunc(m.Facts.Interfaces[m.Facts.Uplink], func(p netip.Prefix) bool {
		return p.Addr().Unmap() == m.Address
	})
	if m.Entry.PrivateAddress == "" && connection.Unmap() == m.Address && (m.Facts.Uplink == "" || onUplink) {
		return netip.Addr{}
	}
	return m.Address
}
