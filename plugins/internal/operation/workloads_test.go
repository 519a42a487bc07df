package operation

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

func TestAConversionWaitsForEqualManifests(t *testing.T) {
	for _, converts := range []bool{false, true} {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane("10.10.0.2", "10.10.1.2")
		if converts {
			w.Hosts["10.10.1.2"].Files[k0s.ConfigPath] = "spec: {api: {address: 10.10.1.2}}"
		}
		op := inspected(t, w, etcdtest.New(etcdtest.Member(1, "cp1", "10.10.0.2"), etcdtest.Member(2, "cp2", "10.10.1.2")), apiWith())
		op.ControlPlane.CompareMembers(op.Snapshot.Etcd.Members)
		for i := range 2 {
			workloads := &op.Snapshot.Controllers[i].Workloads
			workloads.Manifests = &k0s.Manifests{Stacks: []string{"app"}, Files: map[string]string{"app/a.yaml": fmt.Sprint(i)}}
			workloads.Planned = map[string]string{"app/a.yaml": "0"}
		}
		// ha-update refuses until the conversion is done, so it can't be the fix.
		if got := op.CheckRestarts(); (len(got) > 0) != converts || strings.Contains(fmt.Sprint(got), "ha-update") {
			t.Errorf("converts is %v: got %v", converts, got)
		}
	}
}
