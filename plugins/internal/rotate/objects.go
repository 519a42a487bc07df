package rotate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/encryption"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/pki"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// This file has the actions that change objects in the cluster.

// PublishCAs carries out plan.PublishCAs.
func PublishCAs(ctx context.Context, cp *controlplane.Scope, k *kube.Cluster, a plan.PublishCAs) error {
	return cp.Await(ctx, "kube-controller-manager has published the CAs", func(ctx context.Context) error {
		if cp.Seed.ServiceFlags().DynamicConfig() {
			if err := setRootCA(ctx, cp, k, len(a.CAs) > 1); err != nil {
				return err
			}
		}
		published, _, err := k.PublishedCAs(ctx)
		if err == nil && !slices.Equal(published, a.CAs) {
			err = errors.New("the ConfigMap kube-root-ca.crt has other ones: check whether something else sets --root-ca-file")
		}
		return err
	})
}

// setRootCA adds the bundle to the ClusterConfig object, or removes it.
func setRootCA(ctx context.Context, cp *controlplane.Scope, k *kube.Cluster, both bool) error {
	live, applied, err := k.ClusterConfig(ctx)
	if err != nil {
		return err
	}
	wanted, present := "", config.Object(live).Text(k0s.RootCAField)
	if both {
		wanted = cp.Seed.K0s.OverlapFields()[k0s.RootCAField]
	}
	if present == wanted || present != "" && !k0s.IsRotationFile(present) {
		return nil
	}
	return k.UpdateClusterConfig(ctx, config.Object(live).WithTexts(map[string]string{k0s.RootCAField: wanted}), applied)
}

// RestartEarlyPods carries out plan.RestartEarlyPods.
func RestartEarlyPods(ctx context.Context, cp *controlplane.Scope, k *kube.Cluster) error {
	pods, err := k.OutdatedPods(ctx, cp.State.Rotation().New.CA)
	if err != nil {
		return err
	}
	return RestartPods(ctx, cp, k, machine.Filter(pods, func(p kube.OutdatedPod) bool {
		node, _ := cp.State.NodeOf(health.Host{Node: p.Node})
		return p.Early && p.Owner != "" && node.Ready
	}))
}

// RestartPods replaces pods. Several workloads do that at the same time.
func RestartPods(ctx context.Context, cp *controlplane.Scope, k *kube.Cluster, pods []kube.OutdatedPod) error {
	const mostWorkloads = 5
	workloads := map[types.UID][]kube.OutdatedPod{}
	for _, p := range pods {
		workloads[p.Owner] = append(workloads[p.Owner], p)
	}
	return host.Each(ctx, slices.Collect(maps.Values(workloads)), mostWorkloads, func(ctx context.Context, pods []kube.OutdatedPod) error {
		line := cp.Report.Host(pods[0].Workload)
		line.Update("replacing its pods")
		if err := k.ReplacePods(ctx, pods, cp.Timeout, line.Update); err != nil {
			return fmt.Errorf("%w: fix that, and run the same command again", err)
		}
		line.Done("restarted")
		return nil
	})
}

// EncryptAgain carries out plan.EncryptAgain.
func EncryptAgain(ctx context.Context, cp *controlplane.Scope, k *kube.Cluster) error {
	files, err := readFiles(ctx, cp)
	if err != nil {
		return err
	}
	r, kept := cp.State.Rotation(), cp.Observed(cp.Seed).CA
	var configs []encryption.Config
	for _, trust := range []k0s.Trust{k0s.TrustsBoth, k0s.TrustEnded} {
		text, err := files.EncryptionConfig(r, k0s.KeyUse{Signs: kept, Trust: trust})
		if err != nil {
			return err
		}
		c, err := encryption.Parse(text)
		if configs = append(configs, c); err != nil {
			return err
		}
	}
	if err := k.Rewrite(ctx, configs[0].HasLocalKey); err != nil {
		return fmt.Errorf("%w: fix that, and run the same command again", err)
	}
	client, err := cp.Etcd(ctx)
	if err != nil {
		return err
	}
	for _, use := range encryption.Dropped(configs[0], configs[1]) {
		values, err := client.Values(ctx, use.Prefix())
		if err != nil {
			return err
		}
		if slices.ContainsFunc(values, use.Key.Wrote) {
			return fmt.Errorf("some objects below %s in etcd still need %s: run the same command again", use.Prefix(), use.Key)
		}
	}
	return nil
}

// PruneExtensionCAs carries out plan.PruneExtensionCAs.
func PruneExtensionCAs(ctx context.Context, cp *controlplane.Scope, k *kube.Cluster) error {
	var clients []byte
	var frontProxies [][]byte
	for _, m := range cp.Controllers() {
		files, err := m.K0s.ReadPKI(ctx, "ca.crt", "front-proxy-ca.crt")
		if err != nil {
			return m.At(err)
		}
		clients, frontProxies = files["ca.crt"], append(frontProxies, files["front-proxy-ca.crt"])
	}
	return k.SetExtensionCAs(ctx, clients, pki.Bundle(slices.CompactFunc(frontProxies, bytes.Equal)...))
}
