package execute

import (
	"context"
	"fmt"

	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

func (e *Executor) restartAndDefragment(a plan.RestartAndDefragment) step.Step {
	controllers := e.cp.FindAll(a.Hosts)
	return step.Step{
		Detail: func(context.Context) ([]string, error) {
			var lines []string
			for _, m := range controllers {
				status := e.cp.State.Etcd.Views[e.cp.Observed(m).MemberID].Status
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
	cp := e.cp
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
	restart := rollout.Restart(cp, m, e.lb.Pause(cp, m), step.Step{})
	restart.Change.Prepare = []step.Step{{Run: m.CheckCanStart}}
	restart.Host.Await = append(restart.Host.Await, step.Step{Title: "defragmenting", Run: defragment},
		rollout.AwaitRestart(cp, m))
	if err := restart.Run(ctx, cp.Report); err != nil {
		return err
	}
	cp.Report.Host(m.Name()).Done(fmt.Sprintf("%d MB now", size/1e6))
	return nil
}
