package execute

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/k0sconfig"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

// repointWorkers points the kubelets of existing workers at the load balancer. It restarts k0s on one worker at a time.
func repointWorkers(cp *controlplane.Scope, lb *config.LoadBalancer, workers []*machine.Machine) step.Step {
	misdirected := func() []*machine.Machine { return machine.Working(workers) }
	return step.Step{
		Skip: step.SkipIfNone(misdirected, "no worker needs it"),
		Detail: func(context.Context) ([]string, error) {
			var lines []string
			for _, m := range misdirected() {
				lines = append(lines, fmt.Sprintf("%s: change the API server from %s to %s and restart k0s", m.Name(),
					cp.ObservedWorker(m).Server, lb.APIServer()))
			}
			return lines, nil
		},
		Run: func(ctx context.Context) error {
			for _, m := range misdirected() {
				err := cp.EachHost(ctx, []*machine.Machine{m}, func(ctx context.Context, m *machine.Machine) error {
					restart := rollout.RestartWorker(m)
					restart.Change.Apply = rollout.Repoint(m, lb.APIServer())
					err := restart.Try(ctx, cp.Report)
					if err == nil {
						cp.Report.Host(m.Name()).Done("uses the load balancer")
					}
					return err
				})
				if err != nil {
					return err
				}
			}
			return nil
		},
	}
}

// unlistedWorkers returns instructions for the workers that aren't among the hosts in the cluster file, because the
// command can't change their kubelets.
func unlistedWorkers(ctx context.Context, cp *controlplane.Scope, hosts []*machine.Machine) ([]string, error) {
	nodes, err := cp.WorkerNodes(ctx)
	if errors.Is(err, controlplane.ErrNotRunning) {
		return nil, nil // a dry run
	}
	if err != nil {
		return nil, err
	}
	var lines []string
	for _, n := range nodes {
		listed := slices.ContainsFunc(hosts, func(m *machine.Machine) bool { return m.Node([]kube.Node{n}) != nil }) ||
			slices.ContainsFunc(cp.File.Cluster.Workers(), func(h *config.HostEntry) bool { return machine.IsNodeOf(n, h) })
		if !listed {
			lines = append(lines, fmt.Sprintf("worker %s isn't in the cluster file: if the server in its "+
				"/var/lib/k0s/kubelet.conf isn't %s, change it and restart k0sworker", n.Name,
				cp.File.LoadBalancer.APIServer()))
		}
	}
	return lines, nil
}

// nodeOf returns the host's Node. If it doesn't exist, the result only has the name.
func nodeOf(nodes []kube.Node, m *machine.Machine) kube.Node {
	if n := m.Node(nodes); n != nil {
		return *n
	}
	return kube.Node{Name: m.NodeName()}
}

// restartTimeout limits how long to wait for the Node of a known worker, which is usually ready seconds after a
// restart.
const restartTimeout = time.Minute

// awaitWorkers waits until the workers' Nodes are ready. It skips workers that were already down before the stage,
// unless the stage starts them.
func (e *Executor) awaitWorkers() step.Step {
	// problem says why a worker's Node isn't ready. A Node that waits for the user's network plugin is fine.
	problem := func(nodes []kube.Node, m *machine.Machine) error {
		n := nodeOf(nodes, m)
		if n.NoNetwork && k0sconfig.NeedsNetwork(e.cp, nodes) {
			return nil
		}
		return health.Nodes([]kube.Node{n}, e.cp.Selection).Err()
	}
	started, _ := plan.Find[plan.JoinWorkers](plan.Plan{e.stage})
	awaited := func() []*machine.Machine {
		return machine.Filter(e.cp.Workers(), func(m *machine.Machine) bool { return !e.cp.Tolerates(m) || m.In(started.Hosts) })
	}
	return step.Step{
		ReadOnly: true,
		Skip: func(ctx context.Context) (string, error) {
			if len(awaited()) == 0 {
				return "there are none to wait for", nil
			}
			nodes, err := e.cp.Nodes(ctx)
			if errors.Is(err, controlplane.ErrNotRunning) {
				return "", nil // a dry run
			}
			if err != nil || slices.ContainsFunc(awaited(), func(m *machine.Machine) bool { return problem(nodes, m) != nil }) {
				return "", err
			}
			return "all are ready", nil
		},
		Run: func(ctx context.Context) error {
			return e.cp.EachHost(ctx, awaited(), func(ctx context.Context, m *machine.Machine) error {
				if !m.New {
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, restartTimeout)
					defer cancel()
				}
				line := e.cp.Report.Host(m.Name())
				line.Update("waiting for its Node")
				err := e.cp.AwaitStart(ctx, m, m.Name()+" is ready", func(ctx context.Context) error {
					nodes, err := e.cp.Nodes(ctx)
					if err == nil {
						err = problem(nodes, m)
					}
					return err
				})
				if err == nil {
					line.Done("ready")
				}
				return err
			})
		},
	}
}
