package controlplane

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

func TestControllersOfAnotherCluster(t *testing.T) {
	const first, second, third = "10.10.0.2", "10.10.1.2", "10.10.2.2"
	onlyFirstWith := func(config string) func(*machinetest.World) {
		return func(w *machinetest.World) {
			delete(w.Hosts, second)
			delete(w.Hosts, third)
			w.Hosts[first].Files[k0s.ConfigPath] = config
		}
	}
	for name, c := range map[string]struct {
		change func(*machinetest.World)
		want   string
	}{
		"one cluster":                  {func(*machinetest.World) {}, ""},
		"the only survivor":            {onlyFirstWith("spec: {api: {externalAddress: 10.10.4.10}}"), ""},
		"a survivor with another name": {onlyFirstWith("spec: {api: {externalAddress: 10.99.4.10}}"), "may belong to another cluster"},
		"a single controller":          {onlyFirstWith("spec: {}"), "may belong to another cluster"},
		"another CA": {
			func(w *machinetest.World) { w.Hosts[first].Files["/var/lib/k0s/pki/ca.crt"] = machinetest.OtherCA },
			"root@10.10.0.2:22: it belongs to a different cluster than",
		},
	} {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane(first, second, third)
		c.change(w)
		cp := New(w.Settings, w.File, Connectors{Host: w.Connect})
		cp.Inspect(t.Context())
		cp.ChooseSeed()
		lb := w.File.LoadBalancer
		err := errors.Join(append(cp.CheckHosts(lb), cp.Identity(lb).CheckOneCluster()...)...)
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
