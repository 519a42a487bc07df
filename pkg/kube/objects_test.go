package kube

import (
	"errors"
	"net/netip"
	"reflect"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	dynamicfake "k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
)

// object returns an object with a status.
func object(apiVersion, kind, name string, status map[string]any) *unstructured.Unstructured {
	u := &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": apiVersion, "kind": kind, "metadata": map[string]any{"name": name},
	}}
	if status != nil {
		u.Object["status"] = status
	}
	return u
}

func withObjects(objects ...runtime.Object) (*Cluster, *dynamicfake.FakeDynamicClient) {
	client := dynamicfake.NewSimpleDynamicClientWithCustomListKinds(runtime.NewScheme(), map[schema.GroupVersionResource]string{
		EtcdMembersResource():  "EtcdMemberList",
		plansResource():        "PlanList",
		ControlNodesResource(): "ControlNodeList",
		nodesResource():        "NodeList",
	}, objects...)
	return &Cluster{Dynamic: client}, client
}

func TestCancelUpgrade(t *testing.T) {
	for state, canceled := range map[string]bool{"SchedulableWait": true, "Completed": false} {
		t.Run(state, func(t *testing.T) {
			node := object("v1", "Node", "worker", nil)
			node.SetAnnotations(map[string]string{upgradeSignal: "{}", "other": "stays"})
			plan := object("autopilot.k0sproject.io/v1beta2", "Plan", autopilotPlan, map[string]any{"state": state})
			cluster, client := withObjects(node, plan)
			if err := cluster.CancelUpgrade(t.Context()); err != nil {
				t.Fatal(err)
			}
			_, err := client.Resource(plansResource()).Get(t.Context(), autopilotPlan, metav1.GetOptions{})
			if apierrors.IsNotFound(err) != canceled {
				t.Errorf("reading the Plan: %v", err)
			}
			node, err = client.Resource(nodesResource()).Get(t.Context(), "worker", metav1.GetOptions{})
			if err != nil {
				t.Fatal(err)
			}
			if left := node.GetAnnotations(); (left[upgradeSignal] == "") != canceled || left["other"] == "" {
				t.Errorf("the Node has the annotations %v", left)
			}
		})
	}
}

