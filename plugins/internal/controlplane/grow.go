package controlplane

import (
	"errors"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// LeaveOut ignores the controllers that are neither members nor wanted. If wanted is empty, all of them are wanted.
func (cp *ControlPlane) LeaveOut(members []etcd.Member, wanted []*config.HostEntry) {
	for _, m := range slices.Concat(cp.Controllers(), cp.Unreachable()) {
		known := m.Inspected || m.Entry.Address() != "" // the file may only name an interface
		if len(wanted) > 0 && known && !slices.Contains(wanted, m.Entry) && !slices.ContainsFunc(members, m.Runs) {
			m.Part = machine.Ignored
		}
	}
}

// TolerateReady tolerates members whose hosts are unreachable over SSH, if the API shows that they're healthy. Then
// other controllers can still join. The member's own API server has to be ready, which requires that its etcd member
// serves linearizable reads. It also has to run the same version as the others, and the EtcdMember has to be Joined.
//
// The member's own alarms and member list aren't needed. An alarm applies to the whole cluster, so the seed's etcd
// reports it. And a member that serves linearizable reads has applied all membership changes.
func (cp *ControlPlane) TolerateReady(s *health.Snapshot, members []etcd.Member) {
	for _, m := range cp.Unreachable() {
		i := slices.IndexFunc(members, m.Runs)
		if i < 0 || members[i].Idle() {
			continue
		}
		if doubt := doubtAbout(m.Seen, members[i], s.Objects); doubt != "" {
			err := fmt.Errorf("%s: its API server isn't known to be healthy either: %s", m.Entry.Conn, doubt)
			m.Problem = errors.Join(m.Problem, err)
			continue
		}
		m.Part = machine.Tolerated
		cp.Report.Warn(fmt.Sprintf("%v: continuing, because its API server reports ready", m.Problem))
	}
}

// doubtAbout returns why a controller that SSH can't reach isn't known to be healthy, or "".
func doubtAbout(c health.Controller, member etcd.Member, objects *health.Objects) string {
	for _, o := range objects.EtcdMembers {
		if member.HasAddress(o.PeerAddress) && !o.Joined {
			return fmt.Sprintf("EtcdMember %s isn't Joined", o.Name)
		}
	}
	switch {
	case !c.Serves:
		return "it doesn't respond"
	case c.Doubt != nil:
		return c.Doubt.Text
	}
	return ""
}

// CheckGrowth returns the controllers that aren't members yet, and the reasons why they can't join, such as an
// unhealthy member, a k0s upgrade or another running command. The members in leaving don't have to be healthy.
func (cp *ControlPlane) CheckGrowth(s *health.Snapshot, members []etcd.Member,
	leaving ...etcd.Member) ([]*Controller, []error) {
	problems := append(cp.CompareMembers(members), cp.checkUnlisted(s, members)...)
	joining := cp.nonVoters()
	if len(joining) > 0 {
		problems = append(problems, cp.checkPeers()...)
	}
	for _, m := range joining {
		problems = append(problems, machine.Problems(m.CheckNodeName(s.Objects.Nodes))...)
	}
	return joining, slices.Concat(problems, cp.checkVoters(s, members, leaving), cp.checkVersions(),
		cp.checkExternalAddress(), machine.Problems(s.Objects.CheckIdle()))
}

// checkVoters returns the reasons why etcd can't get another member. Some members don't have to be healthy: those that
// this run is still adding, and those in leaving. checkUnlisted checks the members that aren't in the file.
func (cp *ControlPlane) checkVoters(s *health.Snapshot, members, leaving []etcd.Member) []error {
	var ids []uint64
	var joined []etcd.Member
	for _, m := range cp.Controllers() {
		member, _ := etcd.ByAddress(members, m.Address)
		if m.Voter {
			ids = append(ids, member.ID)
		}
		if m.Voter && !m.leftover { // otherwise, this run waits for its API server
			joined = append(joined, member)
		}
	}
	exempt := func(member etcd.Member) bool { return member.In(leaving) || cp.isExempt(member) }
	return append(health.NotServing(s, joined...), machine.Problems(etcd.CanGrow(s.Etcd.SeenBy(ids...), exempt))...)
}

// checkExternalAddress returns an error for each member that doesn't use the load balancer yet.
func (cp *ControlPlane) checkExternalAddress() []error {
	var problems []error
	for _, m := range cp.MissingExternalAddress() {
		problems = append(problems, fmt.Errorf("%s: its externalAddress isn't the load balancer's address %s: run "+
			"`%s` first", m.Conn.Name(), cp.File.LoadBalancer.Address, cp.Selection.Suggest("kubectl ha-init")))
	}
	return problems
}

// checkVersions returns an error for each member whose k0s version differs from the seed's, because an upgrade may be
// incomplete.
func (cp *ControlPlane) checkVersions() []error {
	var problems []error
	for _, m := range cp.Controllers() {
		if m.Voter && !k0s.SameVersion(m.Facts.K0sVersion, cp.Seed.Facts.K0sVersion) {
			problems = append(problems, fmt.Errorf("%s: it runs k0s %s, but %s runs %s: finish the upgrade with "+
				"`%s`", m.Conn.Name(), m.Facts.K0sVersion, cp.Seed.Conn.Name(),
				cp.Seed.Facts.K0sVersion, cp.Selection.Suggest("kubectl ha-update")))
		}
	}
	return problems
}

// isExempt reports whether a member doesn't have to respond, because it isn't in the file or is still joining.
func (cp *ControlPlane) isExempt(member etcd.Member) bool {
	if m := cp.controllerAt(member); m != nil {
		return !m.Voter
	}
	return !member.Idle()
}
