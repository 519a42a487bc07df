package controlplane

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
)

// ConfigMap is the name of the ConfigMap kubectl-ha in messages. They show it where they'd otherwise show the name of
// the cluster file.
const ConfigMap = "kube-system/" + kube.ConfigMapName

// SaveHosts updates the ConfigMap kubectl-ha. For ha-status without a cluster file, it says how to reach the load
// balancer and the controllers. Its content is a cluster file without secrets (see config.File.Portable). It doesn't
// list the members in leaving.
func SaveHosts(title string, cp *ControlPlane, leaving ...etcd.Member) step.Step {
	return step.Step{
		ID:    "update-configmap",
		Title: title,
		Skip: func(ctx context.Context) (string, error) {
			_, before, now, err := cp.compareConfigMap(ctx, leaving)
			if errors.Is(err, ErrNotRunning) {
				return "", nil // a dry run
			}
			if err != nil || now != before {
				return "", err
			}
			return "already up to date", nil
		},
		Detail: func(context.Context) ([]string, error) {
			return []string{fmt.Sprintf("ConfigMap %s: the load balancer's address, and the user, address and port of "+
				"each controller and HAProxy host", ConfigMap)}, nil
		},
		Run: func(ctx context.Context) error {
			k, _, now, err := cp.compareConfigMap(ctx, leaving)
			if err != nil {
				return err
			}
			return k.WriteConfigMap(ctx, now)
		},
	}
}

// SavedFile returns the cluster file in the ConfigMap kubectl-ha. It's nil if the control plane isn't running, or has no
// valid one. SaveHosts replaces an invalid one.
func (cp *ControlPlane) SavedFile(ctx context.Context) (*config.File, error) {
	k, err := cp.API(ctx)
	if errors.Is(err, ErrNotRunning) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	text, err := k.SavedFile(ctx)
	saved, _ := config.ParseConfigMap(ConfigMap, []byte(text)) // an empty text is invalid
	return saved, err
}

// compareConfigMap returns the ConfigMap's content, and what it should be.
func (cp *ControlPlane) compareConfigMap(ctx context.Context, leaving []etcd.Member) (
	k *kube.Cluster, before, now kube.ConfigMap, err error,
) {
	if k, err = cp.API(ctx); err != nil {
		return nil, before, now, err
	}
	if before, err = kube.ReadConfigMap(ctx, k.ConfigMaps()); err != nil {
		return nil, before, now, err
	}
	now.EtcdQuota = cp.sharedConfig().EtcdQuota()
	now.File, err = cp.portableFile(ctx, before.File, leaving)
	return k, before, now, err
}

// portableFile returns the new content of the ConfigMap. It lists the controllers that are members after this run.
// Members that aren't in the cluster file keep their existing entries.
func (cp *ControlPlane) portableFile(ctx context.Context, before string, leaving []etcd.Member) (string, error) {
	members, err := cp.EtcdMembers(ctx)
	if err != nil {
		return "", err
	}
	members = slices.DeleteFunc(members, func(m etcd.Member) bool { return m.Idle() || m.In(leaving) })
	remains := func(h *config.HostEntry) bool {
		return slices.ContainsFunc(cp.Controllers(), func(m *Controller) bool { return m.Address.String() == h.Address() }) ||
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
	if known, err := config.ParseConfigMap(ConfigMap, []byte(before)); err == nil { // an invalid one is replaced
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
