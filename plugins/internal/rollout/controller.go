package rollout

import (
	"context"
	"fmt"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Limits for how long a restart waits until the other controllers are healthy.
const (
	readyTimeout = 20 * time.Second // one of their components may be restarting
	startTimeout = 2 * time.Minute  // k0s may be starting there
)

// ControllerHost returns a controller's steps in a rollout during which the others serve the clients. The caller
// adds the steps for the load balancer and the Node.
func ControllerHost(cp *controlplane.Scope, m *controlplane.Controller) Host {
	return Host{
		Name:     m.Name(),
		Check:    func(ctx context.Context) error { return checkOthers(ctx, cp, m) },
		HandOver: step.Step{Run: func(ctx context.Context) error { return HandOver(ctx, cp, m) }},
		Await:    []step.Step{AwaitRestart(cp, m), awaitComponents(cp, m), awaitServerCount(cp, m)},
	}
}

// Restart returns the restart of a controller while the others serve the clients. For the two steps, see
// Host.StopTraffic and Change.Write. Both can be empty.
func Restart(cp *controlplane.Scope, m *controlplane.Controller, stopTraffic, write step.Step) *Rollout {
	r := RestartBroken(cp, m, write)
	r.Host = ControllerHost(cp, m)
	r.Host.StopTraffic = stopTraffic
	return r
}

// checkOthers returns a cli.RefusedError unless the other controllers can serve the clients without this one.
func checkOthers(ctx context.Context, cp *controlplane.Scope, m *controlplane.Controller) error {
	return awaitOthers(ctx, cp, m, readyTimeout, (*controlplane.Controller).Ready)
}

// HandOver makes sure that the controller is neither etcd's leader nor the seed, if there's another healthy one.
func HandOver(ctx context.Context, cp *controlplane.Scope, m *controlplane.Controller) error {
	successor, err := moveLeader(ctx, cp, m)
	if err == nil && successor != nil && cp.Seed == m {
		cp.ConnectThrough(successor)
	}
	return err
}

// RestartMember returns a restart that only protects etcd's quorum, and only waits for etcd. Use it while etcd is full.
// In that state, k0s starts its etcd member, but gives up after a minute and tries again (k0s v1.36.3, "failed to
// create EtcdMember object").
func RestartMember(cp *controlplane.Scope, m *controlplane.Controller, write step.Step) *Rollout {
	r := RestartBroken(cp, m, write)
	r.Host.Check = func(ctx context.Context) error { return awaitOthers(ctx, cp, m, startTimeout, nil) }
	r.Host.HandOver.Run = func(ctx context.Context) error {
		_, err := moveLeader(ctx, cp, m)
		return err
	}
	r.Host.Await = []step.Step{{Title: "waiting for etcd", Run: func(ctx context.Context) error {
		return cp.AwaitK0s(ctx, m.Machine, "etcd runs on "+m.Name(), func(ctx context.Context) error {
			_, _, err := m.View(ctx, cp.Settings)
			return err
		})
	}}}
	return r
}

// RestartFailed returns a restart for a controller whose API server doesn't work. It protects etcd's quorum if there is
// one.
func RestartFailed(cp *controlplane.Scope, m *controlplane.Controller, write step.Step) *Rollout {
	r := RestartBroken(cp, m, write)
	r.Host.Check = func(ctx context.Context) error {
		if view, _, err := m.View(ctx, cp.Settings); err != nil || view.Status.Leader == 0 {
			return nil //nolint:nilerr // its member isn't part of a quorum
		}
		return awaitOthers(ctx, cp, m, startTimeout, nil)
	}
	return r
}

// RestartBroken returns the restart of a controller that serves no clients. The restart doesn't check the others, and
// needs neither etcd nor the API. So the caller has to know that a restart can't make things worse.
func RestartBroken(cp *controlplane.Scope, m *controlplane.Controller, write step.Step) *Rollout {
	checkKeys := func(ctx context.Context) error { return m.At(m.K0s.CheckAuthorities(ctx)) }
	return &Rollout{
		Host: Host{Name: m.Name(), Await: []step.Step{AwaitRestart(cp, m)}},
		Change: Change{
			Prepare: []step.Step{{Run: checkKeys}},
			Write:   write,
			Apply:   step.Step{Title: "restarting k0s", Run: m.Restart},
		},
	}
}

// otherVoters returns the voters in the file, except for one.
func otherVoters(cp *controlplane.Scope, m *controlplane.Controller) []*controlplane.Controller {
	return machine.Filter(cp.Controllers(), func(other *controlplane.Controller) bool {
		return other != m && cp.IsVoter(other)
	})
}

// awaitOthers waits until the etcd members of all other controllers are healthy. If the function ready isn't nil, it
// also has to succeed for each of those controllers. After the timeout, the error is a cli.RefusedError. If neither k0s
// nor etcd runs on m, a restart can't cost the quorum, so awaitOthers returns at once.
func awaitOthers(ctx context.Context, cp *controlplane.Scope, m *controlplane.Controller, limit time.Duration,
	ready func(*controlplane.Controller, context.Context) error) error {
	others := otherVoters(cp, m)
	if len(others) == 0 || !m.Running() && !runsEtcd(ctx, m) {
		return nil
	}
	exempt := func(member etcd.Member) bool { return cp.Observed(m).Runs(member) || isExempt(cp, member) }
	err := awaitFor(ctx, cp, limit, func(ctx context.Context) error {
		s, err := controlplane.Ask(ctx, cp.Settings, others)
		if err == nil {
			err = etcd.CanRestart(s.State, exempt)
		}
		if err != nil || ready == nil {
			return err
		}
		return machine.Each(ctx, others, cp.Parallel, func(ctx context.Context, other *controlplane.Controller) error {
			return ready(other, ctx)
		})
	})
	if err != nil {
		return cli.Refuse("refused to stop k0s on %s, because another controller is unhealthy: %w: "+
			"fix that, and run the same command again", m.Name(), err)
	}
	return nil
}

func awaitFor(ctx context.Context, cp *controlplane.Scope, limit time.Duration,
	condition func(context.Context) error) error {
	limit = min(limit, cp.Timeout)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("timed out after %s", limit))
	defer cancel()
	return kube.Wait(ctx, machine.PollInterval, condition)
}

