package operation

import (
	"bytes"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

func TestPrintJoined(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	op := inspected(t, w, nil, nil)
	op.Options.File = "cluster.yaml"
	var out bytes.Buffer
	op.printJoined(&out, Join{}, step.Result{Changed: 1, Elapsed: 12 * time.Second})
	const want = `Done in 12.0s.
Added w1.
The control plane at 10.10.4.10 has 3 controllers, of which 1 can fail.
To check the cluster, run: kubectl ha-status -f cluster.yaml
`
	if out.String() != want {
		t.Errorf("got %s", out.String())
	}
}
