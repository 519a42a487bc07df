// Package controlplane works on the controllers: their k0s configuration, their etcd members, and the Kubernetes API
// that they serve.
package controlplane

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// ControlPlane is the controllers in a cluster file, and the control plane that they form.
type ControlPlane struct {
	*machine.Settings
	File *config.File
	// Seed is the controller that the others join. Commands use its API server and its etcd member. It's a running
	// member, or else the first controller in the file. If no controller is reachable, it's nil.
	Seed *Controller
	// Unlisted are members that aren't in Controllers: those that aren't in the file, and tolerated unreachable ones.
	// HAProxy keeps sending traffic to them.
	Unlisted []haproxy.BackendServer
	// Override applies the user's SSH flags to a connection to a host that isn't in the file. It's nil without such flags.
	Override func(config.Connection) config.Connection
	// RequestTimeout is how long a host, an etcd member or an API server may take to respond before it counts as unreachable.
	RequestTimeout time.Duration

	connect       Connectors
	api           lazy[*apiClient]
	known         bool          // the members of the control plane are known
	hosts         []*Controller // in the file
	unlistedHosts []*Controller // of members that aren't in the file
}

// DefaultRequestTimeout is the default of ControlPlane.RequestTimeout.
const DefaultRequestTimeout = 5 * time.Second

// New returns the control plane of a cluster file. The state of its controllers isn't known yet.
func New(settings *machine.Settings, file *config.File, connect Connectors) *ControlPlane {
	cp := &ControlPlane{Settings: settings, File: file, RequestTimeout: DefaultRequestTimeout, connect: connect}
	for _, h := range file.Cluster.Controllers() {
		cp.hosts = append(cp.hosts, cp.newController(&machine.Machine{Entry: h}))
	}
	return cp
}

func (cp *ControlPlane) newController(m *machine.Machine) *Controller {
	return &Controller{Machine: m, wanted: cp.File.Cluster.K0s, connect: cp.connect}
}

// Controllers returns a new list of the controllers that steps work on.
func (cp *ControlPlane) Controllers() []*Controller {
	return machine.Filter(cp.hosts, (*Controller).Works)
}

// Unreachable returns the controllers that steps would work on if they could be inspected.
func (cp *ControlPlane) Unreachable() []*Controller {
	return machine.Filter(cp.hosts, func(m *Controller) bool {
		return !m.Inspected && (m.Part == machine.Included || m.Part == machine.Tolerated)
	})
}

// all returns every host that the run has tried to connect to, including those that aren't in the file.
func (cp *ControlPlane) all() []*Controller { return slices.Concat(cp.hosts, cp.unlistedHosts) }

// involved is like all, but without the hosts that the run leaves alone.
func (cp *ControlPlane) involved() []*Controller {
	return machine.Filter(cp.all(), func(m *Controller) bool { return m.Part != machine.Ignored })
}

// Inspected returns all reachable controllers that this run has to do with, including the one that it removes.
func (cp *ControlPlane) Inspected() []*Controller { return machine.Filter(cp.involved(), isInspected) }

func isInspected(m *Controller) bool { return m.Inspected }

// Inspect connects to all controllers, and finds out who they are. It changes nothing.
func (cp *ControlPlane) Inspect(ctx context.Context) {
	_ = machine.Each(ctx, cp.hosts, cp.Parallel, func(ctx context.Context, m *Controller) error {
		m.inspect(ctx, cp.connect.Host)
		return nil
	})
	for _, m := range cp.Unreachable() {
		unreachable, found := errors.AsType[*host.UnreachableError](m.Problem)
		if found && m.Entry.Address() == "" && !m.Entry.Conn.Forwarded() && !unreachable.Address.IsLoopback() {
			m.Address = unreachable.Address // the file only has a name, which may lead to the address that the others use
		}
	}
	machine.FindNamesakes(cp.Machines())
	ours := machine.Filter(cp.Controllers(), func(m *Controller) bool { return cp.HasCA(m.CA) })
	for _, m := range cp.Controllers() {
		if m.New && len(ours) > 0 {
			m.Address = addressLike(m.Machine, ours[0].Machine)
		}
	}
}

// Refresh inspects the reachable controllers again, over the same connections.
func (cp *ControlPlane) Refresh(ctx context.Context) {
	_ = machine.Each(ctx, cp.Inspected(), cp.Parallel, func(ctx context.Context, m *Controller) error {
		m.inspect(ctx, m.SameConn)
		return nil
	})
}

// Find returns the controller with this health.Host.ID, or nil.
func (cp *ControlPlane) Find(id string) *Controller {
	all := cp.all()
	if i := slices.IndexFunc(all, func(m *Controller) bool { return m.Entry.Conn.ID() == id }); i >= 0 {
		return all[i]
	}
	return nil
}

