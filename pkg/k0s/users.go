package k0s

import (
	"context"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// systemUsers returns the users of a controller's components, in the order in which `k0s install` creates them (k0s
// v1.36.3, pkg/install).
func systemUsers() []string {
	return []string{"etcd", "konnectivity-server", "kube-apiserver", "kube-scheduler"}
}

// IsSystemUser reports whether k0s creates a user with this name on controllers.
func IsSystemUser(name string) bool { return slices.Contains(systemUsers(), name) }

const createUsers = `login=$(command -v nologin || echo /bin/false)
for name; do
	if id "$name" >/dev/null 2>&1; then
		continue
	elif command -v useradd >/dev/null; then
		useradd --home "$home" --shell "$login" --system --no-create-home "$name"
	else
		adduser -D -h "$home" -s "$login" -S -H "$name"
	fi || exit
done`

// CreateUsers creates the users of a controller's components like `k0s install`, so that they can own files earlier. It
// creates all of them, so that they get the same IDs after `k0s reset`.
func (n *Instance) CreateUsers(ctx context.Context) error {
	if _, err := n.Conn.Output(ctx, shell.Script(createUsers, systemUsers()...).With("home", n.dataDir()), nil); err != nil {
		return fmt.Errorf("creating k0s's users: %w", err)
	}
	return nil
}
