package update

import (
	"context"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

// MarkKubelets carries out plan.MarkKubelets.
func (r *Updater) MarkKubelets(a plan.MarkKubelets) step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		k, err := r.cp.API(ctx)
		if err != nil {
			return err
		}
		// A kubelet can make its own Node refuse the mark. That must not keep the other hosts from being updated.
		if err := host.Each(ctx, a.Nodes, r.cp.Parallel, k.MarkForRestart); err != nil && ctx.Err() == nil {
			r.cp.Report.Warn(fmt.Sprintf("%v: if the command is interrupted, restart k0s there yourself", err))
		}
		return ctx.Err()
	}}
}

// markRestarted undoes MarkKubelets for a Node, if it's among the marked ones.
func (r *Updater) markRestarted(ctx context.Context, node string, marked []string) error {
	if !slices.Contains(marked, node) {
		return nil
	}
	k, err := r.cp.API(ctx)
	if err != nil {
		return err
	}
	return k.MarkRestarted(ctx, node)
}

// UpdateWorkers carries out plan.UpdateWorkers.
func (r *Updater) UpdateWorkers(a plan.UpdateWorkers) step.Step {
	return step.Step{
		Detail: func(ctx context.Context) ([]string, error) { return detail(ctx, r.shown(a.Hosts, a.Marked)) },
		Run: func(ctx context.Context) error {
			nodes, err := r.cp.Nodes(ctx)
			if err != nil {
				return err
			}
			update := func(ctx context.Context, u *drift.Update) error {
				worker := newAttempt(r.cp, u, nodes)
				if err := r.updateWorker(ctx, worker, u.In(a.Drain), a.Taint); err != nil || !worker.Applied {
					return err
				}
				return r.markRestarted(ctx, worker.node.Name, a.Marked)
			}
			err = inBatches(r.updates(a.Hosts), a.BatchSize, func(batch []*drift.Update) error {
				if err := r.awaitTurn(ctx, a.Drain, batch...); err != nil {
					return err
				}
				return host.Each(ctx, batch, 0, update)
			})
			if err != nil || len(a.Drain) == 0 {
				return err
			}
			return r.gate.AwaitWorkloads(ctx, r.cp)
		},
	}
}

// awaitTurn waits until these hosts may be interrupted. That doesn't apply to a host whose update was interrupted, because
// the workloads may need it back first. An update that drains no host doesn't wait for workloads, because it may repair them.
func (r *Updater) awaitTurn(ctx context.Context, drained []plan.Host, hosts ...*drift.Update) error {
	var names []string
	for _, u := range hosts {
		if names = append(names, u.Name()); u.Service.Interrupted {
			return nil
		}
	}
	if !slices.ContainsFunc(hosts, func(u *drift.Update) bool { return u.In(drained) }) {
		return r.gate.AwaitCheck(ctx, r.cp, names...)
	}
	return r.gate.Await(ctx, r.cp, names...)
}

// inBatches calls update for the workers, and stops after a batch with an error. Until the new settings work on one
// worker, each batch has a single worker. A worker that update skips doesn't stop the run. Workers whose update
// was interrupted come first, and share no batch with the others.
func inBatches(workers []*drift.Update, batchSize int, update func(batch []*drift.Update) error) error {
	like := func(interrupted bool) func(*drift.Update) bool {
		return func(u *drift.Update) bool { return u.Service.Interrupted == interrupted }
	}
	rest := machine.Filter(workers, func(u *drift.Update) bool { return u.Problem == nil })
	rest = slices.Concat(machine.Filter(rest, like(true)), machine.Filter(rest, like(false)))
	for size := 1; len(rest) > 0; {
		batch := machine.Filter(rest[:min(size, len(rest))], like(rest[0].Service.Interrupted))
		rest = rest[len(batch):]
		if err := update(batch); err != nil {
			return withRest(err, rest)
		}
		if batch[0].Problem == nil {
			size = batchSize
		}
	}
	return nil
}

// updateWorker only returns an error if the new settings may have caused the failure. After other problems, such as a
// Node that can't be drained, the run continues without the worker.
func (r *Updater) updateWorker(ctx context.Context, a *attempt, drain bool, taint plan.Taint) error {
	restart := rollout.RestartWorker(a.Machine)
	if a.node.Name != "" {
		restart.Host.Drain = rollout.DrainNodeIf(drain && a.node.Ready, r.cp, a.node.Name, r.drain.WithTaint(string(taint)))
	}
	err := a.run(ctx, restart)
	wasBroken := restart.Unfinished() && !a.node.Ready && !a.node.NoNetwork // the previous settings don't work either
	if err == nil || ctx.Err() != nil || restart.Tried() && !wasBroken {
		return err
	}
	r.cp.ContinueWithout(a.Machine, err)
	return nil
}
