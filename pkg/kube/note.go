package kube

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// NoteName is the ConfigMap in kube-system with the addresses of the controllers and load balancers. Its entry NoteKey is
// a cluster file.
const (
	NoteName = "kubectl-ha"
	NoteKey  = "cluster.yaml"

	lastRemovedKey = "last-removed"
)

// Note returns the cluster file from the ConfigMap, or "" if the ConfigMap doesn't exist.
func (c *Cluster) Note(ctx context.Context) (string, error) {
	return c.noteEntry(ctx, NoteKey)
}

// LastRemoved returns the name from SetLastRemoved, or "" if there's none.
func (c *Cluster) LastRemoved(ctx context.Context) (string, error) {
	return c.noteEntry(ctx, lastRemovedKey)
}

func (c *Cluster) noteEntry(ctx context.Context, key string) (string, error) {
	object, err := c.Client.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, NoteName, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("reading ConfigMap %s/%s: %w", metav1.NamespaceSystem, NoteName, err)
	}
	return object.Data[key], nil
}

// WriteNote stores the text in the ConfigMap. It must not contain secrets, because every user with access to the ConfigMaps in
// kube-system can read it.
func (c *Cluster) WriteNote(ctx context.Context, text string) error {
	return c.writeNoteEntry(ctx, NoteKey, text)
}

// SetLastRemoved stores the name of the host that's being removed. Once nothing else is left of that host, this distinguishes a rerun of
// the command from a misspelled name.
func (c *Cluster) SetLastRemoved(ctx context.Context, name string) error {
	return c.writeNoteEntry(ctx, lastRemovedKey, name)
}

func (c *Cluster) writeNoteEntry(ctx context.Context, key, text string) error {
	maps := c.Client.CoreV1().ConfigMaps(metav1.NamespaceSystem)
	object, err := maps.Get(ctx, NoteName, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		_, err = maps.Create(ctx, &corev1.ConfigMap{
			ObjectMeta: metav1.ObjectMeta{Name: NoteName, Labels: map[string]string{"app.kubernetes.io/managed-by": "kubectl-ha"}},
			Data:       map[string]string{key: text},
		}, metav1.CreateOptions{})
	case err == nil:
		object = object.DeepCopy()
		if object.Data == nil {
			object.Data = map[string]string{}
		}
		object.Data[key] = text
		_, err = maps.Update(ctx, object, metav1.UpdateOptions{})
	}
	if err != nil {
		return fmt.Errorf("writing ConfigMap %s/%s: %w", metav1.NamespaceSystem, NoteName, err)
	}
	return nil
}
