package node

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
)

// pod returns a pod on cp3. Its owner is an object of the given kind, or it has none.
func pod(name, owner string, change ...func(*corev1.Pod)) *corev1.Pod {
	p := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name},
		Spec:       corev1.PodSpec{NodeName: "cp3"},
		Status:     corev1.PodStatus{Phase: corev1.PodRunning},
	}
	if owner != "" {
		yes := true
		p.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: owner, Name: "owner", Controller: &yes}}
	}
	for _, f := range change {
		f(p)
	}
	return p
}

func emptyDir(p *corev1.Pod) {
	p.Spec.Volumes = []corev1.Volume{{Name: "x", VolumeSource: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}}}
}

// metricsServer turns a pod into k0s's metrics-server.
func metricsServer(p *corev1.Pod) {
	p.Namespace, p.Labels = "kube-system", map[string]string{"k8s-app": "metrics-server"}
	p.Spec.ServiceAccountName = "metrics-server"
	emptyDir(p)
	p.Spec.Volumes[0].Name = "tmp-dir"
}

func labelled(p *corev1.Pod) { p.Labels = map[string]string{"app": "web"} }

// deletedLongAgo turns a pod into one that's stuck in Terminating.
func deletedLongAgo(p *corev1.Pod) {
	then := metav1.NewTime(time.Now().Add(-time.Hour))
	p.DeletionTimestamp, p.Finalizers = &then, []string{"example.com/stuck"}
}

// cluster returns an API with the Node cp3 and pods on it, and a function that lists the evictions and deletions.
func cluster(pods ...*corev1.Pod) (*fake.Clientset, func() []string) {
	objects := []runtime.Object{
		&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "cp3"}},
		&appsv1.DaemonSet{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "owner"}},
	}
	for _, p := range pods {
		objects = append(objects, p)
	}
	client := fake.NewClientset(objects...)
	client.Resources = []*metav1.APIResourceList{{
		GroupVersion: "v1", APIResources: []metav1.APIResource{{Name: "pods/eviction", Kind: "Eviction", Group: "policy", Version: "v1"}},
	}}
	var mu sync.Mutex
	var did []string
	note := func(text string) {
		mu.Lock()
		defer mu.Unlock()
		did = append(did, text)
	}
	resource := schema.GroupVersionResource{Version: "v1", Resource: "pods"}
	client.PrependReactor("create", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
		if a.GetSubresource() != "eviction" {
			return false, nil, nil
		}
		name := a.(clienttesting.CreateAction).GetObject().(metav1.Object).GetName()
		note("evict " + name)
		return true, nil, client.Tracker().Delete(resource, a.GetNamespace(), name)
	})
	client.PrependReactor("delete", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
		note("delete " + a.(clienttesting.DeleteAction).GetName())
		return false, nil, nil
	})
	return client, func() []string {
		mu.Lock()
		defer mu.Unlock()
		slices.Sort(did)
		return did
	}
}

