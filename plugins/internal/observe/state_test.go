package observe_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane/controlplanetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

// TestSettle starts a command while k0s is starting on every controller, such as after a power failure.
func TestSettle(t *testing.T) {
	for takes, want := range map[time.Duration]time.Duration{0: 0, time.Minute: time.Minute, time.Hour: 2 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			w.Settings.Timeout = 5 * time.Minute
			w.ControlPlane("10.10.0.2", "10.10.1.2")
			w.Stop("10.10.0.2")
			e := etcdtest.New(etcdtest.Member(2, "cp2", "10.10.1.2"))
			client, dynamic := kubetest.New()
			connect := controlplanetest.Connectors(w, e, &kube.Cluster{Client: client, Dynamic: dynamic})
			began, api := time.Now(), connect.API
			connect.API = func(ctx context.Context, m *controlplane.Controller, dial kube.DialFunc) (*kube.Cluster, error) {
				if time.Since(began) < takes || m.Name() == "cp1" {
					return nil, machinetest.ErrBroken
				}
				return api(ctx, m, dial)
			}
			o := options.NewOptions(genericiooptions.NewTestIOStreamsDiscard())
			o.Cluster = w.File
			hosts := observe.New(&o, w.Settings, connect)
			if err := hosts.Reconnect(t.Context(), t.Context()); err != nil || time.Since(began) != want {
				t.Errorf("k0s takes %s: got %v after %s", takes, err, time.Since(began))
			}
			cp := hosts.Scope()
			if seed := cp.Observed(cp.Seed); seed.Name != "cp2" || seed.Serving() != (takes == want) {
				t.Errorf("k0s takes %s: the seed is %+v", takes, seed)
			}
			if said := strings.Count(w.Said(), "waiting until"); said != min(1, int(takes)) {
				t.Errorf("k0s takes %s: it said %d times what it's waiting for", takes, said)
			}
		})
	}
}
func TestKonnectivityCanBeDisabled(t *testing.T) {
	for name, c := range map[string]struct {
		file string // installFlags of the first controller
		args string // of the running k0s; empty if it isn't running
		want bool   // the load balancer forwards konnectivity's port
	}{
		"new cluster":                {"[]", "", true},
		"new cluster without it":     {"[--disable-components=konnectivity-server]", "", false},
		"one of several":             {`['--disable-components "coredns,konnectivity-server"']`, "", false},
		"another component":          {"[--disable-components=coredns]", "", true},
		"running cluster":            {"[]", `"--disable-components=coredns"`, true},
		"running cluster without it": {"[]", `"--disable-components","coredns,konnectivity-server"`, false},
		"the running cluster counts": {"[--disable-components=konnectivity-server]", `"--debug"`, true},
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, strings.Replace(machinetest.ClusterFile, "{role: controller+worker,", "{role: controller+worker, installFlags: "+c.file+",", 1))
			if c.args != "" {
				w.ControlPlane("10.10.0.2")
				w.Hosts["10.10.0.2"].Answer = func(string) (string, error) { return `{"Role":"controller","Args":[` + c.args + `]}`, nil }
			}
			ports := observetest.New(t, w, nil, nil).Scope().File.LoadBalancer.Ports
			if got := slices.Contains(ports.List(), 8132); got != c.want || slices.Contains(ports.List(), 0) || slices.Contains(ports.ForWorkers(), 8132) != c.want {
				t.Errorf("got %v", ports)
			}
		})
	}
}
