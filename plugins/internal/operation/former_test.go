package operation

import (
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// TestFormerBalancers checks that a load balancer that the cluster file now lists at another address isn't a former one.
// Nor is another host that the ConfigMap lists.
func TestFormerBalancers(t *testing.T) {
	const moved, removed, other = "10.10.4.10", "10.10.4.30", "10.10.4.40"
	w := machinetest.New(t, strings.ReplaceAll(machinetest.ClusterFile, moved, "10.10.4.20"))
	w.ControlPlane("10.10.0.2")
	for address, hostname := range map[string]string{moved: "lb1", removed: "lb3"} {
		w.Hosts[address] = machinetest.NewConn(t, config.Connection{SSH: &config.SSH{Address: address}}, hostname, address)
	}
	w.Hosts[removed].Files[config.DefaultConfigPath] = block(haproxy.Spec{Check: haproxy.CheckTLS}, "10.10.0.2")
	w.Hosts[other] = machinetest.NewConn(t, config.Connection{SSH: &config.SSH{Address: other}}, "other", other)
	client, dynamic := kubetest.New(&corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceSystem, Name: kube.NoteName},
		Data: map[string]string{kube.NoteKey: machinetest.ClusterFile + "    - ssh: {address: " + removed + ", user: root}\n" +
			"    - ssh: {address: " + other + "}\n  address: " + moved + "\n"},
	})
	op := inspected(t, w, etcdtest.New(), &kube.Cluster{Client: client, Dynamic: dynamic})
	op.Options.Cluster.Cluster.Hosts[0].Conn.SSH.KeyPath = "/srv/key"
	former, err := op.FormerBalancers(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if len(former.Hosts) != 1 || former.Hosts[0].Facts.Hostname != "lb3" {
		t.Fatalf("got %d former load balancers, want only lb3", len(former.Hosts))
	}
	if keys := former.Hosts[0].Entry.Conn.SSH.OtherKeys; !slices.Contains(keys, "/srv/key") {
		t.Errorf("it tries the keys %q, but not the one in the cluster file", keys)
	}
}