func TestDrain(t *testing.T) {
	defaults := Options{GracePeriod: -1, IgnoreDaemonSets: true}
	for name, c := range map[string]struct {
		pods    []*corev1.Pod
		options Options
		did     string
		err     string
	}{
		"evicts a ReplicaSet's pods and leaves a DaemonSet's": {
			[]*corev1.Pod{pod("web-1", "ReplicaSet"), pod("web-2", "ReplicaSet"), pod("agent", "DaemonSet")}, defaults, "evict web-1, evict web-2", "",
		},
		"deletes the syncer's pods, despite their budget": {
			[]*corev1.Pod{pod("web", "ReplicaSet"), pod("syncer", "ReplicaSet", func(p *corev1.Pod) {
				p.Namespace, p.Labels = "kubectl-ha", map[string]string{"app.kubernetes.io/name": "ha-syncer"}
			})}, defaults, "delete syncer, evict web", "",
		},
		"no pods": {nil, defaults, "", ""},
		"refuses to delete a pod without a controller": {
			[]*corev1.Pod{pod("web", "ReplicaSet"), pod("lone", "")}, defaults, "", "use --force to override",
		},
		"deletes a pod without a controller with --force": {[]*corev1.Pod{pod("lone", "")}, Options{GracePeriod: -1, Force: true}, "evict lone", ""},
		"refuses to delete the data in an emptyDir": {
			[]*corev1.Pod{pod("cache", "ReplicaSet", emptyDir)}, defaults, "", "use --delete-emptydir-data to override",
		},
		"deletes the data in an emptyDir with --delete-emptydir-data": {
			[]*corev1.Pod{pod("cache", "ReplicaSet", emptyDir)}, Options{GracePeriod: -1, DeleteEmptyDirData: true}, "evict cache", "",
		},
		"evicts k0s's metrics-server despite its emptyDir": {
			[]*corev1.Pod{pod("metrics", "ReplicaSet", metricsServer)}, defaults, "evict metrics", "",
		},
		"refuses a pod that only has metrics-server's labels": {
			[]*corev1.Pod{pod("metrics", "ReplicaSet", metricsServer, func(p *corev1.Pod) { p.Spec.ServiceAccountName = "default" })},
			defaults, "", "use --delete-emptydir-data to override",
		},
		"refuses a metrics-server in another namespace": {
			[]*corev1.Pod{pod("metrics", "ReplicaSet", metricsServer, func(p *corev1.Pod) { p.Namespace = "default" })},
			defaults, "", "use --delete-emptydir-data to override",
		},
		"refuses a metrics-server with another emptyDir": {
			[]*corev1.Pod{pod("metrics", "ReplicaSet", metricsServer, func(p *corev1.Pod) {
				p.Spec.Volumes = append(p.Spec.Volumes, corev1.Volume{Name: "data", VolumeSource: p.Spec.Volumes[0].VolumeSource})
			})},
			defaults, "", "use --delete-emptydir-data to override",
		},
		"evicts a finished pod despite its emptyDir": {
			[]*corev1.Pod{pod("job", "Job", emptyDir, func(p *corev1.Pod) { p.Status.Phase = corev1.PodSucceeded })}, defaults, "evict job", "",
		},
		"refuses a DaemonSet's pod without --ignore-daemonsets": {
			[]*corev1.Pod{pod("agent", "DaemonSet")}, Options{GracePeriod: -1}, "", "use --ignore-daemonsets to ignore",
		},
		"evicts only pods that match the selector": {
			[]*corev1.Pod{pod("web", "ReplicaSet", labelled), pod("lone", "")}, Options{GracePeriod: -1, PodSelector: "app=web"}, "evict web", "",
		},
		"doesn't wait for a pod that was deleted long ago": {
			[]*corev1.Pod{pod("stuck", "ReplicaSet", deletedLongAgo)}, Options{GracePeriod: -1, SkipWait: 60}, "", "",
		},
		"deletes instead of evicting with --disable-eviction": {
			[]*corev1.Pod{pod("web", "ReplicaSet")}, Options{GracePeriod: -1, DisableEviction: true}, "delete web", "",
		},
	} {
		t.Run(name, func(t *testing.T) {
			client, did := cluster(c.pods...)
			d := &Drainer{Client: client, Name: "cp3", Options: c.options}
			_, _, planErr := d.Pods(t.Context())
			err := d.Drain(t.Context(), 10*time.Second)
			if got := strings.Join(did(), ", "); got != c.did {
				t.Errorf("did %q, want %q", got, c.did)
			}
			for _, err := range []error{planErr, err} {
				if c.err == "" && err != nil || c.err != "" && (err == nil || !strings.Contains(err.Error(), c.err) ||
					!strings.HasPrefix(err.Error(), "draining cp3: ")) {
					t.Errorf("got %v, want %s", err, c.err)
				}
			}
		})
	}
}

func TestDrainTimesOutIfABudgetForbidsEviction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, _ := cluster(pod("web", "ReplicaSet"))
		client.PrependReactor("create", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
			return true, nil, apierrors.NewTooManyRequests("the budget forbids it", 1)
		})
		var mu sync.Mutex
		var observed []string
		d := &Drainer{Client: client, Name: "cp3", Options: Options{GracePeriod: -1}, Observe: func(text string) {
			mu.Lock()
			defer mu.Unlock()
			observed = append(observed, text)
		}}
		if err := d.Drain(t.Context(), time.Minute); err == nil || !strings.Contains(err.Error(), "draining cp3: ") {
			t.Errorf("got %v", err)
		}
		mu.Lock()
		defer mu.Unlock()
		if !strings.Contains(strings.Join(observed, "\n"), "the budget forbids it") {
			t.Errorf("observed %q", observed)
		}
	})
}

func TestCordon(t *testing.T) {
	client, _ := cluster()
	d := &Drainer{Client: client, Name: "cp3"}
	cordoned := func() bool {
		n, err := client.CoreV1().Nodes().Get(context.Background(), "cp3", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		return n.Spec.Unschedulable
	}
	for range 2 {
		if err := d.Cordon(t.Context()); err != nil || !cordoned() {
			t.Errorf("got %v", err)
		}
	}
	if err := d.Uncordon(t.Context()); err != nil || cordoned() {
		t.Errorf("got %v", err)
	}
	_, err := client.CoreV1().Nodes().Patch(t.Context(), "cp3", types.MergePatchType, []byte(`{"spec":{"unschedulable":true}}`), metav1.PatchOptions{})
	if err := errors.Join(err, d.Cordon(t.Context()), d.Uncordon(t.Context())); err != nil || !cordoned() {
		t.Errorf("a Node that the user has cordoned must stay cordoned: %v", err)
	}
	d.Name = "gone"
	if err := d.Cordon(t.Context()); err != nil {
		t.Errorf("deleted Node: got %v", err)
	}
}
