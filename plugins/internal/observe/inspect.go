package observe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Controllers connects to the controllers, and observes them and etcd.
type Controllers struct {
	settings *machine.Settings
	file     *config.File
	connect  controlplane.Connectors
	// override applies the user's SSH flags to a connection to a host that isn't in the cluster file.
	override func(config.Connection) config.Connection
	all      []*controller // those in the cluster file come first
}

// controller is a connection with the result of its latest inspection, from which each observation starts.
type controller struct {
	*controlplane.Controller
	listed bool
	found  health.Controller
}

// NewControllers returns the controllers in a cluster file. They aren't connected yet.
func NewControllers(settings *machine.Settings, file *config.File, connect controlplane.Connectors,
	override func(config.Connection) config.Connection) *Controllers {
	o := &Controllers{settings: settings, file: file, connect: connect, override: override}
	for _, h := range file.Cluster.Controllers() {
		o.all = append(o.all, &controller{Controller: controlplane.NewController(h, file.Cluster.K0s, connect), listed: true})
	}
	return o
}

func isListed(m *controller) bool    { return m.listed }
func isInspected(m *controller) bool { return m.Inspected }
func isReachable(m *controller) bool { return m.listed && m.Inspected }

func connections(hosts []*controller) []*controlplane.Controller {
	list := make([]*controlplane.Controller, len(hosts))
	for i, m := range hosts {
		list[i] = m.Controller
	}
	return list
}

// each calls a function in parallel for the controllers that meet a condition.
func (o *Controllers) each(ctx context.Context, condition func(*controller) bool, f func(context.Context, *controller)) {
	_ = host.Each(ctx, machine.Filter(o.all, condition), o.settings.Parallel, func(ctx context.Context, m *controller) error {
		f(ctx, m)
		return nil
	})
}

// Inspect connects to the controllers in the cluster file, and finds out who they are. It changes nothing.
func (o *Controllers) Inspect(ctx context.Context) {
	o.each(ctx, isListed, func(ctx context.Context, m *controller) { m.inspect(ctx, o.connect.Host) })
	for _, m := range o.all {
		unreachable, found := errors.AsType[*host.UnreachableError](m.Problem)
		if found && m.Entry.Address() == "" && !m.Entry.Conn.Forwarded() && !unreachable.Address.IsLoopback() {
			m.Address = unreachable.Address // the file only has a name, which may lead to the address that the others use
		}
	}
	o.disownReused()
	reachable, id := machine.Filter(o.all, isReachable), o.Identity()
	machine.FindNamesakes(controlplane.Machines(connections(reachable)))
	ours := machine.Filter(reachable, func(m *controller) bool { return id.HasCA(m.found.CA) })
	for _, m := range reachable {
		if m.New && len(ours) > 0 {
			m.Address = addressLike(m.Machine, ours[0].Machine)
		}
	}
}

// disownReused treats a host with `reset: true` as unreachable if another cluster uses it now. That includes a restored
// copy, which has the same CA but another address.
func (o *Controllers) disownReused() {
	members := machine.Filter(o.all, func(m *controller) bool { return isReachable(m) && m.found.CA != "" })
	staying := machine.Filter(members, func(m *controller) bool { return !m.Entry.Reset })
	for _, m := range members {
		uses := func(address string) bool {
			return address != "" && (config.SameAddress(m.found.ExternalAddress, address) ||
				slices.Contains(m.found.VirtualAddresses, ipaddr.Canonical(address)))
		}
		isPeer := func(other *controller) bool {
			known := slices.Concat(other.Config.SANs(), []string{other.found.ExternalAddress}, other.found.VirtualAddresses)
			hasNone := m.found.ExternalAddress == "" && len(m.found.VirtualAddresses) == 0
			sharesCA := other.found.CA == m.found.CA || slices.Contains(other.found.Keys.CAs, m.found.CA)
			return sharesCA && (hasNone || slices.ContainsFunc(known, uses))
		}
		inFile := o.file.LoadBalancer.Address
		isOurs := slices.ContainsFunc(staying, isPeer) || len(staying) == 0 && (inFile == "" || uses(inFile))
		if m.Entry.Reset && !isOurs {
			m.Inspected, m.Problem = false, m.At(health.ErrReused)
		}
	}
}

// addressLike returns the address that a new controller uses in an existing cluster. If the file doesn't name one, it's
// in the same network as a member's.
func addressLike(m, member *machine.Machine) netip.Addr {
	if m.Entry.PrivateAddress != "" || m.Entry.PrivateInterface != "" {
		return m.Address
	}
	connection, _ := netip.ParseAddr(m.Entry.Conn.Address()) // a name becomes the zero value, which no host has
	if member.Entry.Conn.Address() == member.Address.String() && slices.Contains(m.Facts.Addresses, connection.Unmap()) {
		return connection.Unmap()
	}
	for _, name := range slices.Sorted(maps.Keys(m.Facts.Interfaces)) {
		for _, p := range m.Facts.Interfaces[name] {
			if p.Contains(member.Address) {
				return p.Addr()
			}
		}
	}
	return m.Address
}

// reinspect inspects the reachable controllers again, over the same connections.
func (o *Controllers) reinspect(ctx context.Context) {
	o.each(ctx, isInspected, func(ctx context.Context, m *controller) { m.inspect(ctx, m.SameConn) })
}

// retry connects again to the controllers in the cluster file that didn't respond, because they may have booted since.
func (o *Controllers) retry(ctx context.Context, connect machine.ConnectFunc) {
	o.each(ctx, func(m *controller) bool { return m.listed && m.Conn == nil }, func(ctx context.Context, m *controller) {
		before := m.Problem
		m.inspect(ctx, connect)
		if _, stillUnreachable := errors.AsType[*host.UnreachableError](m.Problem); stillUnreachable {
			m.Problem = before // this attempt had less time
		}
	})
	o.disownReused()
}

