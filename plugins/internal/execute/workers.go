package execute

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// repointWorkers points the kubelets of existing workers at the load balancer, if they connect to a controller. It
// restarts k0s on one worker at a time.
func repointWorkers(s *machine.Settings, lb *config.LoadBalancer, workers []*machine.Machine) step.Step {
	misdirected := func() []*machine.Machine {
		return machine.Filter(machine.Working(workers), func(m *machine.Machine) bool { return m.Bypasses(lb) })
	}
	return step.Step{
		Skip: step.SkipIfNone(misdirected, "no worker needs it"),
		Detail: func(context.Context) ([]string, error) {
			var lines []string
			for _, m := range misdirected() {
				lines = append(lines, fmt.Sprintf("%s: change the API server from %s to %s and restart k0s", m.Name(), m.APIServer,
					lb.APIServer()))
			}
			return lines, nil
		},
		Run: func(ctx context.Context) error {
			for _, m := range misdirected() {
				err := s.EachHost(ctx, []*machine.Machine{m}, func(ctx context.Context, m *machine.Machine) error {
					line := s.Report.Host(m.Name())
					line.Update("changing its API server")
					err := m.Repoint(ctx, lb.APIServer())
					if err == nil {
						line.Done("uses the load balancer")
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
func unlistedWorkers(ctx context.Context, cp *controlplane.ControlPlane, hosts []*machine.Machine) ([]string, error) {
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
				"/var/lib/k0s/kubelet.conf is a controller, change it to %s and restart k0sworker", n.Name,
				cp.File.LoadBalancer.APIServer()))
		}
	}
	return lines, nil
}
