package syncer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	dynamicfake "k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// api is an in-memory API.
type api struct {
	*fake.Clientset
	objects *dynamicfake.FakeDynamicClient
}

func newAPI(members ...runtime.Object) *api {
	kinds := map[schema.GroupVersionResource]string{
		kube.EtcdMembersResource(): "EtcdMemberList", kube.ControlNodesResource(): "ControlNodeList",
	}
	return &api{
		Clientset: fake.NewClientset(&corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: "kubectl-ha", Name: StatusConfigMap}}),
		objects:   dynamicfake.NewSimpleDynamicClientWithCustomListKinds(runtime.NewScheme(), kinds, members...),
	}
}

func (a *api) members() dynamic.ResourceInterface {
	return a.objects.Resource(kube.EtcdMembersResource())
}

func (a *api) clients() *clients {
	return &clients{
		core: a.CoreV1(), leases: a.CoordinationV1(), watched: a.CoordinationV1(), objects: a.objects,
		version: func(context.Context) (string, error) { return "v1.36.3+k0s", nil },
	}
}

// start runs a syncer for one load balancer until the test ends or stop is called.
func (a *api) start(t *testing.T, identity string, f *fakeHAProxy) (url string, stop func()) {
	t.Helper()
	o := Options{
		LoadBalancers: []LoadBalancer{{"root", "lb1:22"}}, Namespace: "kubectl-ha", Identity: identity,
		Listen: freeAddress(t), Resync: 100 * time.Millisecond, Debounce: time.Millisecond,
		APIPort: 6443, Log: slog.New(slog.NewTextHandler(t.Output(), nil)),
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- run(ctx, o, a.clients(), newAPIServers(6443, "", nil), f.open) }()
	stopped := false
	stop = func() {
		if stopped {
			return
		}
		stopped = true
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
	t.Cleanup(stop)
	return "http://" + o.Listen, stop
}

func freeAddress(t *testing.T) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	return listener.Addr().String()
}

// await waits until the condition returns nil. After 30 seconds, it fails the test.
func await(t *testing.T, what string, condition func() error) {
	t.Helper()
	deadline := time.Now().Add(30 * time.Second)
	for {
		err := condition()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s: %v", what, err)
		}
		time.Sleep(5 * time.Millisecond)
	}
}

func awaitServers(t *testing.T, f *fakeHAProxy, want string) {
	t.Helper()
	await(t, "HAProxy has "+want, func() error {
		if got := up(f); got != want {
			return fmt.Errorf("HAProxy has %s", got)
		}
		return nil
	})
}

func get(url string) (int, string) {
	response, err := http.Get(url)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return response.StatusCode, string(body)
}

