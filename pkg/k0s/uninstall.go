package k0s

import (
	"context"
	"fmt"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Copies lists the backups and the etcd data that this host has written.
func (n *Instance) Copies(ctx context.Context) ([]string, error) {
	out, err := n.Conn.Output(ctx, shell.Script(writtenFunctions+`own `+BackupDir+`/ && own `+keptDir+`/`), nil)
	if err != nil {
		return nil, fmt.Errorf("listing %s: %w", keptDir, err)
	}
	return strings.Fields(out), nil
}

// DeleteCopies deletes what Copies lists. Their folders stay if they're links or mount points, or have other files.
func (n *Instance) DeleteCopies(ctx context.Context) error {
	const script = writtenFunctions + deleteBackups + ` && discard ` + keptDir + `/ &&
	{ rmdir ` + keptDir + ` 2>/dev/null || :; }`
	if _, err := n.Conn.Output(ctx, shell.Script(script), nil); err != nil {
		return fmt.Errorf("deleting the backups and etcd data in %s: %w", keptDir, err)
	}
	return nil
}

// eachInstalled runs $action for each file that Reset and Wipe leave, because a host can use it in its next cluster.
// The arguments are the paths of binaries, which come last: Reset needs them. A folder at such a path isn't ours.
const eachInstalled = `each() { for f; do [ ! -e "$f" ] || $action "$f" || exit 1; done; }
each /etc/k0s/kubectl-ha.* ` + units + ControllerService + k0sctlDropIn + ` ` + units + WorkerService + k0sctlDropIn + `
each "$log"
for binary; do [ -d "$binary" ] || each "$binary".part* "$binary".new* "$binary.previous" "$binary"; done
`

// removeTraces removes OpenRC's line from useEnvironment, and the folders that are empty now.
const removeTraces = `for f in /etc/conf.d/` + ControllerService + ` /etc/conf.d/` + WorkerService + `; do
	[ ! -e "$f" ] || { sed -i '\|` + EnvironmentPath + `|d' "$f" && { [ -s "$f" ] || rm "$f"; }; } || exit 1
done
rmdir /etc/k0s/containerd.d/* /etc/k0s/containerd.d /etc/k0s ` + BackupDir + ` ` + keptDir + ` 2>/dev/null
rmdir ` + units + `k0s*` + dropIns + ` 2>/dev/null || :`

// Installed lists what Uninstall removes.
func (n *Instance) Installed(ctx context.Context, log string, binaries ...string) ([]string, error) {
	out, err := n.Conn.Output(ctx, shell.Script(eachInstalled, binaries...).With("log", log).With("action", "echo"), nil)
	if err != nil {
		return nil, fmt.Errorf("looking for k0s's files: %w", err)
	}
	return strings.Fields(out), nil
}

// Uninstall removes the binaries, a log file, and kubectl-ha's files for k0s. Call it after Reset and Wipe. The user's
// own files in /etc/k0s stay.
func (n *Instance) Uninstall(ctx context.Context, log string, binaries ...string) error {
	script := shell.Script(shell.RemoveFunctions+eachInstalled+removeTraces, binaries...).
		With("log", log).With("action", "remove")
	if _, err := n.Conn.Output(ctx, script, nil); err != nil {
		return fmt.Errorf("removing k0s's files: %w", err)
	}
	return nil
}
