package host

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/k0sproject/rig/v2/packagemanager"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// packageCommands are commands that rig's package managers don't have. $package is the name of a package.
type packageCommands struct {
	installed shell.Command // succeeds if the package is installed
	available shell.Command // succeeds if the package can be installed, according to the host's package lists
	flags     []string      // flags for installing packages
	update    bool          // update the package lists before installing
}

var aptFlags = []string{
	"--no-install-recommends",
	// Keep changed configuration files without asking.
	"-o", "Dpkg::Options::=--force-confdef", "-o", "Dpkg::Options::=--force-confold",
	// Wait for unattended upgrades, which often run on new machines.
	"-o", "DPkg::Lock::Timeout=300",
}

// commandsOf returns the commands for a package manager, by its name in rig.
func commandsOf(manager string) (packageCommands, bool) {
	rpm := shell.Script(`rpm -q --whatprovides "$package"`)
	commands, ok := map[string]packageCommands{
		"apt": {
			installed: shell.Script(`dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null | grep -qx installed`),
			available: shell.Script(`apt-cache policy "$package" | grep -q '^  Candidate: [^(]'`),
			flags:     aptFlags,
			update:    true,
		},
		"dnf":    {installed: rpm, available: shell.Script(`dnf -q info "$package"`)},
		"yum":    {installed: rpm, available: shell.Script(`yum -q info "$package"`)},
		"zypper": {installed: rpm, available: shell.Script(`zypper -n -q search -x "$package"`), update: true},
		"apk": {installed: shell.Script(`apk info -e "$package"`),
			available: shell.Script(`apk search -e "$package" | grep -q .`), update: true},
		// Don't update the lists: after pacman -Sy, the next install would be a partial upgrade.
		"pacman": {installed: shell.Script(`pacman -Q "$package"`), available: shell.Script(`pacman -Si "$package"`)},
	}[manager]
	return commands, ok
}

// packageManager detects the package manager at the first call.
func (h *Conn) packageManager() (packagemanager.PackageManager, packageCommands, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.packages == nil {
		// Let an installation finish even if it's canceled, because an interruption can break the package database.
		packages, err := packagemanager.DefaultRegistry().Get(h.runner(leaveOnCancel))
		if err != nil {
			if cause := h.wire.lost(); cause != nil {
				err = fmt.Errorf("%w: %w", ErrDisconnected, cause)
			}
			return nil, packageCommands{}, fmt.Errorf("detecting the package manager of %s: %w", h.name, err)
		}
		h.packages = packages
	}
	name := fmt.Sprint(h.packages)
	commands, ok := commandsOf(name)
	if !ok {
		return nil, packageCommands{}, fmt.Errorf("%s: package manager %s isn't supported: install the packages by "+
			"hand", h.name, name)
	}
	return h.packages, commands, nil
}

// InstallPackages installs packages with the host's package manager. It doesn't upgrade packages that are already
// installed. If ctx ends, the installation continues on the host.
func (h *Conn) InstallPackages(ctx context.Context, names ...string) error {
	manager, commands, err := h.packageManager()
	if err != nil {
		return err
	}
	var missing []string
	for _, name := range names {
		installed, err := h.succeeds(ctx, commands.installed.With("package", name))
		if err != nil {
			return fmt.Errorf("checking package %s: %w", name, err)
		}
		if !installed {
			missing = append(missing, name)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	var updated error
	if commands.update {
		// Continue after an error: it can come from another repository, which doesn't matter for these packages.
		if updated = manager.Update(ctx); ctx.Err() != nil || errors.Is(updated, ErrDisconnected) {
			return fmt.Errorf("updating the package lists of %s: %w", h.name, plain(updated))
		}
	}
	if err := manager.Install(ctx, append(append([]string{}, commands.flags...), missing...)...); err != nil {
		err = fmt.Errorf("installing %s on %s: %w", strings.Join(missing, ", "), h.name, plain(err))
		if updated != nil {
			err = fmt.Errorf("%w; updating the package lists failed, too: %w", err, plain(updated))
		}
		return err
	}
	return nil
}

// PackageAvailable reports whether a package is installed or can be. If the package isn't in the host's package lists,
// it updates them first. It changes nothing else on the host.
func (h *Conn) PackageAvailable(ctx context.Context, name string) (bool, error) {
	manager, commands, err := h.packageManager()
	if err != nil {
		return false, err
	}
	command := shell.Format("{ %s; } >/dev/null 2>&1 || { %s; } >/dev/null 2>&1", commands.installed, commands.available).
		With("package", name)
	found, err := h.succeeds(ctx, command)
	if err != nil || found || !commands.update {
		return found, err
	}
	if err := manager.Update(ctx); err != nil {
		return false, fmt.Errorf("updating the package lists of %s: %w", h.name, plain(err))
	}
	return h.succeeds(ctx, command)
}

// succeeds runs a command, and reports whether its exit code is 0.
func (h *Conn) succeeds(ctx context.Context, command shell.Command) (bool, error) {
	err := h.Stream(ctx, command, nil, nil)
	var failed *CommandError
	if errors.As(err, &failed) {
		return false, nil
	}
	return err == nil, err
}