// Patient returns a Host.Check that only fails if a check keeps failing. For example, k0s restarts konnectivity's
// servers a moment after a controller has returned, and HAProxy's health checks notice that.
func Patient(cp *controlplane.Scope, check func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error { return awaitFor(ctx, cp, readyTimeout, check) }
}

// runsEtcd reports whether etcd may be running on the host.
func runsEtcd(ctx context.Context, m *controlplane.Controller) bool {
	conn, err := m.Conn.DialContext(ctx, "tcp", "127.0.0.1:2379")
	if err != nil {
		return !machine.ConnectionRefused(err)
	}
	_ = conn.Close() // nothing was sent
	return true
}

// moveLeader makes sure that the controller isn't etcd's leader. It returns another healthy controller, or nil.
func moveLeader(ctx context.Context, cp *controlplane.Scope,
	m *controlplane.Controller) (successor *controlplane.Controller, err error) {
	s, _ := controlplane.Ask(ctx, cp.Settings, append(otherVoters(cp, m), m)) // only a member that responds takes over
	own, _ := etcd.ByAddress(s.Members, m.Address)
	to, found := etcd.Successor(s.State, own.ID)
	if !found {
		return nil, nil
	}
	if s.Leader() == own.ID && s.Clients[own.ID] != nil {
		err = s.Clients[own.ID].MoveLeader(ctx, to)
	}
	return cp.ControllerOf(to), err
}

// AwaitRestart waits until a controller's API server is ready, which requires a healthy etcd member. It ends early if
// k0s doesn't start.
func AwaitRestart(cp *controlplane.Scope, m *controlplane.Controller) step.Step {
	return step.Step{Title: "waiting for its API server", Run: func(ctx context.Context) error {
		return cp.AwaitK0s(ctx, m.Machine, "the API server on "+m.Name()+" is ready again", m.CheckStarted)
	}}
}

// AwaitRepaired waits until everything runs on controllers whose k0s couldn't start. k0s may give up once more.
func AwaitRepaired(cp *controlplane.Scope, controllers []*controlplane.Controller) step.Step {
	await := func(ctx context.Context, m *controlplane.Controller) error {
		err := cp.AwaitStart(ctx, m.Machine, "everything runs on "+m.Name(), func(ctx context.Context) error {
			if err := m.CheckStarted(ctx); err != nil {
				return err
			}
			return m.CheckComponents(ctx)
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

// awaitComponents waits for the other components, because the API server is also ready without them.
func awaitComponents(cp *controlplane.Scope, m *controlplane.Controller) step.Step {
	return step.Step{Title: "waiting for its other components", Run: func(ctx context.Context) error {
		return cp.AwaitK0s(ctx, m.Machine, "all components run on "+m.Name(), m.CheckComponents)
	}}
}

// isExempt reports whether a member doesn't have to respond, because it isn't in the file or is still joining.
func isExempt(cp *controlplane.Scope, member etcd.Member) bool {
	if m := cp.ControllerOf(member); m != nil {
		return !cp.IsVoter(m)
	}
	return !member.Idle()
}

// ReclaimAddress restarts k0s if k0s has kept running after ReleaseAddress. Without that restart, the controller could
// never get the virtual address again.
func ReclaimAddress(cp *controlplane.Scope, m *controlplane.Controller) step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		if !m.Config.CPLB() {
			return nil
		}
		missing, err := m.Missing(ctx, k0s.KeepalivedConfig)
		if err != nil || len(missing) == 0 {
			return m.At(err)
		}
		return Restart(cp, m, step.Step{}, step.Step{}).Run(ctx, cp.Report)
	}}
}
