package execute

import (
	"context"
	"errors"

	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// onKubelets returns a step that calls a function for the hosts of an action. It continues without workers that fail.
func (e *Executor) onKubelets(on plan.On, run func(context.Context, *machine.Machine) error) step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		return e.cp.EachHost(ctx, machine.Working(e.machines(on.Hosts)), run)
	}}
}

func (e *Executor) renewKubelets(a plan.RenewKubelets) step.Step {
	return e.onKubelets(a.On, func(ctx context.Context, m *machine.Machine) error {
		node := a.Nodes[m.ID()]
		ca, err := e.cp.Seed.Authority(ctx)
		if err != nil {
			return err
		}
		if err = m.CertifyKubelet(ctx, ca, node); err == nil {
			e.cp.Report.Host(m.Name()).Done("has a certificate for the Node " + node)
		}
		return err
	})
}

func (e *Executor) restartKubelets(a plan.RestartKubelets) step.Step {
	return e.onKubelets(a.On, func(ctx context.Context, m *machine.Machine) error {
		if m.In(a.Unregistered) { // Kubernetes deletes the pods of a deleted Node after about a minute
			e.cp.Report.Host(m.Name()).Update("waiting until the previous Node's pods are gone")
			if err := e.cp.Await(ctx, "the previous Node's pods are gone", m.K0s.DeleteUnusedBridge); err != nil {
				return err
			}
		}
		return m.RestartKubelet(ctx)
	})
}

func (e *Executor) awaitNodes(a plan.AwaitNodes) step.Step {
	s := e.onKubelets(a.On, func(ctx context.Context, m *machine.Machine) error {
		line := e.cp.Report.Host(m.Name())
		line.Update("waiting for its Node")
		err := e.cp.AwaitStart(ctx, m, m.Name()+" has a ready Node", func(ctx context.Context) error {
			nodes, err := e.cp.Nodes(ctx)
			if n := nodeOf(nodes, m); err == nil && !n.Ready && !n.NoNetwork { // a later stage may install the network plugin
				err = errors.New("its kubelet hasn't reported that yet")
			}
			return err
		})
		if err == nil {
			line.Done("registered")
		}
		return err
	})
	s.ReadOnly = true
	return s
}
