package join

import (
	"context"
	"fmt"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Workers joins the new ones of these workers in parallel, and starts the others. Their token contains the load
// balancer's address.
func Workers(cp *controlplane.Scope, workers []*machine.Machine) step.Step {
	joining := func() []*machine.Machine { return machine.Working(workers) }
	return step.Step{
		Skip: step.SkipIfNone(joining, "no new workers"),
		Detail: func(context.Context) ([]string, error) {
			var lines []string
			for _, m := range joining() {
				lines = append(lines, m.Name()+": install and start k0s as a worker")
			}
			return lines, nil
		},
		Run: func(ctx context.Context) error {
			k, err := cp.API(ctx)
			if err != nil {
				return err
			}
			hosts := joining()
			return withToken(ctx, cp, "worker", hosts, func(token k0s.Token) error {
				return cp.EachHost(ctx, hosts, func(ctx context.Context, m *machine.Machine) error {
					return joinWorker(ctx, cp.Settings, k, m, token)
				})
			})
		},
	}
}

func joinWorker(ctx context.Context, s *machine.Settings, k *kube.Cluster, m *machine.Machine, token k0s.Token) error {
	line := s.Report.Host(m.Name())
	if m.New {
		line.Update("installing")
		if err := m.K0s.WriteToken(ctx, token); err != nil {
			return err
		}
		if err := m.InstallService(ctx, k0s.TokenPath); err != nil {
			return err
		}
	}
	line.Update("starting")
	if err := m.Conn.Service(k0s.WorkerService).Restart(ctx); err != nil {
		return err
	}
	line.Update("waiting for its Node")
	err := s.AwaitStart(ctx, m, m.Name()+" has a Node", func(ctx context.Context) error {
		nodes, err := k.Nodes(ctx)
		if err == nil && m.Node(nodes) == nil {
			err = fmt.Errorf("there is no Node %q yet", m.NodeName())
		}
		return err
	})
	if err != nil {
		return err
	}
	line.Done("joined")
	return nil
}