// IncludeAll makes steps work on all controllers again, and forgets which of them are members.
func (cp *ControlPlane) IncludeAll() {
	cp.known, cp.Unlisted = false, nil
	for _, m := range cp.all() {
		m.Part, m.Voter, m.ControllerVersion = machine.Included, false, ""
	}
}

// Retry connects again to the controllers in the file that didn't respond, because they may have booted since.
func (cp *ControlPlane) Retry(ctx context.Context, connect machine.ConnectFunc) {
	silent := machine.Filter(cp.Unreachable(), func(m *Controller) bool { return m.Conn == nil })
	_ = machine.Each(ctx, silent, 0, func(ctx context.Context, m *Controller) error {
		before := m.Problem
		m.inspect(ctx, connect)
		if _, stillSilent := errors.AsType[*host.UnreachableError](m.Problem); stillSilent {
			m.Problem = before // this attempt had less time
		}
		return nil
	})
}

// AskStatus asks k0s on all controllers in the background, so that Controller.Status doesn't wait for long.
func (cp *ControlPlane) AskStatus() {
	for _, m := range cp.Controllers() {
		if m.status != nil {
			go m.status()
		}
	}
}

// ChooseSeed chooses the seed by the latest snapshot. Among equals, it keeps the present one, so that the Lease's
// client doesn't move to a controller that's about to leave.
func (cp *ControlPlane) ChooseSeed() {
	controllers := cp.Controllers()
	if slices.Contains(controllers, cp.Seed) {
		controllers = slices.Insert(controllers, 0, cp.Seed)
	}
	if len(controllers) > 0 {
		cp.SetSeed(chooseSeed(controllers))
	}
}

