package k0s

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// cniDirs are folders that `k0s reset` leaves behind. If the host then joins another cluster, it uses its old pod
// network.
const cniDirs = "/etc/cni /opt/cni"

// CNIDirs returns the folders with the pod network's configuration and plugins.
func CNIDirs() []string { return strings.Fields(cniDirs) }

// leftovers lists the files that `k0s reset` leaves behind. In /etc/k0s, users can have files of their own. So the list
// only has k0s.yaml, join tokens (also k0sctl's), the service's environment variables, the copies of an interrupted
// update, and k0s's own containerd.toml.
const leftovers = `for f in ` + cniDirs + ` ` + ConfigPath + ` ` + TokenPath + ` ` + EnvironmentPath + ` ` +
	units + ControllerService + dropIn + ` ` + units + WorkerService + dropIn + ` ` + previousDir + ` /etc/k0s/k0stoken ` +
	ConfigPath + `.part-* ` + TokenPath + `.part-* ` + EnvironmentPath + `.part-*; do
	[ ! -e "$f" ] || echo "$f"
done
if [ -e /etc/k0s/containerd.toml ] && grep -q '^# k0s_managed=true' /etc/k0s/containerd.toml; then
	echo /etc/k0s/containerd.toml
fi
`

// Leftovers lists the files that Reset leaves behind: CNIDirs, and k0s's own configuration.
func (n *Instance) Leftovers(ctx context.Context) ([]string, error) {
	out, err := n.Conn.Output(ctx, shell.Script(leftovers), nil)
	if err != nil {
		return nil, fmt.Errorf("looking for k0s's leftover files: %w", err)
	}
	return strings.Fields(out), nil
}

// removeEmptyDirs removes the folders of the leftovers, unless the user has files there.
const removeEmptyDirs = `{ rmdir /etc/k0s ` + units + ControllerService + dropIns + ` ` + units + WorkerService +
	dropIns + ` 2>/dev/null || :; }`

// Wipe removes paths that Leftovers has listed. It overwrites a join token before it deletes the file.
func (n *Instance) Wipe(ctx context.Context, paths ...string) error {
	if err := n.ClearToken(ctx); err != nil {
		return err
	}
	remove := shell.And(shell.Remove(paths...), shell.Script(removeEmptyDirs))
	if _, err := n.Conn.Output(ctx, remove, nil); err != nil {
		return fmt.Errorf("removing k0s's leftover files: %w", err)
	}
	return nil
}

const containerdSocket = "/run/k0s/containerd.sock"

// KillContainers kills the containers that k0s's containerd has started. `k0s reset` leaves them running if it can't
// start containerd, for example on a full disk (k0s v1.36, pkg/cleanup/containers.go).
func (n *Instance) KillContainers(ctx context.Context) error {
	if _, err := n.Conn.Output(ctx, killContainers(containerdSocket), nil); err != nil {
		return fmt.Errorf("stopping the remaining containers: %w", err)
	}
	return nil
}

// killContainers returns a command that kills the shims of the containerd with this socket, and their children. It
// skips shims in other PID namespaces, which belong to a k0s that runs in a container.
func killContainers(socket string) shell.Command {
	return shell.Format(`for shim in $(pgrep -f %s); do
	[ "$(readlink /proc/$shim/ns/pid)" != "$(readlink /proc/self/ns/pid)" ] || kill -KILL $(pgrep -P $shim) $shim
done; true`, "^[^ ]*containerd-shim.* -address "+regexp.QuoteMeta(socket))
}

// HasData reports whether k0s's data directory contains anything.
func (n *Instance) HasData(ctx context.Context) (bool, error) {
	out, err := n.Conn.Output(ctx, shell.Format("ls -A %s 2>/dev/null | head -n 1", n.dataDir()), nil)
	if err != nil {
		return false, fmt.Errorf("looking for k0s's data: %w", err)
	}
	return strings.TrimSpace(out) != "", nil
}

// terminate returns a command that terminates one of k0s's processes. k0s stores its ID in a file.
func terminate(process string) shell.Command {
	return shell.Format(`pid=$(cat %s 2>/dev/null) || exit 0
[ "$(cat "/proc/$pid/comm" 2>/dev/null)" != %s ] || kill -TERM "$pid"`, "/run/k0s/"+process+".pid", process)
}

// EndAPIConnections terminates the host's API server, which closes its connections gracefully. k0s starts it again
// within seconds. If the API server isn't running, that's not an error.
func (n *Instance) EndAPIConnections(ctx context.Context) error {
	if _, err := n.Conn.Output(ctx, terminate("kube-apiserver"), nil); err != nil {
		return fmt.Errorf("ending the API server's connections: %w", err)
	}
	return nil
}

// KeepalivedConfig is the file that k0s writes for its own load balancing.
const KeepalivedConfig = "/run/k0s/keepalived.conf"

// ReleaseAddress makes k0s's own load balancing give up the virtual address until k0s restarts. Call it right before
// k0s stops. k0s can hang then, until systemd kills it after 90 seconds. keepalived would keep the address for that
// time, and forever if k0s doesn't restart.
func (n *Instance) ReleaseAddress(ctx context.Context) error {
	// k0s starts keepalived again, but only writes its configuration when k0s itself starts.
	command := shell.Format("rm -f %s\n%s", KeepalivedConfig, terminate("keepalived"))
	if _, err := n.Conn.Output(ctx, command, nil); err != nil {
		return fmt.Errorf("releasing the virtual address: %w", err)
	}
	return nil
}
