package syncerinstall

import (
	"bytes"
	"context"
	"path"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"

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

func usersOfHelper(ctx context.Context, h *loadbalancer.HAProxyMachine) ([]string, error) {
	out, err := h.Conn.Output(ctx, shell.Script(helperUsers), nil)
	return machine.Filter(strings.Fields(out), config.IsUserName), err
}

// removeKeys removes the syncer's key for the configured user, and for those that can run the helper. Someone with
// another SSH user may have installed it. A leftover key would work again with the next cluster's helper.
func removeKeys(ctx context.Context, h *loadbalancer.HAProxyMachine, configured string) error {
	users, err := usersOfHelper(ctx, h)
	if err != nil {
		return err
	}
	return removeKeysOf(ctx, h, append(users, configured))
}

func removeKeysOf(ctx context.Context, h *loadbalancer.HAProxyMachine, users []string) error {
	for _, user := range users {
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

// handOver grants the access, and tries it from a controller. If it works, the syncer's previous user loses its access.
func (a *access) handOver(ctx context.Context, h *loadbalancer.HAProxyMachine, from machine.Conn, key ssh.Signer) error {
	users, err := usersOfHelper(ctx, h) // grant replaces the rule that names the previous user
	if err != nil {
		return err
	}
	if err := a.grant(ctx, h, key.PublicKey()); err != nil {
		return err
	}
	if err := a.try(ctx, from, key); err != nil {
		return err
	}
	err = removeKeysOf(ctx, h, slices.DeleteFunc(users, func(user string) bool { return user == a.user }))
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
