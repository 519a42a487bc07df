package kube

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
)

// ConfigMapName is the ConfigMap in kube-system with the addresses of the controllers and load balancers. Its entry FileKey
// is a cluster file.
const (
	ConfigMapName = "kubectl-ha"
	FileKey       = "cluster.yaml"

	lastRemovedKey = "last-removed"
	etcdQuotaKey   = "etcd-quota-bytes"
)

// ConfigMap is the content of the ConfigMap. It must not contain secrets, because every user with access to the ConfigMaps
// in kube-system can read it.
type ConfigMap struct {
	File      string // a cluster file
	EtcdQuota int64  // etcd's quota-backend-bytes, for the syncer's metrics; 0 is etcd's default
}

// ReadConfigMap reads the ConfigMap from those in kube-system. If it doesn't exist, the result is empty.
func ReadConfigMap(ctx context.Context, configMaps corev1client.ConfigMapInterface) (ConfigMap, error) {
	entries, err := readEntries(ctx, configMaps)
	quota, _ := strconv.ParseInt(entries[etcdQuotaKey], 10, 64) // an invalid one is replaced later
	return ConfigMap{File: entries[FileKey], EtcdQuota: quota}, err
}

// ConfigMaps returns the client for the ConfigMaps in kube-system.
func (c *Cluster) ConfigMaps() corev1client.ConfigMapInterface {
	return c.Client.CoreV1().ConfigMaps(metav1.NamespaceSystem)
}

// SavedFile returns the cluster file from the ConfigMap, or "" if the ConfigMap doesn't exist.
func (c *Cluster) SavedFile(ctx context.Context) (string, error) {
	content, err := ReadConfigMap(ctx, c.ConfigMaps())
	return content.File, err
}

// LastRemoved returns the name from SetLastRemoved, or "" if there's none.
func (c *Cluster) LastRemoved(ctx context.Context) (string, error) {
	entries, err := readEntries(ctx, c.ConfigMaps())
	name, _, _ := strings.Cut(entries[lastRemovedKey], " ")
	return name, err
}

// SetRemoving is like SetLastRemoved, and also saves the address of a host that nothing else has.
func (c *Cluster) SetRemoving(ctx context.Context, name string, address netip.Addr) error {
	return c.SetLastRemoved(ctx, name+" "+address.String())
}

// RemovingAt returns the address that SetRemoving has saved with this name, or an invalid one.
func (c *Cluster) RemovingAt(ctx context.Context, name string) (netip.Addr, error) {
	entries, err := readEntries(ctx, c.ConfigMaps())
	saved, rest, _ := strings.Cut(entries[lastRemovedKey], " ")
	if saved != name {
		return netip.Addr{}, err
	}
	address, _ := ipaddr.Parse(rest)
	return address, nil
}

func readEntries(ctx context.Context, configMaps corev1client.ConfigMapInterface) (map[string]string, error) {
	object, err := configMaps.Get(ctx, ConfigMapName, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading ConfigMap %s/%s: %w", metav1.NamespaceSystem, ConfigMapName, err)
	}
	return object.Data, nil
}

// WriteConfigMap stores the content in the ConfigMap.
func (c *Cluster) WriteConfigMap(ctx context.Context, content ConfigMap) error {
	quota := strconv.FormatInt(content.EtcdQuota, 10)
	return c.writeEntries(ctx, map[string]string{FileKey: content.File, etcdQuotaKey: quota})
}

// SetLastRemoved stores the name of the host that's being removed. Once nothing else is left of that host, this
// distinguishes a rerun of the command from a misspelled name.
func (c *Cluster) SetLastRemoved(ctx context.Context, name string) error {
	return c.writeEntries(ctx, map[string]string{lastRemovedKey: name})
}

// writeEntries changes entries of the ConfigMap. An empty value removes one.
func (c *Cluster) writeEntries(ctx context.Context, entries map[string]string) error {
	configMaps := c.ConfigMaps()
	object, err := configMaps.Get(ctx, ConfigMapName, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		_, err = configMaps.Create(ctx, &corev1.ConfigMap{
			ObjectMeta: metav1.ObjectMeta{
				Name: ConfigMapName, Labels: map[string]string{"app.kubernetes.io/managed-by": "kubectl-ha"},
			},
			Data: entries,
		}, metav1.CreateOptions{})
	case err == nil:
		object = object.DeepCopy()
		if object.Data == nil {
			object.Data = map[string]string{}
		}
		maps.Copy(object.Data, entries)
		maps.DeleteFunc(object.Data, func(_, value string) bool { return value == "" })
		_, err = configMaps.Update(ctx, object, metav1.UpdateOptions{})
	}
	if err != nil {
		return fmt.Errorf("writing ConfigMap %s/%s: %w", metav1.NamespaceSystem, ConfigMapName, err)
	}
	return nil
}
