package controlplane

import (
	"context"
	"fmt"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

// Limits for how long a restart waits until the other controllers are healthy.
const (
	readyTimeout = 20 * time.Second // one of their components may be restarting
	startTimeout = 2 * time.Minute  // k0s may be starting there
)

// Host returns a controller's steps in a rollout during which the others serve the clients. The caller adds the steps
// for the load balancer and the Node.
func (cp *ControlPlane) Host(m *Controller) rollout.Host {
	return rollout.Host{
		Name:     m.Name(),
		Check:    func(ctx context.Context) error { return cp.CheckOthers(ctx, m) },
		HandOver: step.Step{Run: func(ctx context.Context) error { return cp.HandOver(ctx, m) }},
		Await:    []step.Step{cp.AwaitRestart(m), cp.AwaitComponents(m)},
	}
}

// Restart returns the restart of a controller while the others serve the clients. For the two steps, see
// rollout.Host.StopTraffic and rollout.Change.Write. Both can be empty.
func (cp *ControlPlane) Restart(m *Controller, stopTraffic, write step.Step) *rollout.Rollout {
	r := cp.RestartBroken(m, write)
	r.Host = cp.Host(m)
	r.Host.StopTraffic = step.Step{Title: "draining its traffic", Run: stopTraffic.Run, Undo: stopTraffic.Undo}
	return r
}

// CheckOthers returns a cli.RefusedError unless the other controllers can serve the clients without this one.
func (cp *ControlPlane) CheckOthers(ctx context.Context, m *Controller) error {
	return cp.awaitOthers(ctx, m, readyTimeout, (*Controller).Ready)
}

// HandOver makes sure that the controller is neither etcd's leader nor the seed, if there's another healthy one.
func (cp *ControlPlane) HandOver(ctx context.Context, m *Controller) error {
	successor, err := cp.moveLeader(ctx, m)
	if err == nil && successor != nil && cp.Seed == m {
		cp.SetSeed(successor)
	}
	return err
}

// RestartMember returns a restart that only protects etcd's quorum. It's for a full etcd. k0s then starts its member,
// but gives up after a minute and tries again (k0s v1.36.3, "failed to create EtcdMember object").
func (cp *ControlPlane) RestartMember(m *Controller, write step.Step) *rollout.Rollout {
	r := cp.RestartBroken(m, write)
	r.Host.Check = func(ctx context.Context) error { return cp.awaitOthers(ctx, m, startTimeout, nil) }
	r.Host.HandOver.Run = func(ctx context.Context) error {
		_, err := cp.moveLeader(ctx, m)
		return err
	}
	r.Host.Await = []step.Step{{Title: "waiting for etcd", Run: func(ctx context.Context) error {
		return cp.AwaitK0s(ctx, m.Machine, "etcd runs on "+m.Name(), func(ctx context.Context) error {
			_, _, err := cp.ask(ctx, m)
			return err
		})
	}}}
	return r
}

// RestartFailed returns a restart for a controller whose API server doesn't work. It protects etcd's quorum if there is
// one.
func (cp *ControlPlane) RestartFailed(m *Controller, write step.Step) *rollout.Rollout {
	r := cp.RestartBroken(m, write)
	r.Host.Check = func(ctx context.Context) error {
		if view, _, err := cp.ask(ctx, m); err != nil || view.Status.Leader == 0 {
			return nil //nolint:nilerr // its member isn't part of a quorum
		}
		return cp.awaitOthers(ctx, m, startTimeout, nil)
	}
	return r
}

// RestartBroken returns the restart of a controller that serves no clients. The restart doesn't check the others, and
// needs neither etcd nor the API. So the caller has to know that a restart can't make things worse.
func (cp *ControlPlane) RestartBroken(m *Controller, write step.Step) *rollout.Rollout {
	checkKeys := func(ctx context.Context) error { return m.At(m.K0s.CheckAuthorities(ctx)) }
	return &rollout.Rollout{
		Host: rollout.Host{Name: m.Name(), Await: []step.Step{cp.AwaitRestart(m)}},
		Change: rollout.Change{
			Prepare: []step.Step{{Run: checkKeys}},
			Write:   write,
			Apply:   step.Step{Title: "restarting k0s", Run: m.restart},
		},
	}
}

// ChangeConfig returns a rollout.Change.Write that only replaces k0s.yaml.
func (m *Controller) ChangeConfig(object config.Object) step.Step {
	write := func(object config.Object) func(context.Context) error {
		return func(ctx context.Context) error {
			m.Config = object
			return m.At(m.WriteConfig(ctx, object))
		}
	}
	return step.Step{Title: "changing its settings", Run: write(object), Undo: write(m.Config)}
}

// otherVoters returns the voters in the file, except for one.
func (cp *ControlPlane) otherVoters(m *Controller) []*Controller {
	return machine.Filter(cp.Controllers(), func(other *Controller) bool { return other != m && other.Voter })
}

// awaitOthers waits until the etcd members of all other controllers are healthy, and until ready succeeds for them, if
// it's set. Otherwise, the error is a cli.RefusedError. If etcd doesn't run on the controller, a restart can't cost the
// quorum, so the others don't matter.
func (cp *ControlPlane) awaitOthers(ctx context.Context, m *Controller, limit time.Duration,
	ready func(*Controller, context.Context) error) error {
	others := cp.otherVoters(m)
	if len(others) == 0 || !m.Running() && !m.runsEtcd(ctx) {
		return nil
	}
	exempt := func(member etcd.Member) bool { return m.Runs(member) || cp.isExempt(member) }
	limit = min(limit, cp.Timeout)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("timed out after %s", limit))
	defer cancel()
	err := kube.Wait(ctx, machine.PollInterval, func(ctx context.Context) error {
		s, _, err := cp.Ask(ctx, others)
		if err == nil {
			err = etcd.CanRestart(s, exempt)
		}
		if err != nil || ready == nil {
			return err
		}
		return machine.Each(ctx, others, cp.Parallel, func(ctx context.Context, other *Controller) error {
			return ready(other, ctx)
		})
	})
	if err != nil {
		return cli.Refuse("refused to stop k0s on %s, because another controller is unhealthy: %w: "+
			"fix that, and run the same command again", m.Name(), err)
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

// moveLeader makes sure that the controller isn't etcd's leader. It returns another healthy controller, or nil.
func (cp *ControlPlane) moveLeader(ctx context.Context, m *Controller) (successor *Controller, err error) {
	s, clients, _ := cp.Ask(ctx, append(cp.otherVoters(m), m)) // a member that doesn't respond can't take over
	own, _ := etcd.ByAddress(s.Members, m.Address)
	to, found := etcd.Successor(s, own.ID)
	if !found {
		return nil, nil
	}
	if s.Leader() == own.ID && clients[own.ID] != nil {
		err = clients[own.ID].MoveLeader(ctx, to)
	}
	return cp.controllerAt(to), err
}

func (m *Controller) restart(ctx context.Context) error {
	if err := m.ReleaseAddress(ctx); err != nil {
		return m.At(err)
	}
	defer m.MarkStopped()
	return m.RestartK0s(ctx)
}

// AwaitRestart waits until a controller's API server is ready, which requires a healthy etcd member. It ends early if
// k0s doesn't start.
func (cp *ControlPlane) AwaitRestart(m *Controller) step.Step {
	return step.Step{Title: "waiting for its API server", Run: func(ctx context.Context) error {
		return cp.AwaitK0s(ctx, m.Machine, "the API server on "+m.Name()+" is ready again", m.up)
	}}
}

// AwaitRepaired waits until everything runs on controllers whose k0s couldn't start. k0s may give up once more.
func AwaitRepaired(cp *ControlPlane, controllers []*Controller) step.Step {
	await := func(ctx context.Context, m *Controller) error {
		err := cp.AwaitStart(ctx, m.Machine, "everything runs on "+m.Name(), func(ctx context.Context) error {
			if err := m.up(ctx); err != nil {
				return err
			}
			return m.checkComponents(ctx)
		})
		if err != nil {
			return err
		}
		cp.Report.Host(m.Name()).Done("ready")
		return nil
	}
	return step.Step{ReadOnly: true, Run: func(ctx context.Context) error {
		return host.Each(ctx, controllers, cp.Parallel, await)
	}}
}

// AwaitComponents waits for the other components, because the API server is also ready without them.
func (cp *ControlPlane) AwaitComponents(m *Controller) step.Step {
	return step.Step{Title: "waiting for its other components", Run: func(ctx context.Context) error {
		return cp.AwaitK0s(ctx, m.Machine, "all components run on "+m.Name(), m.checkComponents)
	}}
}

// checkComponents returns an error if a component doesn't listen on its port.
func (m *Controller) checkComponents(ctx context.Context) error {
	facts, err := m.Conn.Facts(ctx)
	if err != nil {
		return err
	}
	if _, missing := m.components(facts); len(missing) > 0 {
		return fmt.Errorf("%s hasn't started yet", missing[0])
	}
	return nil
}

// isExempt reports whether a member doesn't have to respond, because it isn't in the file or is still joining.
func (cp *ControlPlane) isExempt(member etcd.Member) bool {
	if m := cp.controllerAt(member); m != nil {
		return !m.Voter
	}
	return !member.Idle()
}
