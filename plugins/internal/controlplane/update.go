package controlplane

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// DesiredConfig returns the k0s.yaml that an existing member should have: the cluster file's, with the member's addresses. It keeps
// additional SANs, because clients may use them.
func (cp *ControlPlane) DesiredConfig(m *Controller) config.Object {
	object, _ := cp.WithAddresses(cp.File.Cluster.K0s.Config, m)
	object, _ = object.ForController("", "", m.Config.SANs())
	if cp.File.LoadBalancer.CPLB && m.Config.Unicast() { // ha-join and ha-eject change them
		object = object.ForPeers(m.Address.String(), m.Config.Peers())
	}
	return object
}

// InstallFlags returns the flags for `k0s install` that the cluster file doesn't list on the host.
func (cp *ControlPlane) InstallFlags(m *Controller) []string {
	const dynamicConfig = "--enable-dynamic-config"
	if cp.File.Cluster.K0s.DynamicConfig && !slices.Contains(m.Entry.InstallFlags, dynamicConfig) {
		return []string{dynamicConfig}
	}
	return nil
}

// CheckUpdate returns the reasons why k0s can't be restarted on the controllers now. It drops those from cp that aren't members.
func (cp *ControlPlane) CheckUpdate(ctx context.Context) []error {
	if !cp.Existed() {
		return []error{errors.New("no reachable host is a member of a control plane: to set one up, run `kubectl ha-init -f FILE`")}
	}
	members, err := cp.RunningMembers(ctx)
	if err != nil {
		return []error{err}
	}
	problems := slices.Concat(cp.CompareMembers(ctx, members), cp.checkVoters(ctx, members), cp.CheckK0s(), cp.checkAPI(ctx, nil))
	for _, s := range cp.Unlisted {
		problems = append(problems, fmt.Errorf("controller %s isn't in the cluster file, but all controllers need the same settings: add it "+
			"with `kubectl ha-join -f FILE %s`", s.Name, s.Address))
	}
	cp.Controllers = slices.DeleteFunc(cp.Controllers, func(m *Controller) bool {
		if !m.Voter {
			cp.Report.Warn(m.Name() + " isn't a member, and stays unchanged: to add it, run `kubectl ha-join -f FILE`")
		}
		return !m.Voter
	})
	return append(problems, cp.checkExternalAddress()...)
}

// Leader returns the controller whose etcd member is the leader, or nil if it isn't in the file.
func (cp *ControlPlane) Leader(ctx context.Context) (*Controller, error) {
	s, _ := cp.Poll(ctx)
	for _, member := range s.Members {
		if member.ID == s.Leader() {
			return cp.controllerAt(member), nil
		}
	}
	return nil, errors.New("etcd has no leader: run `kubectl etcd-members`")
}

// AwaitOthers waits until all controllers except one are healthy, so that k0s can restart on that one. If they aren't, the error is a
// cli.RefusedError. If etcd doesn't run on that controller, a restart can't cost the quorum, so the others don't matter.
func (cp *ControlPlane) AwaitOthers(ctx context.Context, m *Controller) error {
	if !m.Running() && !m.runsEtcd(ctx) {
		return nil
	}
	others := slices.DeleteFunc(slices.Clone(cp.Controllers), func(other *Controller) bool { return other == m })
	if len(others) == 0 {
		return nil
	}
	err := cp.awaitWithin(ctx, readyTimeout, "the other controllers are healthy", func(ctx context.Context) error {
		s, _, err := cp.Ask(ctx, others)
		if err == nil {
			err = etcd.CanGrow(s, m.Runs)
		}
		if err != nil {
			return err
		}
		return machine.Each(ctx, others, cp.Parallel, func(ctx context.Context, other *Controller) error { return other.Ready(ctx) })
	})
	if err != nil {
		return cli.Refuse("refused to restart k0s on %s, because another controller is unhealthy: %w: fix that, and run the same command again",
			m.Name(), err)
	}
	return nil
}

// runsEtcd reports whether etcd may be running on the host.
func (m *Controller) runsEtcd(ctx context.Context) bool {
	conn, err := m.Conn.DialContext(ctx, "tcp", "127.0.0.1:2379")
	if err != nil {
		return !machine.ConnectionRefused(err)
	}
	_ = conn.Close() // nothing was sent
	return true
}

// HandOver prepares the control plane for a restart of k0s on one controller. Another member becomes etcd's leader, and this run uses
// another controller's API server. With a single controller, there's nothing to hand over.
func (cp *ControlPlane) HandOver(ctx context.Context, m *Controller) error {
	s, clients := cp.Poll(ctx)
	own, _ := etcd.ByAddress(s.Members, m.Address)
	to, found := etcd.Successor(s, own.ID)
	if !found {
		return nil
	}
	if s.Leader() == own.ID && clients[own.ID] != nil {
		if err := clients[own.ID].MoveLeader(ctx, to); err != nil {
			return err
		}
	}
	if seed := cp.controllerAt(to); cp.Seed == m && seed != nil {
		return cp.UseSeed(ctx, seed)
	}
	return nil
}

// Restart restarts k0s on a controller, and waits until its API server is ready.
func (cp *ControlPlane) Restart(ctx context.Context, m *Controller) error {
	if err := m.releaseAddress(ctx); err != nil {
		return m.At(err)
	}
	if err := m.RestartK0s(ctx); err != nil {
		return err
	}
	m.MarkStopped()
	return cp.AwaitRestart(ctx, m)
}

// AwaitRestart waits until a controller's API server is ready, which requires a healthy etcd member. It ends early if k0s doesn't start.
func (cp *ControlPlane) AwaitRestart(ctx context.Context, m *Controller) error {
	return cp.AwaitK0s(ctx, m.Machine, "the API server on "+m.Name()+" is ready again", m.up)
}

// AwaitComponents waits until kube-controller-manager and kube-scheduler listen on their ports. The API server is also ready without them.
func (cp *ControlPlane) AwaitComponents(ctx context.Context, m *Controller) error {
	const maxName = 15 // Linux shortens the names of processes
	return cp.AwaitK0s(ctx, m.Machine, "all components run on "+m.Name(), func(ctx context.Context) error {
		facts, err := m.Conn.Facts(ctx)
		if err != nil {
			return err
		}
		listening := slices.Collect(maps.Values(facts.ListeningTCP))
		for _, name := range []string{"kube-controller-manager", "kube-scheduler"} {
			if !m.Status().Disables(name) && !slices.Contains(listening, name[:min(len(name), maxName)]) {
				return fmt.Errorf("%s hasn't started yet", name)
			}
		}
		return nil
	})
}
