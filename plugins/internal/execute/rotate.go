package execute

import (
	"context"
	"fmt"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rotate"
)

// rotationStep is like step, for the actions in pkg/plan/action_rotate.go.
func (e *Executor) rotationStep(action plan.Action) step.Step {
	cp := e.cp
	switch a := action.(type) {
	case plan.BackUpBeforeRotation:
		return backup.Save(cp, cp.Seed, backup.BeforeRotation)
	case plan.CreateKeys:
		return rotate.CreateKeys(cp, a, e.Authorities)
	case plan.CopyKeys:
		return rotate.CopyKeys(cp, a)
	case plan.ReviveKeys:
		return rotate.ReviveKeys(cp, a)
	case interface{ Change() plan.KeyChange }:
		return rotate.ChangeKeys(cp, e.lb, e.gate(), a.Change())
	case plan.VerifyKubelets:
		return rotate.VerifyKubelets(cp)
	case plan.PublishCAs:
		return withAPI(cp, func(ctx context.Context, k *kube.Cluster) error { return rotate.PublishCAs(ctx, cp, k, a) })
	case plan.RestartEarlyPods:
		return withAPI(cp, func(ctx context.Context, k *kube.Cluster) error { return rotate.RestartEarlyPods(ctx, cp, k) })
	case plan.Reconnect:
		return step.Step{ReadOnly: true, Run: e.reconnect}
	case plan.SwitchKubelets:
		return rotate.SwitchKubelets(cp, a, e.machines(a.Hosts))
	case plan.VerifyBalancerKeys:
		return loadbalancer.VerifyCertificates(e.lb)
	case plan.AwaitTokens:
		return rotate.AwaitTokens()
	case plan.RestartWorkloads:
		return withAPI(cp, func(ctx context.Context, k *kube.Cluster) error { return rotate.RestartPods(ctx, cp, k, a.Pods) })
	case plan.EncryptAgain:
		return withAPI(cp, func(ctx context.Context, k *kube.Cluster) error { return rotate.EncryptAgain(ctx, cp, k) })
	case plan.PruneExtensionCAs:
		return withAPI(cp, func(ctx context.Context, k *kube.Cluster) error { return rotate.PruneExtensionCAs(ctx, cp, k) })
	case plan.DeleteJoinTokens:
		return withAPI(cp, func(ctx context.Context, k *kube.Cluster) error { return k.DeleteJoinTokens(ctx) })
	case plan.VerifyRevoked:
		return withAPI(cp, func(ctx context.Context, k *kube.Cluster) error { return rotate.VerifyRevoked(ctx, cp, k, a) })
	case plan.DeleteKeys:
		return rotate.DeleteKeys(cp, a)
	case plan.BackUpAfterRotation:
		return rotate.BackUp(cp, a)
	}
	panic(fmt.Sprintf("no step for the action %T", action))
}
