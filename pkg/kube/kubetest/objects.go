// Package kubetest has fake clients for k0s's API.
package kubetest

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	dynamicfake "k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/kubernetes/fake"
)

// New returns fake clients for an API with these objects. It knows k0s's own kinds. Their objects have to be
// unstructured.
func New(objects ...runtime.Object) (*fake.Clientset, *dynamicfake.FakeDynamicClient) {
	var typed, custom []runtime.Object
	for _, o := range objects {
		if _, ok := o.(*unstructured.Unstructured); ok {
			custom = append(custom, o)
		} else {
			typed = append(typed, o)
		}
	}
	kinds := map[schema.GroupVersionResource]string{
		{Group: "autopilot.k0sproject.io", Version: "v1beta2", Resource: "plans"}:        "PlanList",
		{Group: "autopilot.k0sproject.io", Version: "v1beta2", Resource: "controlnodes"}: "ControlNodeList",
		{Group: "etcd.k0sproject.io", Version: "v1beta1", Resource: "etcdmembers"}:       "EtcdMemberList",
		{Group: "helm.k0sproject.io", Version: "v1beta1", Resource: "charts"}:            "ChartList",
	}
	dynamic := dynamicfake.NewSimpleDynamicClientWithCustomListKinds(runtime.NewScheme(), kinds, custom...)
	return fake.NewClientset(typed...), dynamic
}

// Controller returns a controller's Node, ControlNode and EtcdMember. The member ID is in hexadecimal.
func Controller(name, address, memberID string) []runtime.Object {
	return []runtime.Object{
		&corev1.Node{
			ObjectMeta: metav1.ObjectMeta{
				Name: name, Labels: map[string]string{"node.k0sproject.io/role": "control-plane"},
			},
			Status: corev1.NodeStatus{
				Addresses:  []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: address}},
				Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}},
			},
		},
		Object("autopilot.k0sproject.io/v1beta2", "ControlNode", name, nil),
		Object("etcd.k0sproject.io/v1beta1", "EtcdMember", name,
			map[string]any{"peerAddress": address, "memberID": memberID}),
	}
}

// Object returns an object of one of k0s's own kinds.
func Object(apiVersion, kind, name string, status map[string]any) *unstructured.Unstructured {
	return &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": apiVersion, "kind": kind, "metadata": map[string]any{"name": name}, "status": status,
	}}
}
