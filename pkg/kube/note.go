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

// NoteName is the ConfigMap in kube-system with the addresses of the controllers and load balancers. Its entry NoteKey
// is a cluster file.
const (
	NoteName = "kubectl-ha"
	NoteKey  = "cluster.yaml"

	lastRemovedKey = "last-removed"
	etcdQuotaKey   = "etcd-quota-bytes"
)

// Note is the content of the ConfigMap. It must not contain secrets, because every user with access to the ConfigMaps
// in kube-system can read it.
type Note struct {
	File      string // a cluster file
	EtcdQuota int64  // etcd's quota-backend-bytes, for the syncer's metrics; 0 is etcd's default
}

// ReadNote reads the ConfigMap from those in kube-system. If it doesn't exist, the result is empty.
func ReadNote(ctx context.Context, configMaps corev1client.ConfigMapInterface) (Note, error) {
	entries, err := noteEntries(ctx, configMaps)
	quota, _ := strconv.ParseInt(entries[etcdQuotaKey], 10, 64) // an invalid one is replaced later
	return Note{File: entries[NoteKey], EtcdQuota: quota}, err
}

// ConfigMaps returns the client for the ConfigMaps in kube-system.
func (c *Cluster) ConfigMaps() corev1client.ConfigMapInterface {
	return c.Client.CoreV1().ConfigMaps(metav1.NamespaceSystem)
}

// Note returns the cluster file from the ConfigMap, or "" if the ConfigMap doesn't exist.
func (c *Cluster) Note(ctx context.Context) (string, error) {
	note, err := ReadNote(ctx, c.ConfigMaps())
	return note.File, err
}

// LastRemoved returns the name from SetLastRemoved, or "" if there's none.
func (c *Cluster) LastRemoved(ctx context.Context) (string, error) {
	entries, err := noteEntries(ctx, c.ConfigMaps())
	name, _, _ := strings.Cut(entries[lastRemovedKey], " ")
	return name, err
}

// SetRemoving is like SetLastRemoved, and also saves the address of a host that nothing else has.
func (c *Cluster) SetRemoving(ctx context.Context, name string, address netip.Addr) error {
	return c.SetLastRemoved(ctx, name+" "+address.String())
}

// RemovingAt returns the address that SetRemoving has saved with this name, or an invalid one.
func (c *Cluster) RemovingAt(ctx context.Context, name string) (netip.Addr, error) {
	entries, err := noteEntries(ctx, c.ConfigMaps())
	saved, rest, _ := strings.Cut(entries[lastRemovedKey], " ")
	if saved != name {
		return netip.Addr{}, err
	}
	address, _ := ipaddr.Parse(rest)
	return address, nil
}

func noteEntries(ctx context.Context, configMaps corev1client.ConfigMapInterface) (map[string]string, error) {
	object, err := configMaps.Get(ctx, NoteName, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading ConfigMap %s/%s: %w", metav1.NamespaceSystem, NoteName, err)
	}
	return object.Data, nil
}

// WriteNote stores the note in the ConfigMap.
func (c *Cluster) WriteNote(ctx context.Context, note Note) error {
	quota := strconv.FormatInt(note.EtcdQuota, 10)
	return c.writeNoteEntries(ctx, map[string]string{NoteKey: note.File, etcdQuotaKey: quota})
}

// SetLastRemoved stores the name of the host that's being removed. Once nothing else is left of that host, this
// distinguishes a rerun of the command from a misspelled name.
func (c *Cluster) SetLastRemoved(ctx context.Context, name string) error {
	return c.writeNoteEntries(ctx, map[string]string{lastRemovedKey: name})
}

// writeNoteEntries changes entries of the ConfigMap. An empty value removes one.
func (c *Cluster) writeNoteEntries(ctx context.Context, entries map[string]string) error {
	configMaps := c.ConfigMaps()
	object, err := configMaps.Get(ctx, NoteName, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		_, err = configMaps.Create(ctx, &corev1.ConfigMap{
			ObjectMeta: metav1.ObjectMeta{
				Name: NoteName, Labels: map[string]string{"app.kubernetes.io/managed-by": "kubectl-ha"},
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
		return fmt.Errorf("writing ConfigMap %s/%s: %w", metav1.NamespaceSystem, NoteName, err)
	}
	return nil
}
