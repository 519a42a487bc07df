package preflight

import (
	"context"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// UnlistedBalancers returns an error for each load balancer that can still take the virtual address, although only the
// ConfigMap kubectl-ha lists it. If the ConfigMap is for another address, no host is contacted: a restored copy has the
// ConfigMap of its original.
func UnlistedBalancers(ctx context.Context, cp *controlplane.Scope, lb *loadbalancer.LoadBalancer,
	connect machine.ConnectFunc) []error {
	saved, err := cp.SavedFile(ctx)
	if saved == nil || saved.LoadBalancer == nil || !lb.HasAddress(saved.LoadBalancer.Address) {
		return machine.Problems(err)
	}
	hosts := saved.LoadBalancer.Hosts
	cp.File.Cluster.ShareKeys(hosts) // the ConfigMap only has the paths of keys in the home directory
	return lb.CheckUnlisted(ctx, hosts, connect)
}