// Identity returns the identity of the controllers in the cluster file. It lacks the address of the load balancer.
func (o *Controllers) Identity() health.Identity { return o.inspected().Identity() }

// inspected returns what the latest inspection has found out about the controllers in the cluster file.
func (o *Controllers) inspected() *health.Snapshot {
	s := &health.Snapshot{}
	for _, m := range machine.Filter(o.all, isListed) {
		s.Controllers = append(s.Controllers, m.state())
	}
	return s
}

// Lock keeps other commands from changing the control plane. It locks a file on all reachable controllers, because
// other commands may reach different ones. All commands use the same order, so they can't block each other.
func (o *Controllers) Lock(ctx context.Context) (unlock func(), err error) {
	var hosts []machine.Conn
	for _, m := range machine.Filter(o.all, isInspected) {
		hosts = append(hosts, m.Conn)
	}
	slices.SortFunc(hosts, func(a, b machine.Conn) int { return strings.Compare(a.Name(), b.Name()) })
	return machine.LockAll(ctx, hosts, cli.LockPath, cli.LockTimeout)
}

// Close closes all connections.
func (o *Controllers) Close() {
	for _, m := range o.all {
		m.Close()
	}
}

func (m *controller) inspect(ctx context.Context, connect machine.ConnectFunc) {
	m.Inspect(ctx, connect, m.identify)
}

// identify finds out which cluster the host belongs to, its address there, its configuration, and what data it has.
// It sends all requests at the same time, because each one takes a while if the host is far away.
func (m *controller) identify(ctx context.Context) error {
	m.PrepareStatus(ctx)
	var c health.Controller
	var mayHaveCheckpoint, hasToken bool
	err := askAll(ctx, m.readAddress,
		func(ctx context.Context) (err error) { c.Config, err = m.ReadConfig(ctx); return err },
		func(ctx context.Context) (err error) { c.CA, err = m.readCA(ctx); return err },
		func(ctx context.Context) (err error) { c.Keys, err = m.K0s.Keys(ctx); return err },
		func(ctx context.Context) (err error) { c.EtcdData, err = m.K0s.HasEtcdData(ctx); return err },
		func(ctx context.Context) (err error) { hasToken, err = m.K0s.HasToken(ctx); return err },
		func(ctx context.Context) error { m.InspectKubelet(ctx); return nil },
		func(ctx context.Context) error { mayHaveCheckpoint = m.K0s.MayHaveCheckpoint(ctx); return nil })
	if c.Keys = c.Keys.For(c.CA); err == nil && mayHaveCheckpoint && c.CA != "" {
		c.Unfinished.Checkpoint, err = m.K0s.Checkpoint(ctx, c.Keys.With(c.CA).CAs...)
	}
	if err != nil {
		return err
	}
	if m.New = c.CA == "" && !m.Running(); m.New && m.K0s.KubeletRootDir == "" {
		hasData, unknown := m.K0s.HasData(ctx)
		c.Unused = unknown == nil && !hasData
	}
	if r := c.Keys.Rotation; r != nil && (r.Signs != c.CA || m.Config != nil && m.Overlaps != c.Keys.Overlaps()) {
		c.Keys = c.Keys.Using(r.KeyUse, true) // someone has changed the files by hand
	}
	c.Token, c.KubeletCA = c.EtcdData && hasToken, m.KubeletCA()
	c.PeerAddress, _ = ipaddr.Parse(m.Config.PeerAddress())
	c.Configured, c.ExternalAddress = m.Config != nil, m.Config.ExternalAddress()
	c.VirtualAddresses, c.Balances = m.Config.VirtualAddresses(), m.Config.CPLB()
	m.found = c
	return nil
}

func askAll(ctx context.Context, questions ...func(context.Context) error) error {
	return host.Each(ctx, questions, len(questions), func(ctx context.Context, ask func(context.Context) error) error {
		return ask(ctx)
	})
}

// readCA returns the fingerprint of the host's CA, or "" if it has none.
func (m *controller) readCA(ctx context.Context) (string, error) {
	ca, err := m.Conn.ReadFile(ctx, m.K0s.PKI("ca.crt"))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	fingerprint, err := kube.Fingerprint(ca)
	if err != nil {
		return "", fmt.Errorf("reading %s: %w", m.K0s.PKI("ca.crt"), err)
	}
	return fingerprint, nil
}

// readAddress finds the address that k0s uses on a host that has already joined. The address in the cluster file takes
// precedence, so that checks find a wrong one.
func (m *controller) readAddress(ctx context.Context) error {
	if m.Entry.PrivateAddress != "" {
		return nil
	}
	address, err := m.CertifiedAddress(ctx)
	if slices.Contains(m.Facts.Addresses, address) { // otherwise, the host has moved
		m.Address = address
	}
	return err
}

// state returns what the latest inspection has found out about the controller.
func (m *controller) state() health.Controller {
	var c health.Controller
	if m.Inspected {
		c = m.found
	}
	inFile, _ := ipaddr.Parse(m.Entry.Address())
	checkpoint := c.Unfinished.Checkpoint
	c.Host, c.Listed, c.Address = m.Observed(), m.listed, cmp.Or(m.Address, inFile)
	c.Unfinished.Checkpoint = checkpoint
	c.Zone = m.Entry.Labels()[corev1.LabelTopologyZone]
	return c
}
