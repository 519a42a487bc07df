package syncer

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/tools/record"
)

func TestStatusFollowsLeaderAndLoadBalancers(t *testing.T) {
	lb := LoadBalancer{User: "root", Address: "10.10.4.10:22"}
	api := fake.NewClientset(&corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Namespace: "kubectl-ha", Name: StatusConfigMap}, Data: map[string]string{"10.10.4.99_22": "{}"},
	}).CoreV1().ConfigMaps("kubectl-ha")
	replica := func() *reporter {
		return newReporter(api, record.NewFakeRecorder(100), Options{LoadBalancers: []LoadBalancer{lb}, Namespace: "kubectl-ha", Log: slog.New(slog.DiscardHandler)})
	}
	expect := func(want string) {
		t.Helper()
		written, err := api.Get(t.Context(), StatusConfigMap, metav1.GetOptions{})
		if err != nil || len(written.Data) != 1 || !strings.Contains(written.Data[lb.key()], `"result": "`+want+`"`) {
			t.Errorf("got %v, %v; want %s for one load balancer", written.Data, err, want)
		}
	}
	a, b := replica(), replica()
	a.publish(t.Context(), lb, nil, outcome{result: success})
	expect("success")
	a.reset()
	b.publish(t.Context(), lb, nil, outcome{result: failed})
	expect("error")
	b.reset()
	a.publish(t.Context(), lb, nil, outcome{result: success})
	expect("success")
}

func TestLogsAndEventsNameThePluginWithAllCommands(t *testing.T) {
	lb := LoadBalancer{User: "root", Address: "10.10.4.10:22"}
	api := fake.NewClientset(&corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Namespace: "kubectl-ha", Name: StatusConfigMap},
	}).CoreV1().ConfigMaps("kubectl-ha")
	var log strings.Builder
	events := record.NewFakeRecorder(1)
	r := newReporter(api, events, Options{LoadBalancers: []LoadBalancer{lb}, Namespace: "kubectl-ha", Log: slog.New(slog.NewTextHandler(&log, nil))})
	r.publish(t.Context(), lb, nil, outcome{result: failed, err: errors.New("run kubectl ha init")})
	close(events.Events)

	for _, text := range []string{log.String(), <-events.Events} {
		if !strings.Contains(text, "run kubectl ha init") {
			t.Errorf("got %q; want kubectl ha init", text)
		}
	}
	written, err := api.Get(t.Context(), StatusConfigMap, metav1.GetOptions{})
	if err != nil || !strings.Contains(written.Data[lb.key()], "run kubectl ha init") {
		t.Errorf("got the status %v, %v; want kubectl ha init, which the plugins translate", written.Data, err)
	}
}
