package controlplane

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// RunningMembers returns the etcd members of a running control plane. If it's still starting, RunningMembers waits. If there's no
// control plane, or k0s isn't running on the seed, it returns an error.
func (cp *ControlPlane) RunningMembers(ctx context.Context) ([]etcd.Member, error) {
	switch {
	case !cp.Existed() && len(cp.Unreachable) > 0:
		return nil, errors.New("no reachable host is a member of the control plane: restore SSH access to one of its controllers")
	case !cp.Existed():
		return nil, errors.New("k0s was never set up here, so there's no control plane to join: run `kubectl ha-init -f FILE`")
	}
	if err := cp.awaitSeed(ctx); err != nil {
		return nil, err
	}
	return cp.awaitMembers(ctx)
}

// LeaveOut drops the controllers from cp that are neither members nor wanted. If wanted is empty, all of them are wanted.
func (cp *ControlPlane) LeaveOut(members []etcd.Member, wanted []*config.HostEntry) {
	if len(wanted) == 0 {
		return
	}
	leftOut := func(m *Controller) bool {
		known := m.Inspected || m.Entry.Address() != "" // the file may only name an interface
		m.leftOut = known && !slices.Contains(wanted, m.Entry) && !slices.ContainsFunc(members, m.Runs)
		return m.leftOut
	}
	cp.Controllers = slices.DeleteFunc(cp.Controllers, leftOut)
	cp.Unreachable = slices.DeleteFunc(cp.Unreachable, leftOut)
}

// TolerateReady tolerates members whose hosts are unreachable over SSH, if the API shows that they're healthy. Then other
// controllers can still join. The member's own API server has to be ready, which requires that its etcd member serves
// linearizable reads. It also has to run the same version as the others, and the EtcdMember has to be Joined.
//
// The member's own alarms and member list aren't needed. An alarm applies to the whole cluster, so the seed's etcd reports it.
// And a member that serves linearizable reads has applied all membership changes.
func (cp *ControlPlane) TolerateReady(ctx context.Context, members []etcd.Member) {
	cp.Locate(ctx)
	var mu sync.Mutex
	_ = host.Each(ctx, cp.Unreachable, cp.Parallel, func(ctx context.Context, m *Controller) error {
		i := slices.IndexFunc(members, m.Runs)
		if i < 0 || members[i].Idle() {
			return nil
		}
		address, err := peerAddress(members[i])
		if err == nil {
			err = cp.checkAPIServer(ctx, address)
		}
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			m.Problem = errors.Join(m.Problem, fmt.Errorf("%s: its API server isn't known to be healthy either: %w", m.Entry.Conn, err))
			return nil
		}
		m.Tolerated, m.apiReady = true, true
		cp.Report.Warn(fmt.Sprintf("%v: continuing, because its API server reports ready", m.Problem))
		return nil
	})
}

// checkAPIServer returns an error unless the API server at the address is healthy. It connects from the seed, because SSH to the
// controller fails.
func (cp *ControlPlane) checkAPIServer(ctx context.Context, address netip.Addr) error {
	ours, err := cp.API(ctx)
	if err != nil {
		return err
	}
	objects, err := ours.EtcdMembers(ctx)
	if err != nil {
		return err
	}
	for _, o := range objects {
		if o.PeerAddress.Unmap() == address && !o.Joined {
			return fmt.Errorf("EtcdMember %s isn't Joined", o.Name)
		}
	}
	k, err := ours.Direct(ctx, func(ctx context.Context, network, _ string) (net.Conn, error) {
		return cp.Seed.Conn.DialContext(ctx, network, cp.APIServerAt(address))
	})
	if err != nil {
		return err
	}
	defer k.Close()
	limit := min(etcdTimeout, cp.Timeout)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("no answer within %s", limit))
	defer cancel()
	if err := kube.Wait(ctx, machine.PollInterval, k.Ready); err != nil {
		return err
	}
	return sameServerVersion(ctx, ours, k)
}

// sameServerVersion returns an error if the API servers have different versions, because an upgrade isn't finished.
func sameServerVersion(ctx context.Context, ours, theirs *kube.Cluster) error {
	want, err := kube.ServerVersion(ctx, ours.Client.Discovery().RESTClient())
	if err != nil {
		return err
	}
	got, err := kube.ServerVersion(ctx, theirs.Client.Discovery().RESTClient())
	if err == nil && got != want {
		err = fmt.Errorf("its API server runs %s, but others run %s: finish the upgrade first", got, want)
	}
	return err
}

