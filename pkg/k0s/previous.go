package k0s

import (
	"context"
	_ "embed"
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// previousDir contains copies of the files that an update replaces, while that update is in progress.
const previousDir = "/etc/k0s/kubectl-ha.previous"

// previousChecks defines functions that compare the saved settings with the host. They need $binary and $data.
//
// The marker lists the version of etcd before the update, and the binaries that the update knows. If `k0s reset` has
// deleted it, or if someone has installed another binary, the saved settings are void.
//
// Once all members run a newer minor version of etcd, they store that as the cluster's version, and the older etcd
// refuses their data. This searches the database for it, because etcd may not be running. BusyBox's grep ignores
// the rest of a line after a null byte.
const previousChecks = `dir=` + previousDir + ` marker=$data/kubectl-ha.update
identify() { stat -L -c 'binary %s %Y' "$@"; }
etcd_version() { "$data/bin/etcd" --version 2>/dev/null | sed -n 's/^etcd Version: \([0-9]*\.[0-9]*\).*/\1/p'; }
interrupted() { [ -d "$dir" ] && grep -qsxF "$(identify "$binary")" "$marker"; }
etcd_upgraded() {
	version=$(etcd_version)
	[ -n "$version" ] && ! grep -qxF -e "etcd $version" -e 'etcd ' "$marker" &&
		tr '\0' '\n' 2>/dev/null <"$data/etcd/member/snap/db" | grep -qF "clusterVersion$version."
}
`

//go:embed previous.sh
var previousScript string

// KeepPrevious saves the service's current settings: its unit, environment, k0s.yaml and binary, and other files. If an
// interrupted update has already saved them, it keeps those, because they're the last ones that worked. It returns an
// error if the disk is too full to restart k0s.
func (n *Instance) KeepPrevious(ctx context.Context, service string, files ...string) error {
	if _, err := n.previous(ctx, "keep", service, files); err != nil {
		return fmt.Errorf("saving k0s's current settings: %w", err)
	}
	return nil
}

// RestorePrevious restores the settings that KeepPrevious saved. It doesn't restart k0s. If the previous binary can no longer
// read etcd's data, the new one stays, and upgraded is true.
func (n *Instance) RestorePrevious(ctx context.Context, service string) (upgraded bool, err error) {
	out, err := n.previous(ctx, "restore", service, nil)
	if err != nil {
		return false, fmt.Errorf("restoring k0s's previous settings from %s: %w", previousDir, err)
	}
	return strings.TrimSpace(out) == "upgraded", nil
}

// DropPrevious deletes the saved settings after an update.
func (n *Instance) DropPrevious(ctx context.Context) error {
	if _, err := n.previous(ctx, "drop", "", nil); err != nil {
		return fmt.Errorf("deleting k0s's previous settings: %w", err)
	}
	return nil
}

func (n *Instance) previous(ctx context.Context, action, service string, files []string) (string, error) {
	saved := slices.Concat([]string{
		ConfigPath, EnvironmentPath,
		units + service + ".service", units + service + dropIn, units + service + k0sctlDropIn, // systemd
		"/etc/init.d/" + service, "/etc/conf.d/" + service, // OpenRC
	}, files)
	text := shell.RemoveFunctions + previousChecks + previousScript
	script := shell.Trusted(text, append([]string{action, service}, saved...)...) //nolint:forbidigo // an embedded script
	return n.Conn.Output(ctx, script.With("binary", n.binary()).With("data", n.dataDir()), nil)
}
