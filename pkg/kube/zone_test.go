package kube

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
)

// These addresses become SSH targets, which a ProxyCommand passes to a shell.
func TestAddressesWithAZoneAreIgnored(t *testing.T) {
	const address = "fd00::1%x;id"
	node := &corev1.Node{}
	node.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: address}}
	if got := NodeOf(node).Addresses; len(got) > 0 {
		t.Errorf("the Node has %v", got)
	}
	member := kubetest.Object("etcd.k0sproject.io/v1beta1", "EtcdMember", "cp1", map[string]any{"peerAddress": address})
	if got := EtcdMemberOf(member).PeerAddress; got.IsValid() {
		t.Errorf("the EtcdMember has %v", got)
	}
}
