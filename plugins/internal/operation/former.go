package operation

import (
	"context"
	"errors"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
)

// FormerBalancers returns the load balancers that are in the ConfigMap kubectl-ha, but no longer in the cluster file.
// It connects to them at the first call.
func (op *Operation) FormerBalancers(ctx context.Context) (*loadbalancer.LoadBalancer, error) {
	if op.former != nil {
		return op.former, nil
	}
	file := *op.LoadBalancer.Config
	file.Hosts = nil
	k, err := op.ControlPlane.API(ctx)
	if err != nil && !errors.Is(err, controlplane.ErrNotRunning) {
		return nil, err
	}
	if err == nil {
		text, err := k.Note(ctx)
		if err != nil {
			return nil, err
		}
		// An invalid ConfigMap is replaced later.
		if before, err := config.ParseConfigMap(controlplane.ConfigMap, []byte(text)); err == nil &&
			before.LoadBalancer != nil {
			file.Hosts = slices.DeleteFunc(before.LoadBalancer.Hosts, func(h *config.HAProxyEntry) bool {
				return op.LoadBalancer.Config.HasHost(h.Address())
			})
		}
	}
	op.Options.Cluster.Cluster.ShareKeys(file.Hosts) // the ConfigMap only has the paths of keys in the home directory
	op.former = loadbalancer.New(op.Settings, &file)
	op.former.Discovered = true
	op.former.Inspect(ctx, op.connect.Host)
	// The cluster file may list the same machine under another name.
	op.former.Hosts = slices.DeleteFunc(op.former.Hosts, func(h *loadbalancer.HAProxyMachine) bool {
		same := slices.ContainsFunc(op.LoadBalancer.Hosts, func(current *loadbalancer.HAProxyMachine) bool {
			return h.Facts.MachineID == current.Facts.MachineID && h.Facts.Hostname == current.Facts.Hostname
		})
		if same {
			_ = h.Conn.Close() // it's no longer used
		}
		return same
	})
	op.former.Verify(ctx, op.ControlPlane, op.ControlPlane.CA())
	return op.former, nil
}
