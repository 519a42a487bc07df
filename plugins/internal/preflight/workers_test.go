package preflight

import (
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

func TestCheckWorkers(t *testing.T) {
	const server = "https://10.10.0.2:6443"
	for name, c := range map[string]struct {
		change func(w *machinetest.World)
		want   []string
	}{
		"new": {func(*machinetest.World) {}, nil},
		"runs a controller": {func(w *machinetest.World) { w.Hosts["10.10.20.2"].State.Services[k0s.ControllerService] = "active" },
			[]string{"root@10.10.20.2:22: k0s runs as a controller, not as a worker"}},
		"this cluster": {func(w *machinetest.World) {
			w.ControlPlane("10.10.0.2")
			w.JoinWorker("10.10.20.2", server, machinetest.CA)
		}, nil},
		"another cluster": {func(w *machinetest.World) {
			w.ControlPlane("10.10.0.2")
			w.JoinWorker("10.10.20.2", server, machinetest.OtherCA)
		},
			[]string{"root@10.10.20.2:22: it belongs to another cluster (https://10.10.0.2:6443)"}},
		"deleted cluster": {func(w *machinetest.World) { w.JoinWorker("10.10.20.2", server, machinetest.OtherCA) }, []string{"it belongs to another cluster"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			c.change(w)
			cp, _ := observed(t, w)
			machinetest.ExpectProblems(t, Workers(t.Context(), cp, cp.Workers()), c.want...)
		})
	}
}
