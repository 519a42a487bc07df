package k0s

import (
	"context"
	_ "embed"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// formerDir contains copies of the files that an update replaces. It exists while an update is in progress, so it also shows that one was
// interrupted.
const formerDir = "/etc/k0s/kubectl-ha.former"

//go:embed former.sh
var formerScript string

// KeepFormer saves the service's current settings: its unit, environment, k0s.yaml and binary, and other files. If an interrupted update
// has already saved them, it keeps those, because they're the last ones that worked. It returns an error if the disk is too full to
// restart k0s.
func (n *Instance) KeepFormer(ctx context.Context, service string, files ...string) error {
	if err := n.former(ctx, "keep", service, files); err != nil {
		return fmt.Errorf("saving k0s's current settings: %w", err)
	}
	return nil
}

// RestoreFormer restores the settings that KeepFormer saved. It doesn't restart k0s.
func (n *Instance) RestoreFormer(ctx context.Context, service string) error {
	if err := n.former(ctx, "restore", service, nil); err != nil {
		return fmt.Errorf("restoring k0s's former settings from %s: %w", formerDir, err)
	}
	return nil
}

// DropFormer deletes the saved settings after an update.
func (n *Instance) DropFormer(ctx context.Context) error {
	if err := n.former(ctx, "drop", "", nil); err != nil {
		return fmt.Errorf("deleting k0s's former settings: %w", err)
	}
	return nil
}

func (n *Instance) former(ctx context.Context, action, service string, files []string) error {
	saved := slices.Concat([]string{
		ConfigPath, EnvironmentPath,
		units + service + ".service", units + service + dropIn, units + service + k0sctlDropIn, // systemd
		"/etc/init.d/" + service, "/etc/conf.d/" + service, // OpenRC
	}, files)
	arguments := append([]string{action, formerDir, n.binary(), service, n.dataDir()}, saved...)
	script := shell.Trusted(shell.FileFunctions+formerScript, arguments...) //nolint:forbidigo // an embedded script
	_, err := n.Conn.Output(ctx, script, nil)
	return err
}
