package execute

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

const (
	// parallelManifests is how many manifests are compared at the same time.
	parallelManifests = 32
	// kindTimeout is how long a manifest waits for its kind and namespace, which one of k0s's Helm charts may create.
	kindTimeout = time.Minute
)

// applyManifests applies the cluster file's documents of other kinds. If one differs, it applies all of them, because
// a changed CRD can make a difference to the others.
func applyManifests(cp *controlplane.Scope) step.Step {
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			if due, _, err := dueManifests(ctx, cp); err != nil || len(due) > 0 {
				return "", err
			}
			return "already up to date", nil
		},
		Detail: func(ctx context.Context) ([]string, error) {
			due, _, err := dueManifests(ctx, cp)
			return due, err
		},
		Run: withAPI(cp, func(ctx context.Context, k *kube.Cluster) error {
			manifests, err := kube.ParseManifests(cp.File.Manifests)
			if err != nil {
				return err
			}
			applier := &kube.Applier{Cluster: k}
			for _, m := range manifests {
				if err := applyOnceServed(ctx, applier, m, min(cp.Timeout, kindTimeout)); err != nil {
					return fmt.Errorf("%w\nCorrect the manifest, and run the same command again", err)
				}
			}
			return nil
		}).Run,
	}
}

func applyOnceServed(ctx context.Context, applier *kube.Applier, m kube.Manifest, timeout time.Duration) error {
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var err error
	_ = kube.Wait(waiting, machine.PollInterval, func(context.Context) error { // err has the last error
		if err = applier.ApplyManifest(ctx, m); errors.Is(err, kube.ErrNotServed) {
			return err
		}
		return nil
	})
	return err
}

// dueManifests returns the kinds and names of the manifests that differ from their objects. Without an API, that's all
// of them. rejections are the API's objections, which an upgrade or another manifest may still resolve.
func dueManifests(ctx context.Context, cp *controlplane.Scope) (due []string, rejections []error, err error) {
	manifests, err := kube.ParseManifests(cp.File.Manifests)
	if err != nil {
		return nil, nil, err
	}
	same, errs := make([]bool, len(manifests)), make([]error, len(manifests))
	if k, down := cp.API(ctx); down == nil {
		applier := &kube.Applier{Cluster: k}
		_ = host.Each(ctx, manifests, parallelManifests, func(ctx context.Context, m kube.Manifest) error { // see errs
			i := slices.Index(manifests, m)
			differs, err := applier.Differs(ctx, m)
			same[i], errs[i] = !differs, err
			return nil
		})
	}
	for i, m := range manifests {
		if !same[i] {
			due = append(due, m.String())
		}
		if errs[i] != nil && !errors.Is(errs[i], kube.ErrNotServed) {
			rejections = append(rejections, errs[i])
		}
	}
	return due, rejections, ctx.Err()
}
