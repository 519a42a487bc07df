package syncerinstall

import (
	"bytes"
	"context"
	"path"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/lbhelper"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Revoke removes the syncer's SSH key and its helper from the load balancers. It looks for the helper on the hosts,
// because the cluster file may not mention the syncer. So the helper is the last thing that it removes.
func Revoke(title string, lb *loadbalancer.LoadBalancer) step.Step {
	files := []string{sudoersPath, lbhelper.DefaultPolicyPath, path.Dir(helperPath)}
	return machine.Cleanup[*loadbalancer.HAProxyMachine]{
		Hosts: lb.Hosts,
		Due: func(ctx context.Context, h *loadbalancer.HAProxyMachine) ([]string, error) {
			found, err := machine.Existing(ctx, h.Conn, files...)
			if len(found) == 0 {
				return nil, err
			}
			return machine.Removals(append([]string{"the syncer's SSH key"}, found...)), nil
		},
		Run: func(ctx context.Context, h *loadbalancer.HAProxyMachine) error {
			a, err := readAccess(ctx, h, lb.Config.Syncer.User)
			if err == nil {
				err = a.writeKeys(ctx, h, withoutKey(a.keys))
			}
			if err == nil {
				_, err = h.Conn.Output(ctx, shell.Format("rm -rf -- %s", files), nil)
			}
			return err
		},
	}.Step("revoke-syncer", title, lb.Settings)
}

// withoutKey returns the content of authorized_keys without the lines that authorize wrote.
func withoutKey(keys []byte) []byte {
	lines := slices.Collect(bytes.Lines(keys))
	return bytes.Join(slices.DeleteFunc(lines, isKeyLine), nil)
}
