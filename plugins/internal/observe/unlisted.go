package observe

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// This file finds the hosts that the cluster file doesn't describe well enough, or at all.

// locate finds the addresses that the cluster uses for unreachable controllers, if the cluster file only says how to
// connect to them. Without these addresses, we can't tell which etcd members they are. The ConfigMap kubectl-ha has them
// from earlier runs.
func (o *Controllers) locate(ctx context.Context, all []*observation) {
	lost := machine.Filter(all, func(m *observation) bool { return m.listed && !m.Inspected && m.Entry.PrivateAddress == "" })
	witness := witnessAmong(all)
	if len(lost) == 0 || witness == nil || !witness.state.Serving() {
		return
	}
	ctx, cancel := o.settings.WithRequestTimeout(ctx)
	defer cancel()
	k, err := witness.API(ctx)
	if err != nil {
		return // later steps need the API and report that
	}
	text, err := k.SavedFile(ctx)
	if err != nil {
		o.settings.Report.Warn(fmt.Sprintf("couldn't look up the addresses of unreachable controllers: %v", err))
		return
	}
	saved, err := config.ParseConfigMap(controlplane.ConfigMap, []byte(text))
	if err != nil {
		return // a later step replaces it
	}
	for _, m := range lost {
		for _, h := range saved.Cluster.Controllers() {
			address, err := netip.ParseAddr(h.Address())
			// Otherwise, whoever can write the ConfigMap could make ha eject remove a working controller's member.
			inUse := slices.ContainsFunc(o.all, func(other *controller) bool {
				return isReachable(other) && other.Address == address
			})
			if err == nil && !inUse && h.Conn.LeadsTo(m.Entry.Conn) {
				m.Address, m.state.Address = address, address
			}
		}
	}
}

// connectUnlistedMembers returns the hosts of the members that none of the known controllers runs. It connects to them
// with the settings of the hosts in the cluster file.
func (o *Controllers) connectUnlistedMembers(ctx context.Context, known []*observation, s etcd.State) []*controller {
	var hosts []*controller
	for _, member := range s.Members {
		_, responds := s.Views[member.ID]
		address, err := controlplane.PeerAddress(member)
		isHost := func(m *observation) bool { return m.runs(member) || m.replaces(member) }
		if !responds && err == nil && !slices.ContainsFunc(known, isHost) {
			hosts = append(hosts, o.unlisted(address))
		}
	}
	id := o.Identity()
	_ = host.Each(ctx, hosts, o.settings.Parallel, func(ctx context.Context, m *controller) error {
		if o.inspectUnlisted(ctx, m); m.Problem != nil {
			m.Problem = fmt.Errorf("%w: add its host to the file", m.Problem)
		} else if m.found.CA != "" && !id.HasCA(m.found.CA) { // another network can use the same addresses
			m.Inspected, m.Problem = false, m.At(errors.New("it belongs to another cluster: add the member's host to the file"))
		}
		return nil
	})
	return hosts
}

// replaces reports whether the host seems to have been a member's, although its etcd doesn't say so. The host may have
// moved, or have been reinstalled.
func (m *observation) replaces(member etcd.Member) bool {
	c := m.state
	resembles := c.EtcdData && member.HasAddress(c.PeerAddress) || m.Inspected && strings.EqualFold(member.Name, m.Name())
	return resembles && c.MemberID == 0
}

// addUnlisted inspects a controller that isn't in the cluster file, unless Observe has done that.
func (o *Controllers) addUnlisted(ctx context.Context, address netip.Addr) {
	isHost := func(m *controller) bool { return !m.listed && m.Entry.Conn.Address() == address.String() }
	if !slices.ContainsFunc(o.all, isHost) {
		m := o.unlisted(address)
		o.inspectUnlisted(ctx, m)
		o.all = append(o.all, m)
	}
}

// unlisted returns a controller that isn't in the cluster file.
func (o *Controllers) unlisted(address netip.Addr) *controller {
	cluster := o.file.Cluster
	entry := &config.HostEntry{Conn: cluster.ConnectionsTo(address.String())[0], Role: config.RoleController}
	if all := cluster.Controllers(); len(all) > 0 {
		entry.DataDir = all[0].DataDir
	}
	return &controller{Controller: controlplane.NewController(entry, cluster.K0s, o.connect)}
}

func (o *Controllers) inspectUnlisted(ctx context.Context, m *controller) {
	o.InspectUnlisted(ctx, m.Machine, m.identify)
}

// InspectUnlisted is like Machine.Inspect, for a controller or worker that isn't in the cluster file. The host gets the
// settings of k0s's service.
func (o *Controllers) InspectUnlisted(ctx context.Context, m *machine.Machine, inspectRole func(context.Context) error) {
	connect := func(ctx context.Context, _ config.Connection) (machine.Conn, error) {
		return o.connectUnlisted(ctx, m.Entry)
	}
	m.Inspect(ctx, connect, func(ctx context.Context) error {
		m.UseServiceSettings()
		return inspectRole(ctx)
	})
}

// connectUnlisted tries all ways to connect to a host that isn't in the file, at the same time. The entry gets the
// first one that works.
func (o *Controllers) connectUnlisted(ctx context.Context, entry *config.HostEntry) (machine.Conn, error) {
	ways := o.file.Cluster.ConnectionsTo(entry.Conn.Address())
	for i, way := range ways {
		ways[i] = o.override(way)
	}
	remotes, errs := make([]machine.Conn, len(ways)), make([]error, len(ways))
	var connecting sync.WaitGroup
	for i, way := range ways {
		connecting.Go(func() { remotes[i], errs[i] = o.connect.Host(ctx, way) })
	}
	connecting.Wait()
	var found machine.Conn
	for i, remote := range remotes {
		switch {
		case errs[i] != nil:
		case found == nil:
			found, entry.Conn = remote, ways[i]
		default:
			_ = remote.Close() // it isn't needed
		}
	}
	if found == nil {
		return nil, errs[0]
	}
	return found, nil
}
