package controlplane

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// Health collects the state of the API servers on all controllers, including unreachable ones. It changes nothing. It calls use with the first
// API server that's ready, without waiting for the others: an unhealthy one may not respond until ctx ends.
func (cp *ControlPlane) Health(ctx context.Context, use func(*kube.Cluster)) []health.APIServer {
	servers := make([]health.APIServer, len(cp.Controllers))
	var first sync.Once
	_ = host.Each(ctx, cp.Controllers, cp.Parallel, func(ctx context.Context, m *Controller) error {
		servers[slices.Index(cp.Controllers, m)] = m.health(ctx, func(k *kube.Cluster) { first.Do(func() { use(k) }) })
		return nil
	})
	for _, m := range cp.Unreachable {
		servers = append(servers, health.APIServer{Name: m.Entry.Conn.String(), Err: m.Problem})
	}
	return servers
}

func (m *Controller) health(ctx context.Context, ifReady func(*kube.Cluster)) health.APIServer {
	s := health.APIServer{Name: m.Name(), Version: m.Facts.K0sVersion, Stopped: !m.Starts()}
	k, err := m.ConnectAPI(ctx)
	if err != nil {
		s.Ready, s.LastError = err, m.K0s.LastError(ctx)
		return s
	}
	defer k.Close()
	var asking errgroup.Group
	asking.Go(func() error {
		if s.Ready = k.Ready(ctx); s.Ready != nil {
			s.LastError = m.K0s.LastError(ctx)
		} else {
			ifReady(k)
		}
		return nil
	})
	asking.Go(func() error {
		s.Nodes = k.CheckKonnectivity(ctx)
		return nil
	})
	asking.Go(func() error {
		certificate, err := m.Conn.ReadFile(ctx, m.K0s.PKI("server.crt"))
		now := time.Now()
		if left, validErr := kube.ValidFor(certificate, now); err == nil && validErr == nil {
			s.Expires = now.Add(left)
		}
		return nil // without the file, the date stays unknown
	})
	_ = asking.Wait()
	return s
}

// Membership compares the hosts in the file with etcd's members. The hosts in others belong to another cluster.
func (cp *ControlPlane) Membership(ctx context.Context, s etcd.State, others []*Controller) health.Membership {
	membership := health.Membership{New: len(cp.Unreachable) == 0 && !slices.ContainsFunc(cp.Controllers, func(m *Controller) bool { return m.BelongsToCluster() })}
	for _, m := range cp.Controllers {
		h := health.ControllerState{Name: m.Name(), Address: m.Entry.Conn.Address()}
		if i := slices.IndexFunc(s.Members, m.Runs); i >= 0 {
			h.Member = s.Members[i]
		}
		h.Joined = m.BelongsToCluster() && (len(s.Members) == 0 || h.Member.ID != 0 && !h.Member.Idle())
		if !h.Joined && m.BelongsToCluster() && m.findEtcdData(ctx) == nil {
			h.EtcdData, h.Joining = m.EtcdData, m.leftover || !m.EtcdData
		}
		membership.Hosts = append(membership.Hosts, h)
	}
	for _, m := range others {
		membership.Hosts = append(membership.Hosts, health.ControllerState{Name: m.Name(), Address: m.Entry.Conn.Address(), OtherCluster: true})
	}
	listed := slices.DeleteFunc(slices.Concat(cp.Controllers, cp.Unreachable), func(m *Controller) bool {
		return !slices.Contains(cp.File.Cluster.Hosts, m.Entry) // Poll has tried to connect to it
	})
	for _, member := range s.Members {
		if !member.Idle() && !slices.ContainsFunc(listed, func(m *Controller) bool { return m.Runs(member) }) {
			membership.Unlisted = append(membership.Unlisted, member)
		}
	}
	return membership
}
