package options

import (
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// withCA returns the API of a cluster with this CA.
func withCA(ca string) *kube.Cluster {
	return &kube.Cluster{Client: fake.NewClientset(&corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Namespace: "kube-system", Name: "kube-root-ca.crt"}, Data: map[string]string{"ca.crt": ca},
	})}
}

// runningState returns a control plane of one controller behind a load balancer.
func runningState() *health.Snapshot {
	c := health.Controller{Listed: true, Address: netip.MustParseAddr("10.10.0.2"), ExternalAddress: "10.10.4.10"}
	c.CA, _ = kube.Fingerprint([]byte(machinetest.CA))
	return &health.Snapshot{Controllers: []health.Controller{c}}
}

func TestKubeconfigMustMatchTheHosts(t *testing.T) {
	for name, c := range map[string]struct {
		api  *kube.Cluster
		code int
	}{
		"no kubeconfig":     {nil, cli.ExitDone},
		"same cluster":      {withCA(machinetest.CA), cli.ExitDone},
		"different cluster": {withCA(machinetest.OtherCA), cli.ExitRefused},
		"no CA":             {&kube.Cluster{Client: fake.NewClientset()}, cli.ExitError},
	} {
		if err := (&Options{userAPI: c.api}).CheckKubeconfig(t.Context(), runningState()); cli.ExitCode(err) != c.code {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