func TestSyncerFollowsEtcdMembers(t *testing.T) {
	a := newAPI(memberObject("cp1", "10.0.0.1", nil), memberObject("cp2", "10.0.0.2", nil))
	// A worker has registered a Node with a controller's name, another controller's address, and the drain annotation.
	// The syncer must ignore it.
	impostor := &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{
			Name: "cp1", Labels: map[string]string{kube.ControlPlaneLabel: kube.ControlPlaneRole}, Annotations: map[string]string{DrainAnnotation: "true"},
		},
		Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: "10.0.0.2"}}},
	}
	if _, err := a.CoreV1().Nodes().Create(t.Context(), impostor, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	// Both controllers already are in HAProxy, so the syncer doesn't have to check whether they're ready.
	f := &fakeHAProxy{states: map[int]string{1: "up", 2: "up", 7: "up"}, pid: 1}
	url, stop := a.start(t, "one", f)
	awaitServers(t, f, "cp1 up, cp2 up")
	if code, body := get(url + "/readyz"); code != http.StatusOK {
		t.Errorf("%d %s", code, body)
	}

	// Drain a controller with the annotation.
	drained := memberObject("cp2", "10.0.0.2", map[string]string{DrainAnnotation: "true"})
	if _, err := a.members().Update(t.Context(), drained, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	awaitServers(t, f, "cp1 up, cp2 maint")
	status := func() (s Status, err error) {
		configMap, err := a.CoreV1().ConfigMaps("kubectl-ha").Get(t.Context(), StatusConfigMap, metav1.GetOptions{})
		if err == nil {
			err = json.Unmarshal([]byte(configMap.Data["lb1_22"]), &s)
		}
		return s, err
	}
	wantServers := []ServerStatus{{Name: "cp1", Address: "10.0.0.1", State: "up"}, {Name: "cp2", Address: "10.0.0.2", State: "maint"}}
	await(t, "the status is up to date", func() error {
		s, err := status()
		if err != nil || s.Result != "success" || !slices.Equal(s.Servers, wantServers) {
			return fmt.Errorf("%+v, %w", s, err)
		}
		return nil
	})
	await(t, "there is an Event on the Node", func() error {
		events, err := a.CoreV1().Events("").List(t.Context(), metav1.ListOptions{})
		for _, e := range events.Items {
			if e.InvolvedObject.Name == "cp2" && e.Reason == "LoadBalancerDrained" {
				return nil
			}
		}
		return fmt.Errorf("%d other Events, %w", len(events.Items), err)
	})

	// Add a controller that already has a server line in HAProxy.
	f.change(func() { f.states[3] = "up" })
	if _, err := a.members().Create(t.Context(), memberObject("cp3", "10.0.0.3", nil), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	// A sync may have removed its server line before the EtcdMember existed. The controller then waits until its API
	// server is ready, which never happens in this test.
	await(t, "the metrics include the new controller", func() error {
		if _, body := get(url + "/metrics"); !strings.Contains(body, `ha_syncer_controllers{state="serving"} 2`) {
			return errors.New("they don't")
		}
		return nil
	})
	_, body := get(url + "/metrics")
	for _, want := range []string{
		`ha_syncer_syncs_total{load_balancer="lb1:22",result="success"}`, `ha_syncer_sync_duration_seconds_count{load_balancer="lb1:22"}`,
		`ha_syncer_last_success_timestamp_seconds{load_balancer="lb1:22"}`, "ha_syncer_leader 1", `ha_syncer_controllers{state="leaving"} 1`,
		`ha_syncer_backend_servers{backend="kubeAPI_backend",load_balancer="lb1:22",state="up"}`,
	} {
		if !strings.Contains(body, want) {
			t.Errorf("there's no metric %s", want)
		}
	}

	// If all EtcdMembers vanish, no server is removed.
	before := up(f)
	for _, name := range []string{"cp1", "cp2", "cp3"} {
		if err := a.members().Delete(t.Context(), name, metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	await(t, "the change is refused", func() error {
		s, err := status()
		if err != nil || s.Result != "refused" || !strings.Contains(s.Message, "returned no controllers") {
			return fmt.Errorf("%+v, %w", s, err)
		}
		return nil
	})
	if got := up(f); !strings.Contains(got, "cp1 up") {
		t.Errorf("HAProxy had %s and now has %s", before, got)
	}
	stop()
	lease, err := a.CoordinationV1().Leases("kubectl-ha").Get(t.Context(), kube.SyncerLease, metav1.GetOptions{})
	if err != nil || lease.Spec.HolderIdentity != nil && *lease.Spec.HolderIdentity != "" {
		t.Errorf("the Lease wasn't released: %+v, %v", lease, err)
	}
	if left := f.count(&f.opened) - f.count(&f.closed); left != 0 {
		t.Errorf("%d connections are still open", left)
	}
}

func TestMissingEtcdMemberKindChangesNothing(t *testing.T) {
	a := newAPI()
	absent := &apierrors.StatusError{ErrStatus: metav1.Status{Reason: metav1.StatusReasonNotFound, Code: http.StatusNotFound}}
	a.objects.PrependReactor("*", "*", func(clienttesting.Action) (bool, runtime.Object, error) { return true, nil, absent })
	a.objects.PrependWatchReactor("*", clienttesting.DefaultWatchReactor(nil, absent))
	f := &fakeHAProxy{states: map[int]string{1: "up", 2: "down"}}
	url, _ := a.start(t, "one", f)
	await(t, "the change is refused", func() error {
		if _, body := get(url + "/metrics"); !strings.Contains(body, `result="refused"`) {
			return errors.New("it isn't")
		}
		return nil
	})
	if got := up(f); got != "cp1 up, cp2 down" {
		t.Errorf("HAProxy was changed: %s", got)
	}
}

func TestNextReplicaTakesOverImmediately(t *testing.T) {
	a := newAPI(memberObject("cp1", "10.0.0.1", nil))
	first, second := &fakeHAProxy{states: map[int]string{1: "up", 2: "down"}}, &fakeHAProxy{states: map[int]string{1: "up", 2: "down"}}
	_, stop := a.start(t, "one", first)
	awaitServers(t, first, "cp1 up")
	url, _ := a.start(t, "two", second)
	await(t, "the second replica is ready", func() error {
		if code, body := get(url + "/readyz"); code != http.StatusOK {
			return errors.New(body)
		}
		return nil
	})
	if got := up(second); got != "cp1 up, cp2 down" {
		t.Errorf("the second replica changed HAProxy without being the leader: %s", got)
	}
	start := time.Now()
	stop()
	awaitServers(t, second, "cp1 up")
	if took := time.Since(start); took > 10*time.Second {
		t.Errorf("the second replica took over after %v: the first one didn't release the Lease", took)
	}
}

func TestSyncerWaitsForCommand(t *testing.T) {
	holder, now := "anna@laptop", metav1.NowMicro()
	lease := &coordinationv1.Lease{
		ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceSystem, Name: kube.OperationLease},
		Spec:       coordinationv1.LeaseSpec{HolderIdentity: &holder, RenewTime: &now},
	}
	a := newAPI(memberObject("cp1", "10.0.0.1", nil))
	if _, err := a.CoordinationV1().Leases(metav1.NamespaceSystem).Create(t.Context(), lease, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	f := &fakeHAProxy{states: map[int]string{1: "up", 2: "up"}}
	url, _ := a.start(t, "one", f)
	await(t, "the sync is postponed", func() error {
		if _, body := get(url + "/metrics"); !strings.Contains(body, `result="postponed"`) {
			return errors.New("it isn't")
		}
		return nil
	})
	if got := up(f); got != "cp1 up, cp2 up" {
		t.Errorf("HAProxy was changed during the command: %s", got)
	}
	if err := a.CoordinationV1().Leases(metav1.NamespaceSystem).Delete(t.Context(), kube.OperationLease, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	awaitServers(t, f, "cp1 up")
}
