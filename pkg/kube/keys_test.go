package kube

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"
)

func TestOutdatedPods(t *testing.T) {
	published := time.Now().Truncate(time.Second)
	ca, _ := newIssuer(t)
	fingerprint, _ := Fingerprint(ca)
	configMap := &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceSystem, Name: rootCA, CreationTimestamp: metav1.NewTime(published)},
		Data:       map[string]string{"ca.crt": string(ca)},
	}
	for name, c := range map[string]struct {
		created, started time.Duration // after the CA was published
		volume, ca       string
		want             int
	}{
		"it's older":                    {-time.Hour, -time.Hour, rootCA, fingerprint, 1},
		"it's newer":                    {time.Second, time.Second, rootCA, fingerprint, 0},
		"restarted with the old volume": {-time.Hour, time.Second, rootCA, fingerprint, 1},
		"restarted later":               {-time.Hour, time.Hour, rootCA, fingerprint, 0},
		"it doesn't use the API":        {-time.Hour, -time.Hour, "settings", fingerprint, 0},
		"the CA isn't published":        {time.Hour, time.Hour, rootCA, "another CA", 1},
	} {
		source := &corev1.ConfigMapVolumeSource{LocalObjectReference: corev1.LocalObjectReference{Name: c.volume}}
		running := &corev1.ContainerStateRunning{StartedAt: metav1.NewTime(published.Add(c.started))}
		pod := &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Name: "web", CreationTimestamp: metav1.NewTime(published.Add(c.created))},
			Spec:       corev1.PodSpec{Volumes: []corev1.Volume{{VolumeSource: corev1.VolumeSource{ConfigMap: source}}}},
			Status:     corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{{State: corev1.ContainerState{Running: running}}}},
		}
		got, err := (&Cluster{Client: fake.NewClientset(configMap, pod)}).OutdatedPods(t.Context(), c.ca)
		if err != nil || len(got) != c.want {
			t.Errorf("%s: got %v, %v", name, got, err)
		}
	}
}
