package execute

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kubectl-ha/kubectl-ha/manifests"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
)

// policyDelay is the maximum time until an API server applies a new policy. It usually takes a second.
const policyDelay = 10 * time.Second

// setKeepalive makes konnectivity's agents check their connections through the load balancer. Otherwise, an idle agent
// only notices after an hour that the load balancer lost its power. Until then, API servers can't reach the workers.
func setKeepalive(cp *controlplane.Scope) step.Step {
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			if cp.File.LoadBalancer.Ports.Konnectivity == 0 {
				return "the controllers run without konnectivity", nil
			}
			k, err := cp.API(ctx)
			if errors.Is(err, controlplane.ErrNotRunning) {
				return "", nil // a dry run
			}
			if err != nil {
				return "", err
			}
			if served, err := k.ServesPolicies("mutatingadmissionpolicies"); err != nil || !served {
				return "requires Kubernetes 1.36", err
			}
			policy, err := manifests.KonnectivityKeepalive()
			if err != nil {
				return "", err
			}
			if stale, err := k.Stale(ctx, policy...); err != nil || len(stale) > 0 {
				return "", err
			}
			if set, err := k.AgentKeepalive(ctx); err != nil || !set {
				return "", err
			}
			return "already set", nil
		},
		Detail: func(context.Context) ([]string, error) {
			return []string{"MutatingAdmissionPolicy kubectl-ha-konnectivity-keepalive: add --keepalive-time to " +
				"konnectivity's agents, which replaces their pods"}, nil
		},
		Run: withAPI(cp, func(ctx context.Context, k *kube.Cluster) error {
			policy, err := manifests.KonnectivityKeepalive()
			if err != nil {
				return err
			}
			if err := k.Apply(ctx, policy...); err != nil {
				return err
			}
			waiting, cancel := context.WithTimeout(ctx, policyDelay)
			defer cancel()
			if err := kube.Wait(waiting, k.Poll, k.UpdateAgents); err != nil && ctx.Err() == nil {
				cp.Report.Warn(fmt.Sprintf("%v: after a power failure of the load balancer, webhooks and "+
					"`kubectl logs` can fail for up to an hour", err))
			}
			return ctx.Err()
		}).Run,
	}
}
