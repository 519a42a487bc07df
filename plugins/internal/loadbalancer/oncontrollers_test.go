package loadbalancer

import (
	"net/netip"
	"reflect"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// located returns a control plane with this externalAddress, but without a LoadBalancer document.
func located(t *testing.T, address string, change func(w *machinetest.World)) (*machinetest.World, *controlplane.Scope) {
	t.Helper()
	text, _, _ := strings.Cut(clusterFile, "---\n")
	if address != "" {
		text += "  k0s: {config: {spec: {api: {externalAddress: " + address + "}}}}\n"
	}
	w := machinetest.New(t, text)
	change(w)
	return w, scopeOf(t, w, nil, plan.Scope{})
}

// answers makes a host answer the commands that start with a text.
func answers(h *machinetest.Conn, command, answer string) {
	before := h.Answer
	h.Answer = func(c string) (string, error) {
		if strings.HasPrefix(c, command) {
			return answer, nil
		}
		if before != nil {
			return before(c)
		}
		return "", nil
	}
}

func TestFindRoute(t *testing.T) {
	const first, virtual = "10.10.0.2", "10.10.0.100"
	inNetwork := func(w *machinetest.World) {
		w.Hosts[first].State.Interfaces = map[string][]netip.Prefix{"eth0": {netip.MustParsePrefix("10.10.0.2/16")}}
	}
	for name, c := range map[string]struct {
		address string
		change  func(w *machinetest.World)
		kind    string
		want    string // the address that clients use
	}{
		"no load balancer": {"", func(*machinetest.World) {}, "none", first},
		"only the running cluster has a load balancer": {"", func(w *machinetest.World) { w.ControlPlane(first) }, "external", "10.10.4.10"},
		"load balancer in another network":             {"192.0.2.1", inNetwork, "external", "192.0.2.1"},
		"load balancer in the same network": {virtual, func(w *machinetest.World) {
			inNetwork(w)
			answers(w.Hosts[first], "ip neigh show", virtual+" dev eth0 lladdr 02:42:0a:0a:00:64 REACHABLE")
		}, "external", virtual},
		"virtual address on a controller": {virtual, func(w *machinetest.World) {
			w.Hosts["10.10.1.2"].State.Addresses = append(w.Hosts["10.10.1.2"].State.Addresses, netip.MustParseAddr(virtual))
		}, "onControllers", virtual},
		"virtual address that no machine has yet": {virtual, inNetwork, "onControllers", virtual},
		"name of a controller": {"api.example", func(w *machinetest.World) {
			answers(w.Hosts[first], "getent ahosts api.example", "10.10.1.2       STREAM api.example")
		}, "onControllers", "api.example"},
		"address of the first controller":               {first, func(*machinetest.World) {}, "onControllers", first},
		"address of a controller that can't be reached": {first, func(w *machinetest.World) { delete(w.Hosts, first) }, "none", "10.10.1.2"},
	} {
		t.Run(name, func(t *testing.T) {
			_, cp := located(t, c.address, c.change)
			kind, lb := reflect.TypeOf(kindOf(cp)).Name(), cp.File.LoadBalancer
			if kind != c.kind || lb.Address != c.want {
				t.Errorf("got %s at %s, want %s at %s", kind, lb.Address, c.kind, c.want)
			}
		})
	}
}

// After its removal, a controller must not take the virtual address again.
func TestKeepalivedStopsOnRemovedController(t *testing.T) {
	const leaving, virtual = "10.10.0.2", "10.10.0.100"
	for name, c := range map[string]struct {
		config string
		want   string
	}{
		"assigns the address": {"virtual_ipaddress {\n  10.10.0.100/24\n}", "disable keepalived\nstop keepalived\nenable keepalived\nstart keepalived"},
		"assigns another one": {"virtual_ipaddress {\n  10.10.0.101/24\n}", ""},
		"isn't running":       {"\n", ""},
	} {
		t.Run(name, func(t *testing.T) {
			w, cp := located(t, virtual, func(w *machinetest.World) {
				w.Hosts[leaving].State.Addresses = append(w.Hosts[leaving].State.Addresses, netip.MustParseAddr(virtual))
				answers(w.Hosts[leaving], "if systemctl -q is-active keepalived", c.config)
			})
			cp = leavingScope(t, w, cp.Controllers()[0])
			s := kindOf(cp).Drain(Target{Name: "cp1", Servers: []haproxy.BackendServer{{Name: "cp1", Address: netip.MustParseAddr(leaving)}}})
			w.Hosts[leaving].Forget()
			reason, err := s.Skip(t.Context())
			if err != nil || (reason == "") != (c.want != "") {
				t.Fatalf("skipped: %q, %v", reason, err)
			}
			if reason == "" {
				if err := s.Run(t.Context()); err == nil { // no other controller gets the address
					t.Error("clients would lose the API")
				}
				if err := s.Undo(t.Context()); err != nil {
					t.Error(err)
				}
			}
			if did := w.Hosts[leaving].Did(); did != c.want {
				t.Errorf("did:\n%s\nwant:\n%s", did, c.want)
			}
		})
	}
}

// Nothing can move the own address of a controller.
func TestOwnerOfTheAddressStays(t *testing.T) {
	const first, virtual = "10.10.0.2", "10.10.0.100"
	for address, want := range map[string][]string{first: {"is cp1's own"}, virtual: nil} {
		_, cp := located(t, address, func(w *machinetest.World) {
			w.Hosts[first].State.Addresses = append(w.Hosts[first].State.Addresses, netip.MustParseAddr(virtual))
		})
		machinetest.ExpectProblems(t, kindOf(cp).CheckRemoval(t.Context(), targetOf(cp.Controllers()[1]), nil))
		machinetest.ExpectProblems(t, kindOf(cp).CheckRemoval(t.Context(), targetOf(cp.Controllers()[0]), nil), want...)
	}
}

// Without --lb, a command wouldn't change HAProxy.
func TestForgottenLoadBalancer(t *testing.T) {
	const first = "10.10.0.2"
	for name, c := range map[string]struct {
		document string
		want     []string
	}{
		"HAProxy":          {"spec: {address: 10.10.4.10, hosts: [{ssh: {address: 10.10.4.10}}]}", []string{"add --lb root@10.10.4.10:22"}},
		"the user's own":   {"spec: {address: 10.10.4.10}", nil},
		"nothing is known": {"", nil},
	} {
		t.Run(name, func(t *testing.T) {
			cluster, balancer, _ := strings.Cut(clusterFile, "spec: {address: 10.10.4.10}")
			note := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceSystem, Name: kube.ConfigMapName}, Data: map[string]string{}}
			if c.document != "" {
				note.Data[kube.FileKey] = cluster + c.document + balancer
			}
			cluster, _, _ = strings.Cut(clusterFile, "---\n")
			w := machinetest.New(t, cluster+"  k0s: {config: {spec: {api: {externalAddress: 10.10.4.10}}}}\n")
			w.ControlPlane(first)
			api := &kube.Cluster{Client: fake.NewClientset(note)}
			cp := scopeOf(t, w, api, plan.Scope{})
			machinetest.ExpectProblems(t, kindOf(cp).CheckPorts(t.Context(), nil, true), c.want...)
		})
	}
}
