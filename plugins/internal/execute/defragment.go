package execute

import (
	"context"
	"fmt"

	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
)

func (e *Executor) restartAndDefragment(a plan.RestartAndDefragment) step.Step {
	controllers := e.Controllers(a.Hosts)
	return step.Step{
		Detail: func(context.Context) ([]string, error) {
			var lines []string
			for _, m := range controllers {
				status := e.state.Etcd.Views[m.MemberID()].Status
				lines = append(lines, fmt.Sprintf("%s: %d MB, %d MB in use", m.Name(), status.DBSize/1e6, status.DBInUse/1e6))
			}
			return lines, nil
		},
		Run: func(ctx context.Context) error {
			for _, m := range controllers {
				if err := e.defragmentController(ctx, m); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

func (e *Executor) defragmentController(ctx context.Context, m *controlplane.Controller) error {
	cp := e.op.ControlPlane
	var size int64
	defragment := func(ctx context.Context) error {
		ctx, cancel := cp.WithTimeout(ctx)
		defer cancel()
		client, err := m.Etcd(ctx)
		if err == nil {
			err = client.Defragment(ctx)
		}
		if err != nil {
			return m.At(err)
		}
		view, err := client.View(ctx)
		size = view.Status.DBSize
		return m.At(err)
	}
	restart := cp.Restart(m, e.op.LoadBalancer.Pause("", cp, m), step.Step{})
	restart.Change.Prepare = []step.Step{{Run: m.CheckCanStart}}
	restart.Host.Await = append(restart.Host.Await, step.Step{Title: "defragmenting", Run: defragment},
		cp.AwaitRestart(m))
	if err := restart.Run(ctx, cp.Report); err != nil {
		return err
	}
	cp.Report.Host(m.Name()).Done(fmt.Sprintf("%d MB now", size/1e6))
	return nil
}
