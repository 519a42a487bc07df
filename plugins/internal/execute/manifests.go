package execute

import (
	"cmp"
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

// isDue reports whether a manifest has to be applied. If there's an error, the result is true.
type isDue func(*kube.Applier, context.Context, kube.Manifest) (bool, error)

// applyManifests applies the cluster file's documents of other kinds. It asks for each one whether it's due right before
// it applies it, because a changed CRD can make a difference.
func applyManifests(cp *controlplane.Scope, isDue isDue) step.Step {
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			if due, _, err := dueManifests(ctx, cp, isDue); err != nil || len(due) > 0 {
				return "", err
			}
			return "already up to date", nil
		},
		Detail: func(ctx context.Context) ([]string, error) {
			due, _, err := dueManifests(ctx, cp, isDue)
			return due, err
		},
		Run: withAPI(cp, func(ctx context.Context, k *kube.Cluster) error {
			manifests, err := kube.ParseManifests(cp.File.Manifests)
			if err != nil {
				return err
			}
			applier := &kube.Applier{Cluster: k}
			err = applyAll(ctx, manifests, min(cp.Timeout, kindTimeout), func(m kube.Manifest) error {
				if due, err := isDue(applier, ctx, m); !due || err != nil && !errors.Is(err, kube.ErrNotServed) {
					return err
				}
				return applier.ApplyManifest(ctx, m)
			})
			if err != nil {
				return fmt.Errorf("%w\nCorrect the manifest, and run the same command again", err)
			}
			return nil
		}).Run,
	}
}

// applyAll applies the manifests in their order. Those whose kind or namespace is missing come last, because a later one
// may install an operator that creates it.
func applyAll(ctx context.Context, manifests []kube.Manifest, timeout time.Duration, apply func(kube.Manifest) error) error {
	var later []kube.Manifest
	for _, m := range manifests {
		if err := apply(m); errors.Is(err, kube.ErrNotServed) {
			later = append(later, m)
		} else if err != nil {
			return err
		}
	}
	var err error
	for i := 0; i < len(later) && err == nil; i++ {
		waiting, cancel := context.WithTimeout(ctx, timeout)
		_ = kube.Wait(waiting, machine.PollInterval, func(context.Context) error { // err has the last error
			if err = apply(later[i]); errors.Is(err, kube.ErrNotServed) {
				return err
			}
			return nil
		})
		cancel()
	}
	return cmp.Or(err, ctx.Err())
}

// dueManifests returns the kinds and names of the manifests that are due. Without an API, that's all of them. rejections
// are the API's objections, which an upgrade or another manifest may still resolve.
func dueManifests(ctx context.Context, cp *controlplane.Scope, isDue isDue) (due []string, rejections []error, err error) {
	manifests, err := kube.ParseManifests(cp.File.Manifests)
	if err != nil {
		return nil, nil, err
	}
	same, errs := make([]bool, len(manifests)), make([]error, len(manifests))
	if k, down := cp.API(ctx); down == nil {
		applier := &kube.Applier{Cluster: k}
		_ = host.Each(ctx, manifests, parallelManifests, func(ctx context.Context, m kube.Manifest) error { // see errs
			i := slices.Index(manifests, m)
			differs, err := isDue(applier, ctx, m)
			same[i], errs[i] = !differs, err
			return nil
		})
	}
	mayBeServed := false
	for i, m := range manifests {
		if !same[i] {
			due, mayBeServed = append(due, m.String()), mayBeServed || m.IsPrerequisite()
		}
		if errs[i] != nil && (!mayBeServed || !errors.Is(errs[i], kube.ErrNotServed)) {
			rejections = append(rejections, errs[i])
		}
	}
	return due, rejections, ctx.Err()
}
