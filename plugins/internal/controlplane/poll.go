package controlplane

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Poll is what etcd's members have reported, each through its own host.
type Poll struct {
	etcd.State
	Clients map[uint64]Etcd        // of the members that have responded
	IDs     map[*Controller]uint64 // of the same members
}

// View asks the etcd member on the host for its view. It works without a quorum.
func (m *Controller) View(ctx context.Context, s *machine.Settings) (view etcd.View, client Etcd, err error) {
	ctx, cancel := s.WithRequestTimeout(ctx)
	defer cancel()
	if client, err = m.Etcd(ctx); err == nil {
		view, err = client.View(ctx)
	}
	if err != nil {
		m.closeEtcd() // it would wait longer and longer before it connects again
		return view, nil, m.At(cmp.Or(context.Cause(ctx), err))
	}
	return view, client, nil
}

// Ask asks the etcd members on reachable hosts for their views. The error names those that didn't respond, and so does
// Poll.Unreachable.
func Ask(ctx context.Context, s *machine.Settings, hosts []*Controller) (Poll, error) {
	var mu sync.Mutex
	var views []etcd.View
	p, failures := Poll{Clients: map[uint64]Etcd{}, IDs: map[*Controller]uint64{}}, map[*Controller]error{}
	err := machine.Each(ctx, hosts, s.Parallel, func(ctx context.Context, m *Controller) error {
		view, client, err := m.View(ctx, s)
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			failures[m] = err
			return err
		}
		views, p.IDs[m], p.Clients[view.Status.ID] = append(views, view), view.Status.ID, client
		return nil
	})
	p.State = etcd.NewState(views)
	for m, err := range failures {
		for _, member := range p.Members {
			if member.HasAddress(m.Address) {
				p.Unreachable[member.ID] = err
			}
		}
	}
	return p, err
}

// ExplainSilence adds to the poll why the hosts of members are unreachable.
func (p Poll) ExplainSilence(hosts []*Controller) {
	for _, m := range hosts {
		for _, member := range p.Members {
			if !m.Inspected && m.HasAddressOf(member) {
				p.Unreachable[member.ID] = m.Problem
			}
		}
	}
}

// Poll asks all of the cluster's etcd members that are reachable. That includes the voters that the stage leaves alone,
// because they count toward the quorum.
func (cp *Scope) Poll(ctx context.Context) Poll {
	id, asked := cp.State.Identity(), cp.Inspected()
	for _, m := range cp.FindAll(cp.planned.Ignored) {
		if m.Works() && cp.IsVoter(m) && !slices.Contains(asked, m) {
			asked = append(asked, m)
		}
	}
	p, _ := Ask(ctx, cp.Settings, machine.Filter(asked, func(m *Controller) bool { // p.Unreachable has the errors
		ca := cp.Observed(m).CA
		return id.HasCA(ca) || ca == "" && cp.IsVoter(m) // the stage may have joined it
	}))
	p.ExplainSilence(cp.involved())
	return p
}
