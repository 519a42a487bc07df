package preflight

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/keepalived"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
)

func TestCheckUnlistedBalancers(t *testing.T) {
	const ours, theirs, unlisted = "10.10.4.10", "10.10.4.100", "10.10.4.30"
	for name, c := range map[string]struct {
		saved    string // address of the control plane in the ConfigMap
		hostname string // of the unlisted host; empty if it's unreachable
		assigns  string // its virtual address
		refused  bool
		warns    bool
	}{
		"it can take our address":               {saved: ours, hostname: "lb3", assigns: ours, refused: true},
		"the user has emptied its file":         {saved: ours, hostname: "lb3"},
		"it assigns another address":            {saved: ours, hostname: "lb3", assigns: theirs},
		"the cluster file has another name":     {saved: ours, hostname: "lb1", assigns: ours},
		"it's unreachable":                      {saved: ours, warns: true},
		"the original of a copy":                {saved: theirs, hostname: "lb3", assigns: theirs},
		"the original of a copy is unreachable": {saved: theirs},
	} {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane("10.10.0.2")
		h := machinetest.NewConn(t, config.Connection{SSH: &config.SSH{Address: unlisted}}, c.hostname, unlisted)
		h.Files[keepalived.IncludedPath] = ""
		if c.assigns != "" {
			h.Files[keepalived.IncludedPath] = "virtual_ipaddress_excluded {\n" + c.assigns + "/16 dev eth0\n}\n"
		}
		if c.hostname != "" {
			w.Hosts[unlisted] = h
		}
		saved := machinetest.ClusterFile + "    - ssh: {address: " + unlisted + ", user: root}\n  address: " + c.saved + "\n"
		client, dynamic := kubetest.New(&corev1.ConfigMap{
			ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceSystem, Name: kube.ConfigMapName},
			Data:       map[string]string{kube.FileKey: saved},
		})
		hosts := observetest.New(t, w, etcdtest.New(), &kube.Cluster{Client: client, Dynamic: dynamic})
		problems := UnlistedBalancers(t.Context(), hosts.Scope(), hosts.Balancers, hosts.Connect)
		if said := w.Said(); len(problems) > 0 != c.refused || strings.Contains(said, unlisted) != c.warns {
			t.Errorf("%s: got %v, and the output %q", name, problems, said)
		}
		if did := h.Did(); did != "" {
			t.Errorf("%s: it has changed the host:\n%s", name, did)
		}
	}
}
