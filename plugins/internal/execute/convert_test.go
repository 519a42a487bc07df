package execute

import (
	"errors"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane/controlplanetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
)

// withoutAddress returns a running control plane of three members that don't have the load balancer's address.
func withoutAddress(t *testing.T) (*machinetest.World, *etcdtest.Cluster) {
	t.Helper()
	w := machinetest.New(t, machinetest.ClusterFile)
	addresses := []string{"10.10.0.2", "10.10.1.2", "10.10.2.2"}
	w.ControlPlane(addresses...)
	for _, address := range addresses {
		w.Hosts[address].Files[k0s.ConfigPath] = "spec: {api: {address: " + address + "}}"
	}
	return w, etcdtest.New(etcdtest.Member(1, "cp1", addresses[0]), etcdtest.Member(2, "cp2", addresses[1]), etcdtest.Member(3, "cp3", addresses[2]))
}

// conversion returns the step that gives all controllers the load balancer's address.
func conversion(t *testing.T, hosts *observe.Observer, members []etcd.Member) step.Step {
	t.Helper()
	hosts.Balancers.Hosts = nil // HAProxy isn't part of these tests
	cp := observetest.Stage(t, hosts, members)
	return addExternalAddress(cp, hosts.LoadBalancer(cp), cp.Controllers(), cp.Hosts())
}

func TestConvertNeedsHealthyMembers(t *testing.T) {
	const restart = "restart k0scontroller"
	w, e := withoutAddress(t)
	w.Hosts["10.10.0.2"].Fail[restart] = machinetest.ErrBroken
	e.Unreachable[3] = true
	hosts := observetest.New(t, w, e, controlplanetest.API())
	s := conversion(t, hosts, e.List())
	if err := s.Run(t.Context()); cli.ExitCode(err) != cli.ExitRefused {
		t.Errorf("got %v", err)
	}
	for address, h := range w.Hosts {
		if strings.Contains(h.Did(), restart) {
			t.Errorf("%s was restarted", address)
		}
	}
	if err := conversion(t, hosts, e.List()[:1]).Run(t.Context()); !errors.Is(err, machinetest.ErrBroken) {
		t.Errorf("without other voters: %v", err)
	}
}

func TestSkipRepair(t *testing.T) {
	endpoints := &corev1.Endpoints{ObjectMeta: metav1.ObjectMeta{
		Namespace: "default", Name: "kubernetes", Labels: map[string]string{discoveryv1.LabelSkipMirror: "true"},
	}}
	for name, c := range map[string]struct {
		change  func(w *machinetest.World)
		objects []runtime.Object
		want    string
	}{
		"nothing to repair": {func(*machinetest.World) {}, nil, "already done"},
		"needs repair":      {func(*machinetest.World) {}, []runtime.Object{endpoints}, ""},
		"k0s's control plane load balancing": {
			func(w *machinetest.World) {
				w.Hosts["10.10.0.2"].Files[k0s.ConfigPath] = "spec: {network: {controlPlaneLoadBalancing: {enabled: true}}}"
			}, []runtime.Object{endpoints}, "the API servers manage its endpoints",
		},
		"endpoint-reconciler disabled": {
			func(w *machinetest.World) {
				w.Hosts["10.10.0.2"].Answer = func(command string) (string, error) {
					if strings.HasSuffix(command, "json") {
						return `{"Role":"controller","Args":["k0s","controller","--disable-components=endpoint-reconciler"]}`, nil
					}
					return "", nil
				}
			}, []runtime.Object{endpoints}, "the API servers manage its endpoints",
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			w.ControlPlane("10.10.0.2")
			c.change(w)
			client, _ := kubetest.New(c.objects...)
			cp := observetest.New(t, w, etcdtest.New(), &kube.Cluster{Client: client}).Scope()
			if got, err := repairService(cp).Skip(t.Context()); err != nil || got != c.want {
				t.Errorf("got %q, %v; want %q", got, err, c.want)
			}
		})
	}
}

func TestIsLoadBalancer(t *testing.T) {
	cp := observetest.New(t, machinetest.New(t, machinetest.ClusterFile), nil, nil).Scope()
	for address, c := range map[string]struct{ byAddress, byName bool }{
		"10.10.4.10": {true, true},
		"10.10.4.11": {false, true}, // the hostname may resolve to it
		"10.10.0.2":  {false, false},
	} {
		cp.File.LoadBalancer.Address = "10.10.4.10"
		if got := isLoadBalancer(cp, netip.MustParseAddr(address)); got != c.byAddress {
			t.Errorf("%s, by address: %v", address, got)
		}
		cp.File.LoadBalancer.Address = "lb.example.com"
		if got := isLoadBalancer(cp, netip.MustParseAddr(address)); got != c.byName {
			t.Errorf("%s, by name: %v", address, got)
		}
	}
}
