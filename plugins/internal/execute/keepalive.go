package execute

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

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
			policy, err := manifests.KonnectivityKeepalive()
			if err != nil {
				return "", err
			}
			var stale []*unstructured.Unstructured
			var set bool
			var asking errgroup.Group // at the same time, because each takes a round trip
			asking.Go(func() (err error) { stale, err = k.Stale(ctx, policy...); return err })
			asking.Go(func() (err error) { set, err = k.AgentKeepalive(ctx); return err })
			served, err := k.ServesPolicies("mutatingadmissionpolicies")
			failed := asking.Wait()
			switch {
			case err != nil || !served:
				return "requires Kubernetes 1.36", err
			case failed != nil || len(stale) > 0 || !set:
				return "", failed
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