// CheckGrowth returns the controllers that aren't members yet, and the reasons why they can't join, such as an unhealthy
// member, a k0s upgrade or another running command. The members in leaving don't have to be healthy.
func (cp *ControlPlane) CheckGrowth(ctx context.Context, members []etcd.Member, leaving ...etcd.Member) ([]*Controller, []error) {
	problems := cp.CompareMembers(ctx, members)
	problems = append(problems, cp.checkUnlisted(ctx)...)
	var joining []*Controller
	for _, m := range cp.Controllers {
		if !m.Voter {
			joining = append(joining, m)
		}
	}
	if len(joining) > 0 {
		problems = append(problems, cp.checkPeers()...)
	}
	problems = append(problems, cp.checkReady(ctx)...)
	problems = append(problems, cp.checkVersions()...)
	problems = append(problems, cp.checkExternalAddress()...)
	problems = append(problems, cp.checkEtcd(ctx, leaving...)...)
	for _, problem := range cp.checkAPI(ctx, joining) {
		problems = append(problems, cp.Seed.At(problem))
	}
	return joining, problems
}

// checkExternalAddress returns an error for each member that doesn't use the load balancer yet.
func (cp *ControlPlane) checkExternalAddress() []error {
	var problems []error
	for _, m := range cp.MissingExternalAddress() {
		problems = append(problems, fmt.Errorf("%s: its externalAddress isn't the load balancer's address %s: run `kubectl "+
			"ha-init -f FILE` first", m.Conn.Name(), cp.File.LoadBalancer.Address))
	}
	return problems
}

// checkReady returns an error for each member that isn't ready. It waits for members that are still starting.
func (cp *ControlPlane) checkReady(ctx context.Context) []error {
	return machine.Problems(machine.Each(ctx, cp.Controllers, cp.Parallel, func(ctx context.Context, m *Controller) error {
		if !m.Voter {
			return nil
		}
		err := cp.awaitUp(ctx, m)
		if err == nil || errors.Is(err, host.ErrDisconnected) {
			return err
		}
		return fmt.Errorf("%s: this controller isn't ready: %w: bring it back, or remove it with `kubectl ha-eject` first",
			m.Conn.Name(), m.explain(ctx, err))
	}))
}

// checkVersions returns an error for each member whose k0s version differs from the seed's, because an upgrade may be incomplete.
func (cp *ControlPlane) checkVersions() []error {
	var problems []error
	for _, m := range cp.Controllers {
		if m.Voter && !k0s.SameVersion(m.Facts.K0sVersion, cp.Seed.Facts.K0sVersion) {
			problems = append(problems, fmt.Errorf("%s: it runs k0s %s, but %s runs %s: finish the upgrade with `kubectl ha-update -f FILE`",
				m.Conn.Name(), m.Facts.K0sVersion, cp.Seed.Conn.Name(), cp.Seed.Facts.K0sVersion))
		}
	}
	return problems
}

// electionTimeout limits how long to wait until the members agree with each other, such as after an election.
const electionTimeout = 3 * time.Second

// checkEtcd returns the reasons why etcd can't get another member. It asks the etcd of every voter in the file. Some members
// don't have to be healthy: those that this run is still adding, and those in leaving. checkUnlisted has already checked the members
// that aren't in the file.
func (cp *ControlPlane) checkEtcd(ctx context.Context, leaving ...etcd.Member) []error {
	exempt := func(member etcd.Member) bool { return member.In(leaving) || cp.isExempt(member) }
	voters := slices.DeleteFunc(slices.Clone(cp.Controllers), func(m *Controller) bool { return !m.Voter })
	deadline := time.Now().Add(min(electionTimeout, cp.Timeout))
	for {
		state, _, err := cp.Ask(ctx, voters)
		if len(state.Views) > 0 {
			err = etcd.CanGrow(state, exempt)
		}
		if err == nil || ctx.Err() != nil || time.Now().After(deadline) {
			return machine.Problems(err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(machine.PollInterval):
		}
	}
}

// isExempt reports whether a member doesn't have to respond, because it isn't in the file or is still joining.
func (cp *ControlPlane) isExempt(member etcd.Member) bool {
	if m := cp.controllerAt(member); m != nil {
		return !m.Voter
	}
	return !member.Idle()
}

// checkAPI returns an error if another command or a k0s upgrade is changing the control plane, or if a joining host's name is
// already taken.
func (cp *ControlPlane) checkAPI(ctx context.Context, joining []*Controller) []error {
	k, err := cp.API(ctx)
	if err != nil {
		return []error{err}
	}
	var nodes []kube.Node
	problems := machine.Problems(askAll(ctx,
		func(ctx context.Context) error { return k.CheckOperation(ctx, cli.Abandoned) },
		k.CheckUpgrade,
		func(ctx context.Context) (err error) { nodes, err = k.Nodes(ctx); return err }))
	for _, m := range joining {
		if err := nameTaken(m, nodes); err != nil {
			problems = append(problems, err)
		}
	}
	return problems
}

// nameTaken returns an error if another host has a Node with the joining host's name.
func nameTaken(m *Controller, nodes []kube.Node) error {
	for _, n := range nodes {
		if n.Name == m.NodeName() && len(n.Addresses) > 0 && !slices.Contains(n.Addresses, m.Address) {
			return fmt.Errorf("%s: Node %q already exists for another host (%s): set a different hostname, or delete that Node",
				m.Conn.Name(), n.Name, n.Addresses[0])
		}
	}
	return nil
}