// SetSeed makes a controller the seed. Without a load balancer, clients use it, too.
func (cp *ControlPlane) SetSeed(m *Controller) {
	if cp.Seed != m {
		cp.redirectAPI(m)
	}
	cp.Seed = m
	if cp.File.LoadBalancer.None {
		cp.File.LoadBalancer.Address = m.clientAddress()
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

// chooseSeed returns the controller that others join. It prefers ready members to running ones, those to stopped ones,
// and those to other hosts. Among equals, it returns the first in the file.
func chooseSeed(controllers []*Controller) *Controller {
	for _, prefers := range []func(*Controller) bool{
		func(m *Controller) bool { return m.complete() && m.Seen.Serving() && m.Running() },
		func(m *Controller) bool { return m.complete() && m.Running() },
		(*Controller).complete,
		(*Controller).BelongsToCluster,
	} {
		if i := slices.IndexFunc(controllers, prefers); i >= 0 {
			return controllers[i]
		}
	}
	return controllers[0]
}

// Problems lists the problems of controllers that couldn't be inspected, except for those that are tolerated.
func (cp *ControlPlane) Problems() []error { return machine.InspectionProblems(Machines(cp.hosts)) }

// Existed reports whether there was a control plane before this run.
func (cp *ControlPlane) Existed() bool { return cp.Seed != nil && cp.Seed.CA != "" }

// membersUnknown reports whether there's a control plane whose members aren't known.
func (cp *ControlPlane) membersUnknown() bool { return cp.Existed() && !cp.known }

// CA returns the fingerprint of the control plane's CA. It's empty if there was no control plane before this run.
func (cp *ControlPlane) CA() string {
	if cp.Seed == nil {
		return ""
	}
	return cp.Seed.CA
}

// Version returns the k0s version of the control plane. It's empty if there was no control plane before this run.
func (cp *ControlPlane) Version() string {
	if !cp.Existed() {
		return ""
	}
	if cp.Seed.Running() { // its binary may have been replaced since it started
		return cmp.Or(cp.Seed.Status().Version, cp.Seed.Facts.K0sVersion)
	}
	return cp.Seed.Facts.K0sVersion
}

// HealthCheckCertificate creates a client certificate for HAProxy's health checks. It returns the certificate with its
// key, and the CA that signed it.
func (cp *ControlPlane) HealthCheckCertificate(ctx context.Context) (ca, client []byte, err error) {
	if ca, err = cp.Seed.Conn.ReadFile(ctx, cp.Seed.K0s.PKI("ca.crt")); err == nil {
		client, err = cp.Seed.K0s.ClientCertificate(ctx, haproxy.ClientUser)
	}
	return ca, client, cp.Seed.At(err)
}

// HasAddress reports whether the address belongs to one of the controllers. Behind NAT, it may not be on any interface.
func (cp *ControlPlane) HasAddress(address string) bool {
	return slices.ContainsFunc(cp.Controllers(), func(m *Controller) bool {
		return config.SameAddress(address, m.Entry.Conn.Address()) ||
			slices.ContainsFunc(m.Facts.Addresses, func(a netip.Addr) bool { return config.SameAddress(address, a.String()) })
	})
}

// Konnectivity is the name of k0s's component that connects API servers to Nodes.
const Konnectivity = "konnectivity-server"

// Disables reports whether the controllers run without a component of k0s, or will do so in a new cluster.
func (cp *ControlPlane) Disables(component string) bool {
	if cp.Seed == nil {
		return false
	}
	if status := cp.Seed.Status(); status != nil {
		return status.Disables(component)
	}
	return disables(cp.Seed.Entry, component)
}

// disables reports whether the host's installFlags disable a component of k0s.
func disables(h *config.HostEntry, component string) bool {
	return (&k0s.Status{Args: h.InstallFlags}).Disables(component)
}

// Machines returns the controllers as hosts, for steps that don't need to know more about them.
func (cp *ControlPlane) Machines() []*machine.Machine { return Machines(cp.Controllers()) }

// Machines returns controllers as hosts.
func Machines(controllers []*Controller) []*machine.Machine {
	hosts := make([]*machine.Machine, len(controllers))
	for i, m := range controllers {
		hosts[i] = m.Machine
	}
	return hosts
}

// Lock keeps other commands from changing the control plane. It locks a file on all reachable controllers, because
// other commands may reach different ones. All commands use the same order, so they can't block each other.
func (cp *ControlPlane) Lock(ctx context.Context) (unlock func(), err error) {
	var hosts []machine.Conn
	for _, m := range machine.Filter(cp.all(), isInspected) {
		hosts = append(hosts, m.Conn)
	}
	slices.SortFunc(hosts, func(a, b machine.Conn) int { return strings.Compare(a.Name(), b.Name()) })
	return machine.LockAll(ctx, hosts, cli.LockPath, cli.LockTimeout)
}

// Voters returns how many voting members the control plane has once all controllers in the file have joined.
func (cp *ControlPlane) Voters() int { return len(cp.Controllers()) + len(cp.Unlisted) }

// isMember reports whether a controller is a member of the control plane. While the control plane is down, every
// controller with etcd data counts as a member. In a new cluster, the seed is the first member.
func (cp *ControlPlane) isMember(m *Controller) bool {
	return m == cp.Seed || m.Voter || cp.membersUnknown() && m.BelongsToCluster() && m.EtcdData
}

// MemberServers returns the backend servers for the members of the control plane. If complete is false, there may be
// members that aren't in the list.
func (cp *ControlPlane) MemberServers() (servers []haproxy.BackendServer, complete bool) {
	all, complete := cp.ReservedServers()
	return slices.DeleteFunc(all, func(s haproxy.BackendServer) bool { return !s.Active }), complete
}

// ReservedServers returns the same as MemberServers, and a disabled server for each other controller in the file.
func (cp *ControlPlane) ReservedServers() (servers []haproxy.BackendServer, complete bool) {
	return cp.servers(cp.isMember)
}

// AllServers returns the backend servers as if every controller in the file had joined.
func (cp *ControlPlane) AllServers() (servers []haproxy.BackendServer, complete bool) {
	return cp.servers(func(*Controller) bool { return true })
}

func (cp *ControlPlane) servers(active func(*Controller) bool) ([]haproxy.BackendServer, bool) {
	var servers []haproxy.BackendServer
	for _, m := range cp.Controllers() {
		servers = append(servers, haproxy.BackendServer{Name: m.Name(), Address: m.Address, Active: active(m)})
	}
	return append(servers, cp.Unlisted...), !cp.membersUnknown()
}

// Addresses returns all addresses of the controllers, including those that other hosts don't use.
func (cp *ControlPlane) Addresses() []netip.Addr {
	var all []netip.Addr
	for _, m := range cp.all() {
		all = append(all, m.Address)
		if m.Facts != nil {
			all = append(all, m.Facts.Addresses...)
		}
		for _, text := range []string{m.Entry.Address(), m.Entry.Conn.Address()} {
			address, _ := netip.ParseAddr(text) // a hostname becomes the zero value
			all = append(all, address.Unmap())
		}
	}
	for _, s := range cp.Unlisted {
		all = append(all, s.Address)
	}
	return slices.DeleteFunc(all, func(a netip.Addr) bool { return !a.IsValid() })
}

// Close closes all connections.
func (cp *ControlPlane) Close() {
	for _, m := range cp.all() {
		m.closeEtcd()
		machine.Close(m.Machine)
	}
}
