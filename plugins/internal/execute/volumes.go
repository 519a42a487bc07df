package execute

import (
	"context"
	"fmt"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
)

// WarnOfVolumes names the PersistentVolumes that are bound to these Nodes. Call it before the user confirms that their
// hosts are reset. If k0s doesn't run on the seed, it says nothing.
func WarnOfVolumes(ctx context.Context, cp *controlplane.Scope, nodes ...string) {
	if len(nodes) == 0 || cp.Seed == nil || !cp.Seed.Running() {
		return
	}
	ctx, cancel := cp.WithRequestTimeout(ctx)
	defer cancel()
	var bound map[string][]string
	k, err := cp.Seed.API(ctx) // cp.API would stay connected, and make later steps use an API without quorum
	if err == nil {
		bound, err = k.BoundVolumes(ctx)
	}
	if err != nil {
		cp.Report.Warn(fmt.Sprintf("can't tell which PersistentVolumes are bound to %s: %v", strings.Join(nodes, ", "), err))
	}
	for _, node := range nodes {
		if volumes := bound[node]; len(volumes) > 0 {
			cp.Report.Warn(fmt.Sprintf("these PersistentVolumes are bound to Node %s, so their pods can't run "+
				"anywhere else: %s", node, strings.Join(volumes, ", ")))
		}
	}
}

// FormerNodes returns the names of the Nodes that a plan deletes, although their hosts stay in the cluster.
func (e *Executor) FormerNodes(p plan.Plan) []string { return e.updater.FormerNodes(p) }
