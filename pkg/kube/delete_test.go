package kube

import (
	"context"
	"errors"
	"reflect"
	"testing"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
)

func TestControlNodes(t *testing.T) {
	cluster, client := withObjects(
		object("autopilot.k0sproject.io/v1beta2", "ControlNode", "cp1", map[string]any{"k0sVersion": "v1.36.3+k0s.2"}),
		object("autopilot.k0sproject.io/v1beta2", "ControlNode", "cp2", nil),
	)
	got, err := cluster.ControlNodes(t.Context())
	want := []ControlNode{{Name: "cp1", Version: "v1.36.3+k0s.2"}, {Name: "cp2"}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v", got, err)
	}
	var answer error = apierrors.NewInternalError(errors.New("broken"))
	client.PrependReactor("list", "controlnodes", func(clienttesting.Action) (bool, runtime.Object, error) { return true, nil, answer })
	if _, err := cluster.ControlNodes(t.Context()); !errors.Is(err, answer) {
		t.Errorf("got %v", err)
	}
	answer = &apierrors.StatusError{ErrStatus: metav1.Status{Reason: metav1.StatusReasonNotFound, Code: 404}}
	if got, err := cluster.ControlNodes(t.Context()); err != nil || len(got) > 0 {
		t.Errorf("cluster without ControlNodes: got %v, %v", got, err)
	}
}

func TestDelete(t *testing.T) {
	cluster, client := withObjects(
		object("autopilot.k0sproject.io/v1beta2", "ControlNode", "cp1", nil), object("etcd.k0sproject.io/v1beta1", "EtcdMember", "cp1", nil),
	)
	objects := fake.NewClientset(
		&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "cp1"}},
		&coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: "kube-node-lease", Name: "k0s-ctrl-cp1"}},
	)
	cluster.Client = objects
	for kind, remove := range map[string]func(context.Context, string) error{
		"nodes": cluster.DeleteNode, "controlnodes": cluster.DeleteControlNode, "etcdmembers": cluster.DeleteEtcdMember,
		"leases": cluster.DeleteControllerLease,
	} {
		for range 2 {
			if err := remove(t.Context(), "cp1"); err != nil {
				t.Errorf("%s: %v", kind, err)
			}
		}
		denied := errors.New("denied")
		deny := func(clienttesting.Action) (bool, runtime.Object, error) { return true, nil, denied }
		objects.PrependReactor("delete", kind, deny)
		client.PrependReactor("delete", kind, deny)
		if err := remove(t.Context(), "cp1"); !errors.Is(err, denied) {
			t.Errorf("%s: got %v", kind, err)
		}
	}
	left := 0
	for _, list := range []func(context.Context) (int, error){
		func(ctx context.Context) (int, error) { l, err := cluster.Nodes(ctx); return len(l), err },
		func(ctx context.Context) (int, error) { l, err := cluster.ControlNodes(ctx); return len(l), err },
		func(ctx context.Context) (int, error) { l, err := cluster.EtcdMembers(ctx); return len(l), err },
	} {
		n, err := list(t.Context())
		if err != nil {
			t.Error(err)
		}
		left += n
	}
	if left != 0 {
		t.Errorf("%d objects remain", left)
	}
}

func TestDeleteLeaderLeases(t *testing.T) {
	lease := func(namespace, name string, owners ...metav1.OwnerReference) *coordinationv1.Lease {
		return &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name, OwnerReferences: owners}}
	}
	cluster := &Cluster{Client: fake.NewClientset(
		lease("kube-node-lease", "k0s-endpoint-reconciler"), lease("kube-node-lease", "k0s-node", metav1.OwnerReference{Kind: "Node"}),
		lease("kube-system", "kube-scheduler"), lease("kube-system", "kubectl-ha"), lease("k0s-autopilot", "k0s-autopilot-controller"),
	)}
	if err := cluster.DeleteLeaderLeases(t.Context()); err != nil {
		t.Fatal(err)
	}
	left, err := cluster.Client.CoordinationV1().Leases("").List(t.Context(), metav1.ListOptions{})
	if err != nil || len(left.Items) != 2 || left.Items[0].Name != "k0s-node" || left.Items[1].Name != "kubectl-ha" {
		t.Errorf("got %v, %v", left, err)
	}
}

func TestDeleteNodeDeletesOnlyItsSyncerPods(t *testing.T) {
	client := fake.NewClientset()
	if err := (&Cluster{Client: client}).DeleteNode(t.Context(), "cp1"); err != nil {
		t.Fatal(err)
	}
	actions := client.Actions()
	last, ok := actions[len(actions)-1].(clienttesting.DeleteCollectionAction)
	if !ok || last.GetNamespace() != SyncerNamespace || last.GetListRestrictions().Fields.String() != "spec.nodeName=cp1" {
		t.Errorf("got %v", actions)
	}
}
