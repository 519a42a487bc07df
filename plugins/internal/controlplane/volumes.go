package controlplane

import (
	"context"
	"fmt"
	"strings"
)

// WarnOfVolumes names the PersistentVolumes that are bound to these Nodes. Call it before the user confirms that their
// hosts are reset. It asks the API server of a controller. If that's nil or doesn't run k0s, it says nothing.
func (cp *ControlPlane) WarnOfVolumes(ctx context.Context, via *Controller, nodes ...string) {
	if len(nodes) == 0 || via == nil || !via.Running() {
		return
	}
	ctx, cancel := cp.WithRequestTimeout(ctx)
	defer cancel()
	var bound map[string][]string
	k, err := via.API(ctx) // cp.API would stay connected, and make later steps use an API without quorum
	if err == nil {
		bound, err = k.BoundVolumes(ctx)
	}
	if err != nil {
		cp.Report.Warn(fmt.Sprintf("can't tell which PersistentVolumes are bound to %s: %v", strings.Join(nodes, ", "), err))
	}
	for _, node := range nodes {
		if volumes := bound[node]; len(volumes) > 0 {
			cp.Report.Warn(fmt.Sprintf("these PersistentVolumes are bound to Node %s, so their pods stay Pending "+
				"without that Node: %s", node, strings.Join(volumes, ", ")))
		}
	}
}
