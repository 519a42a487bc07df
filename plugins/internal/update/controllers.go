package update

import (
	"cmp"
	"context"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/k0sconfig"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

// UpdateClusterConfig carries out plan.UpdateClusterConfig.
func (r *Updater) UpdateClusterConfig() step.Step {
	cp, d := r.cp, r.drift.Dynamic
	return step.Step{
		Detail: fixed([]string{drift.Table("kube-system/k0s:", d.Changes)}),
		Run: func(ctx context.Context) error {
			k, err := cp.API(ctx)
			if err != nil {
				return err
			}
			applied, err := k0sconfig.Desired(cp, cp.Seed).ClusterWide().YAML()
			if err != nil {
				return err
			}
			return k.UpdateClusterConfig(ctx, d.Object, string(applied))
		},
	}
}

// UpdateControllers carries out plan.UpdateControllers.
func (r *Updater) UpdateControllers(a plan.UpdateControllers) step.Step {
	cp, lb, updates := r.cp, r.lb, r.updates(a.Hosts)
	return step.Step{
		Detail: func(ctx context.Context) ([]string, error) { return detail(ctx, r.shown(a.Hosts, nil)) },
		Run: func(ctx context.Context) error {
			nodes, err := cp.Nodes(ctx)
			if err != nil {
				return err
			}
			for i, u := range updates {
				if err := r.awaitTurn(ctx, a.Drain, u); err != nil {
					return withRest(err, updates[i:])
				}
				restart := rollout.Restart(cp, u.Controller, lb.Pause(cp, u.Controller), step.Step{})
				attempt := newAttempt(cp, u, nodes)
				restart.Host.Drain = attempt.drainForRole(u.In(a.Drain), r.drain.WithTaint(string(a.Taint)))
				if u.UsesObject() && !r.cp.State.Drift.Exists && len(r.voters()) > 1 {
					restart.Host.Await = slices.Insert(restart.Host.Await, 0, step.Step{Run: attempt.awaitObject})
				}
				if err := attempt.run(ctx, restart); err != nil {
					return withRest(err, updates[i+1:])
				}
				u.Controller.Config = u.Config
			}
			if len(a.Drain) == 0 {
				return nil
			}
			return r.gate.AwaitWorkloads(ctx, cp)
		},
	}
}

// awaitObject waits until the ClusterConfig object exists. Only k0s's leader creates the object and its CRD, and only
// while it starts with dynamic configuration. Other controllers wait for that (k0s v1.36.3, ClusterConfigInitializer).
// A controller that has just restarted is never the leader, so this makes it one.
func (a *attempt) awaitObject(ctx context.Context) error {
	if !a.written {
		return nil
	}
	k, err := a.cp.API(ctx)
	if err != nil {
		return err
	}
	name := cmp.Or((&config.HostEntry{InstallFlags: a.Install.Flags}).NodeName(), a.Name())
	return a.cp.AwaitK0s(ctx, a.Machine, a.Name()+" has created the ClusterConfig object", func(ctx context.Context) error {
		_, _, err := k.ClusterConfig(ctx)
		if apierrors.IsNotFound(err) {
			a.line().Update("making it k0s's leader, which creates the ClusterConfig object")
			return cmp.Or(k.MoveK0sLeader(ctx, name), err)
		}
		return err
	})
}

// RestartControllers carries out plan.RestartControllers.
func (r *Updater) RestartControllers(a plan.RestartControllers) step.Step {
	cp := r.cp
	return step.Step{Run: func(ctx context.Context) error {
		for _, m := range cp.FindAll(a.Hosts) {
			if err := r.gate.AwaitCheck(ctx, cp, m.Name()); err != nil {
				return err
			}
			restart := rollout.Restart(cp, m, r.lb.Pause(cp, m), step.Step{})
			restart.Change.Prepare = []step.Step{{Run: m.CheckCanStart}}
			restart.AwaitOwnNode(cp, m)
			if err := renewCustom(ctx, m, restart); err != nil {
				return err
			}
			if err := restart.Run(ctx, cp.Report); err != nil {
				return err
			}
			if err := r.markRestarted(ctx, cp.Observed(m).Node, a.Marked); err != nil {
				return err
			}
			cp.Report.Host(m.Name()).Done("restarted")
		}
		return nil
	}}
}
