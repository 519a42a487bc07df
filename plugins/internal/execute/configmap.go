package execute

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/k0sconfig"
)

// saveHosts updates the ConfigMap kubectl-ha, which tells ha status how to reach the load balancer and the controllers
// if the user has no cluster file. The ConfigMap contains a cluster file without secrets (see config.File.Portable).
// The members in leaving are left out.
func saveHosts(cp *controlplane.Scope, leaving ...etcd.Member) step.Step {
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			_, before, now, err := compareConfigMap(ctx, cp, leaving)
			if errors.Is(err, controlplane.ErrNotRunning) {
				return "", nil // a dry run
			}
			if err != nil || now != before {
				return "", err
			}
			return "already up to date", nil
		},
		Detail: func(context.Context) ([]string, error) {
			return []string{fmt.Sprintf("ConfigMap %s: the load balancer's address, and the user, address and port of "+
				"each controller and HAProxy host", controlplane.ConfigMap)}, nil
		},
		Run: func(ctx context.Context) error {
			k, _, now, err := compareConfigMap(ctx, cp, leaving)
			if err != nil {
				return err
			}
			return k.WriteConfigMap(ctx, now)
		},
	}
}

// compareConfigMap returns the ConfigMap's content, and what it should be.
func compareConfigMap(ctx context.Context, cp *controlplane.Scope, leaving []etcd.Member) (
	k *kube.Cluster, before, now kube.ConfigMap, err error,
) {
	if k, err = cp.API(ctx); err != nil {
		return nil, before, now, err
	}
	if before, err = kube.ReadConfigMap(ctx, k.ConfigMaps()); err != nil {
		return nil, before, now, err
	}
	now.EtcdQuota = k0sconfig.Shared(cp).EtcdQuota()
	now.File, err = portableFile(ctx, cp, before.File, leaving)
	return k, before, now, err
}

// portableFile returns the new content of the ConfigMap. It lists the controllers that are members after this run.
// Members that aren't in the cluster file keep their existing entries.
func portableFile(ctx context.Context, cp *controlplane.Scope, before string, leaving []etcd.Member) (string, error) {
	members, err := cp.EtcdMembers(ctx)
	if err != nil {
		return "", err
	}
	members = slices.DeleteFunc(members, func(m etcd.Member) bool { return m.Idle() || m.In(leaving) })
	remains := func(h *config.HostEntry) bool {
		hasAddress := func(m *controlplane.Controller) bool { return m.Address.String() == h.Address() }
		return slices.ContainsFunc(cp.Controllers(), hasAddress) ||
			slices.ContainsFunc(members, func(m etcd.Member) bool { return m.PeerHost() == h.Address() })
	}
	var hosts []*config.HostEntry
	for _, m := range cp.Controllers() {
		h := *m.Entry
		h.PrivateAddress, h.PrivateInterface = "", ""
		if address := m.Address.String(); h.Address() != address {
			h.PrivateAddress = address
		}
		hosts = append(hosts, &h)
	}
	for _, m := range cp.Unreachable() {
		hosts = append(hosts, m.Entry)
	}
	if known, err := config.ParseConfigMap(controlplane.ConfigMap, []byte(before)); err == nil { // an invalid one is replaced
		hosts = append(hosts, known.Cluster.Controllers()...)
	}
	var kept []*config.HostEntry
	for _, h := range hosts {
		again := slices.ContainsFunc(kept, func(k *config.HostEntry) bool { return k.Address() == h.Address() })
		if !again && remains(h) {
			kept = append(kept, h)
		}
	}
	slices.SortFunc(kept, func(a, b *config.HostEntry) int { return strings.Compare(a.Address(), b.Address()) })
	home, err := os.UserHomeDir()
	if err != nil {
		home = "" // then Portable leaves out all key paths
	}
	text, err := config.Write(cp.File.Portable(kept, home))
	return string(text), err
}
