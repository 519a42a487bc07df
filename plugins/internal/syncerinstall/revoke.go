package syncerinstall

import (
	"bytes"
	"context"
	"path"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/lbhelper"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Revoke removes the syncer's SSH key and its helper from the load balancers. It looks for the helper on the hosts,
// because the cluster file may not mention the syncer. So the helper is the last thing that it removes.
func Revoke(lb *loadbalancer.LoadBalancer) step.Step {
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
			err := removeKeys(ctx, h, lb.Config.Syncer.User)
			if err == nil {
				_, err = h.Conn.Output(ctx, shell.Remove(files...), nil)
			}
			return err
		},
	}.Step(lb.Settings)
}

// helperUsers prints the users that can run the helper: root, and the one in sudoersPath.
const helperUsers = `for user in root $(sed -n 's/ ALL=(root) NOPASSWD: .*//p' ` + sudoersPath + ` 2>/dev/null); do
	! getent passwd "$user" >/dev/null || echo "$user"
done`

// removeKeys removes the syncer's key for the configured user, and for those that can run the helper. Someone with
// another SSH user may have installed it. A leftover key would work again with the next cluster's helper.
func removeKeys(ctx context.Context, h *loadbalancer.HAProxyMachine, configured ...string) error {
	out, err := h.Conn.Output(ctx, shell.Script(helperUsers), nil)
	if err != nil {
		return err
	}
	for _, user := range append(machine.Filter(strings.Fields(out), config.IsUserName), configured...) {
		a, err := readAccess(ctx, h, user)
		if err == nil {
			err = a.writeKeys(ctx, h, withoutKey(a.keys))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// revokeOthers takes the access away from the syncer's previous user, if this user doesn't have the key yet.
func (a *access) revokeOthers(ctx context.Context, h *loadbalancer.HAProxyMachine) error {
	if !bytes.Equal(withoutKey(a.keys), a.keys) {
		return nil
	}
	err := removeKeys(ctx, h)
	if err == nil && a.sudoers != nil && a.sudoersRule() == nil {
		_, err = h.Conn.Output(ctx, shell.Remove(sudoersPath), nil)
	}
	return err
}

// withoutKey returns the content of authorized_keys without the lines that authorize wrote.
func withoutKey(keys []byte) []byte {
	lines := slices.Collect(bytes.Lines(keys))
	return bytes.Join(slices.DeleteFunc(lines, isKeyLine), nil)
}
