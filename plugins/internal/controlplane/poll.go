package controlplane

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Poll asks every reachable etcd member for its view, each through its own host. It works without a quorum. It returns
// the combined state, and the clients by member ID.
func (cp *ControlPlane) Poll(ctx context.Context) (etcd.State, map[uint64]Etcd) {
	s, clients, _ := cp.Ask(ctx, cp.Inspected()) // s.Silent has the errors
	if cp.connectUnlistedMembers(ctx, s) {
		s, clients, _ = cp.Ask(ctx, cp.Inspected())
	}
	cp.explainSilence(s)
	return s, clients
}

// explainSilence adds to the state why the hosts of members are unreachable.
func (cp *ControlPlane) explainSilence(s etcd.State) {
	for _, m := range cp.involved() {
		for _, member := range s.Members {
			if !m.Inspected && m.Runs(member) {
				s.Silent[member.ID] = m.Problem
			}
		}
	}
}

// ReadyMembers returns the members whose hosts are unreachable, but tolerated, because their API servers respond.
func (cp *ControlPlane) ReadyMembers(members []etcd.Member) []etcd.Member {
	return machine.Filter(members, func(member etcd.Member) bool {
		return slices.ContainsFunc(cp.Unreachable(), func(m *Controller) bool {
			return m.Part == machine.Tolerated && m.Seen.Serves && m.Runs(member)
		})
	})
}

// Ask asks the etcd members on these hosts for their views. The error contains those that didn't respond.
func (cp *ControlPlane) Ask(ctx context.Context, controllers []*Controller) (etcd.State, map[uint64]Etcd, error) {
	var hosts []*Controller
	for _, m := range controllers {
		if m.Inspected && (m.BelongsToCluster() || m.Voter) && !cp.hasOtherCA(m) && !slices.Contains(hosts, m) {
			hosts = append(hosts, m)
		}
	}
	var mu sync.Mutex
	var views []etcd.View
	clients, failures := map[uint64]Etcd{}, map[*Controller]error{}
	err := machine.Each(ctx, hosts, cp.Parallel, func(ctx context.Context, m *Controller) error {
		view, client, err := cp.ask(ctx, m)
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			failures[m] = m.At(err)
			return err
		}
		views = append(views, view)
		m.member = view.Status.ID
		clients[m.member] = client
		return nil
	})
	s := etcd.NewState(views)
	for m, err := range failures {
		for _, member := range s.Members {
			if member.HasAddress(m.Address) {
				s.Silent[member.ID] = err
			}
		}
	}
	return s, clients, err
}

// connectUnlistedMembers connects to members that aren't in the file, with the settings of the hosts that are. It
// reports whether it could inspect one.
func (cp *ControlPlane) connectUnlistedMembers(ctx context.Context, s etcd.State) bool {
	var hosts []*Controller
	for _, member := range s.Members {
		_, answered := s.Views[member.ID]
		address, err := peerAddress(member)
		isHost := func(m *Controller) bool { return m.Runs(member) || m.replaces(member) }
		if !answered && err == nil && !slices.ContainsFunc(cp.all(), isHost) {
			hosts = append(hosts, cp.unlisted(address))
		}
	}
	if len(hosts) == 0 {
		return false // other goroutines may be reading cp.unlistedHosts
	}
	_ = host.Each(ctx, hosts, cp.Parallel, func(ctx context.Context, m *Controller) error {
		if cp.inspectUnlisted(ctx, m); m.Problem != nil {
			m.Problem = fmt.Errorf("%w: add its host to the file", m.Problem)
		} else if cp.hasOtherCA(m) { // another network can use the same addresses
			m.Inspected, m.Problem = false, m.At(errors.New("it belongs to another cluster: add the member's host to the file"))
		}
		return nil
	})
	cp.unlistedHosts = append(cp.unlistedHosts, hosts...)
	return slices.ContainsFunc(hosts, isInspected)
}

// InspectUnlisted inspects a controller that isn't in the file, unless Observe has done that. Later snapshots have
// the host, but the caller has to verify who it is.
func (cp *ControlPlane) InspectUnlisted(ctx context.Context, address netip.Addr) {
	for _, m := range cp.unlistedHosts {
		if m.Entry.Conn.Address() == address.String() {
			return
		}
	}
	m := cp.unlisted(address)
	cp.inspectUnlisted(ctx, m)
	cp.unlistedHosts = append(cp.unlistedHosts, m)
}

// unlisted returns a controller that isn't in the file.
func (cp *ControlPlane) unlisted(address netip.Addr) *Controller {
	entry := &config.HostEntry{Conn: cp.File.Cluster.ConnectionsTo(address.String())[0], Role: config.RoleController}
	if all := cp.File.Cluster.Controllers(); len(all) > 0 {
		entry.DataDir = all[0].DataDir
	}
	return cp.newController(&machine.Machine{Entry: entry})
}

// inspectUnlisted inspects a controller that isn't in the file, with the settings of k0s's service.
func (cp *ControlPlane) inspectUnlisted(ctx context.Context, m *Controller) {
	connect := func(ctx context.Context, _ config.Connection) (machine.Conn, error) {
		return cp.ConnectUnlisted(ctx, m.Entry)
	}
	m.Inspect(ctx, connect, func(ctx context.Context) error {
		m.UseServiceSettings()
		return m.inspectRole(ctx)
	})
}

// ConnectUnlisted tries all ways to connect to a host that isn't in the file, at the same time. The entry gets the
// first one that works.
func (cp *ControlPlane) ConnectUnlisted(ctx context.Context, entry *config.HostEntry) (machine.Conn, error) {
	ways := cp.File.Cluster.ConnectionsTo(entry.Conn.Address())
	for i, way := range ways {
		if cp.Override != nil {
			ways[i] = cp.Override(way)
		}
	}
	remotes, errs := make([]machine.Conn, len(ways)), make([]error, len(ways))
	var connecting sync.WaitGroup
	for i, way := range ways {
		connecting.Go(func() { remotes[i], errs[i] = cp.connect.Host(ctx, way) })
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
