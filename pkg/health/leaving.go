package health

import (
	"errors"
	"maps"
	"net/netip"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// DropRemoved leaves out the hosts with `reset: true` that no longer belong to the cluster. Their entries can stay in the
// cluster file for a long time, while the machines are off, or used for something else. Until then, they're hosts like
// any other. A removal deletes their objects last, so an interrupted one keeps them in the state.
func (s *Snapshot) DropRemoved() {
	if !slices.ContainsFunc(s.Controllers, func(c Controller) bool { return c.Leaving }) &&
		!slices.ContainsFunc(s.Workers, func(w Worker) bool { return w.Leaving }) {
		return
	}
	// The conditions read the lists, so these are copies.
	views := maps.Clone(s.Etcd.Views)
	s.Controllers = slices.DeleteFunc(slices.Clone(s.Controllers), func(c Controller) bool {
		dropped := c.Leaving && !s.hasController(c)
		if dropped && !views[c.MemberID].HasQuorum() { // it may still run with the data from before a restore
			delete(views, c.MemberID)
		}
		return dropped
	})
	s.Etcd.Views = views
	s.Workers = slices.DeleteFunc(slices.Clone(s.Workers), func(w Worker) bool { return w.Leaving && !s.hasWorker(w) })
}

// ErrReused means that another cluster uses a host with `reset: true`. Commands treat that host as unreachable.
var ErrReused = errors.New("it has `reset: true`, but belongs to another cluster now: delete its entry")

// hasController reports whether etcd or an EtcdMember refers to the controller, or whether it still has this cluster's
// data. Without a quorum, etcd's files count. If there are none either, any controller may be a member.
func (s *Snapshot) hasController(c Controller) bool {
	members := s.Etcd.Members
	if !s.Etcd.HasQuorum() {
		var views []etcd.View
		for _, other := range s.Controllers {
			views = append(views, other.View(s.Etcd))
		}
		members = etcd.MembersIn(views...)
	}
	cluster := s.Etcd.Views[s.Etcd.Leader()].Status.Cluster // a restored copy has another ID
	hasData := cluster != 0 && c.View(s.Etcd).Status.Cluster == cluster && s.Identity().HasCA(c.CA)
	return hasData || slices.ContainsFunc(members, c.Runs) || len(members) == 0 && (c.CA != "" || c.SSH != nil) ||
		slices.ContainsFunc(s.Objects.EtcdMembers, func(o kube.EtcdMember) bool {
			return c.Address.IsValid() && o.PeerAddress.Unmap() == c.Address
		})
}

// hasWorker reports whether the worker has a Node, or could register one. Its replacement can have the same name.
func (s *Snapshot) hasWorker(w Worker) bool {
	node, hasNode := s.NodeOf(w.Host)
	isOthers := slices.ContainsFunc(s.Hosts(), func(h Host) bool { return !h.Leaving && h.Node == node.Name }) ||
		w.SSH == nil && !w.Joined() &&
			!slices.ContainsFunc(node.Addresses, func(a netip.Addr) bool { return slices.Contains(w.Addresses, a) })
	ownership := s.Identity().Worker(w).Ownership
	return hasNode && !isOthers && ownership != Foreign || w.Joined() && ownership == Ours
}

// checkLeaving reports the hosts that ha apply has yet to remove.
func (d *diagnosis) checkLeaving() {
	for _, h := range d.Hosts() {
		if h.Leaving && d.writable() && !d.busy() {
			f := finding(NotRemoved, Problem, h.Name, "the cluster still has "+theHosts+", despite `reset: true`")
			d.findings.add(f.fix(d.command("To apply that", "apply")))
		}
	}
}