func TestCheckUpgrade(t *testing.T) {
	plan := func(name string, status map[string]any) *unstructured.Unstructured {
		return object("autopilot.k0sproject.io/v1beta2", "Plan", name, status)
	}
	state := func(s any) map[string]any { return map[string]any{"state": s} }
	for name, c := range map[string]struct {
		objects []runtime.Object
		want    string
	}{
		"no Plan":                 {nil, ""},
		"new Plan":                {[]runtime.Object{plan("autopilot", nil)}, "not started yet"},
		"selecting the next host": {[]runtime.Object{plan("autopilot", state("Schedulable"))}, "Schedulable"},
		"upgrading hosts":         {[]runtime.Object{plan("autopilot", state("SchedulableWait"))}, "SchedulableWait"},
		"state of a later k0s":    {[]runtime.Object{plan("autopilot", state("Cordoning"))}, "Cordoning"},
		"completed":               {[]runtime.Object{plan("autopilot", state("Completed"))}, ""},
		"ended: invalid Plan":     {[]runtime.Object{plan("autopilot", state("Warning"))}, ""},
		"ended: hosts missing":    {[]runtime.Object{plan("autopilot", state("IncompleteTargets"))}, ""},
		"ended: not allowed":      {[]runtime.Object{plan("autopilot", state("Restricted"))}, ""},
		"ended: failed":           {[]runtime.Object{plan("autopilot", state("ApplyFailed"))}, ""},
		"Plan that k0s ignores":   {[]runtime.Object{plan("mine", state("Schedulable"))}, ""},
		"state of the wrong type": {[]runtime.Object{plan("autopilot", state(int64(7)))}, "not started yet"},
	} {
		t.Run(name, func(t *testing.T) {
			cluster, _ := withObjects(c.objects...)
			err := cluster.CheckUpgrade(t.Context())
			var upgrading *UpgradeError
			if c.want == "" && err != nil || c.want != "" && (!errors.As(err, &upgrading) || upgrading.State != c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}

	t.Run("errors", func(t *testing.T) {
		cluster, client := withObjects()
		var answer error = apierrors.NewInternalError(errors.New("broken"))
		client.PrependReactor("*", "plans", func(clienttesting.Action) (bool, runtime.Object, error) { return true, nil, answer })
		if err := cluster.CheckUpgrade(t.Context()); !errors.Is(err, answer) {
			t.Errorf("got %v", err)
		}
		// An API server without that kind returns this error.
		answer = &apierrors.StatusError{ErrStatus: metav1.Status{Reason: metav1.StatusReasonNotFound, Code: 404}}
		if err := cluster.CheckUpgrade(t.Context()); err != nil {
			t.Errorf("got %v", err)
		}
	})
}

func TestEtcdMembers(t *testing.T) {
	joined := func(status string) []any {
		return []any{"nonsense", map[string]any{"type": "Joined", "status": status}}
	}
	member := func(name string, status map[string]any) *unstructured.Unstructured {
		return object("etcd.k0sproject.io/v1beta1", "EtcdMember", name, status)
	}
	for name, c := range map[string]struct {
		status map[string]any
		want   EtcdMember
	}{
		"joined": {
			map[string]any{"peerAddress": "10.10.0.2", "memberID": "8e9e05c5", "conditions": joined("True")},
			EtcdMember{Name: "cp1", PeerAddress: netip.MustParseAddr("10.10.0.2"), MemberID: "8e9e05c5", Joined: true},
		},
		"left": {
			map[string]any{"peerAddress": "fd00::2", "memberID": "8e9e05c5", "conditions": joined("False")},
			EtcdMember{Name: "cp1", PeerAddress: netip.MustParseAddr("fd00::2"), MemberID: "8e9e05c5", Leaving: true, Left: true},
		},
		"no status":      {nil, EtcdMember{Name: "cp1"}},
		"invalid status": {map[string]any{"peerAddress": "cp1.example", "memberID": int64(1), "conditions": "none"}, EtcdMember{Name: "cp1"}},
	} {
		t.Run(name, func(t *testing.T) {
			if got := EtcdMemberOf(member("cp1", c.status)); got != c.want {
				t.Errorf("got %+v, want %+v", got, c.want)
			}
		})
	}

	renamed := member("cp1", nil)
	renamed.SetLabels(map[string]string{leaseLabel: "k0s-ctrl-prod-1"})
	if got := EtcdMemberOf(renamed).Node(); got != "prod-1" {
		t.Errorf("renamed Node: got %s", got)
	}
	leaving := member("cp1", map[string]any{"conditions": joined("True")})
	leaving.Object["spec"] = map[string]any{"leave": true}
	if got := EtcdMemberOf(leaving); !got.Leaving || !got.Joined {
		t.Errorf("with spec.leave: got %+v", got)
	}
	cluster, client := withObjects(member("cp1", nil), member("cp2", nil))
	members, err := cluster.EtcdMembers(t.Context())
	if err != nil || len(members) != 2 {
		t.Errorf("got %v, %v", members, err)
	}
	var answer error = &apierrors.StatusError{ErrStatus: metav1.Status{Reason: metav1.StatusReasonNotFound, Code: 404}}
	client.PrependReactor("*", "etcdmembers", func(clienttesting.Action) (bool, runtime.Object, error) { return true, nil, answer })
	if members, err := cluster.EtcdMembers(t.Context()); err != nil || members != nil {
		t.Errorf("cluster without EtcdMembers: got %v, %v", members, err)
	}
	answer = errors.New("broken")
	if _, err := cluster.EtcdMembers(t.Context()); err == nil || err.Error() != "listing EtcdMember objects: broken" {
		t.Errorf("got %v", err)
	}
}

func TestNodes(t *testing.T) {
	node := func(name string, labels map[string]string, ready corev1.ConditionStatus, addresses ...corev1.NodeAddress) *corev1.Node {
		n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: labels}}
		n.Status.NodeInfo.KubeletVersion = "v1.36.3+k0s"
		n.Status.Addresses = addresses
		n.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeDiskPressure, Status: corev1.ConditionTrue}}
		if ready != "" {
			n.Status.Conditions = append(n.Status.Conditions, corev1.NodeCondition{Type: corev1.NodeReady, Status: ready, Message: "kubelet stopped"})
		}
		return n
	}
	internal := func(a string) corev1.NodeAddress { return corev1.NodeAddress{Type: corev1.NodeInternalIP, Address: a} }
	client := fake.NewClientset(
		node("worker", map[string]string{"node-role.kubernetes.io/control-plane": "true"}, corev1.ConditionUnknown),
		node("new", nil, "", internal("no address")),
		node("cp", map[string]string{ControlPlaneLabel: "control-plane"}, corev1.ConditionTrue, internal("::ffff:10.10.0.2"),
			internal("fd00::2"), corev1.NodeAddress{Type: corev1.NodeExternalIP, Address: "192.0.2.1"},
			corev1.NodeAddress{Type: corev1.NodeHostName, Address: "cp"}),
	)
	cluster := &Cluster{Client: client}
	got, err := cluster.Nodes(t.Context())
	want := []Node{
		{
			Name: "cp", Addresses: []netip.Addr{netip.MustParseAddr("10.10.0.2"), netip.MustParseAddr("fd00::2")},
			Ready: true, ControlPlane: true, Version: "v1.36.3+k0s", Labels: map[string]string{ControlPlaneLabel: ControlPlaneRole},
		},
		{Name: "new", Version: "v1.36.3+k0s"},
		{Name: "worker", Version: "v1.36.3+k0s", Problem: "kubelet stopped", Labels: map[string]string{"node-role.kubernetes.io/control-plane": "true"}},
	}
	for i := range want {
		want[i].Pressure = []string{"DiskPressure"}
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v, %v\nwant %+v", got, err, want)
	}

	client.PrependReactor("list", "nodes", func(clienttesting.Action) (bool, runtime.Object, error) {
		return true, nil, errors.New("broken")
	})
	if _, err := cluster.Nodes(t.Context()); err == nil || err.Error() != "listing nodes: broken" {
		t.Errorf("got %v", err)
	}
}
