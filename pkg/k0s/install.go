package k0s

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Install describes how k0s runs on the host.
type Install struct {
	Controller     bool
	EnableWorker   bool // run a kubelet on the controller
	NoTaints       bool
	TokenFile      string // empty for the first controller
	KubeletRootDir string
	Flags          []string // more flags for `k0s install`, from the user
	Environment    map[string]string
}

// service returns the name that `k0s install` gives the service.
func (i Install) service() string {
	if i.Controller {
		return ControllerService
	}
	return WorkerService
}

// Args returns the arguments for `k0s install`. They don't include the environment variables.
func (i Install) Args() []string {
	args := []string{"install", "worker"}
	if i.Controller {
		args = []string{"install", "controller", "--config", ConfigPath}
	}
	if i.Controller && i.EnableWorker {
		args = append(args, "--enable-worker")
	}
	if i.Controller && i.NoTaints {
		args = append(args, "--no-taints")
	}
	if i.TokenFile != "" {
		args = append(args, "--token-file", i.TokenFile)
	}
	if i.KubeletRootDir != "" {
		args = append(args, "--kubelet-root-dir", i.KubeletRootDir)
	}
	for _, flag := range i.Flags {
		// The user's flags can repeat one that already follows from the role.
		if !slices.Contains([]string{"--enable-worker", "--no-taints"}, flag) || !slices.Contains(args, flag) {
			args = append(args, flag)
		}
	}
	return append(args, "--force")
}

// Install installs the service. It replaces an existing one.
func (n *Instance) Install(ctx context.Context, install Install) error {
	err := n.setEnvironment(ctx, install.service(), install.Environment)
	if err == nil {
		_, err = n.runIn(ctx, install.Args()...)
	}
	if err != nil {
		return fmt.Errorf("installing the k0s service: %w", err)
	}
	return nil
}

// Reinstall replaces the service of a host that has joined a cluster, including the environment variables from k0sctl.
// It doesn't restart k0s.
func (n *Instance) Reinstall(ctx context.Context, install Install) error {
	file := units + install.service() + k0sctlDropIn
	command := shell.Format("[ ! -e %[1]s ] || sed -i '/^Environment=/d' %[1]s", file)
	if _, err := n.Conn.Output(ctx, command, nil); err != nil {
		return fmt.Errorf("replacing the environment variables in %s: %w", file, err)
	}
	return n.Install(ctx, install)
}

// Start starts the controller's service, unless it's already running.
func (n *Instance) Start(ctx context.Context) error {
	if _, err := n.Status(ctx); err == nil {
		return nil
	}
	_, err := n.run(ctx, "start")
	if err != nil && strings.Contains(err.Error(), "failed state") {
		// `k0s start` refuses to start a service in systemd's failed state, for example after an interrupted join.
		if _, err := n.Conn.Output(ctx, shell.Script("systemctl reset-failed "+ControllerService), nil); err != nil {
			return fmt.Errorf("starting k0s: %w", err)
		}
		_, err = n.run(ctx, "start")
	}
	// The service can be running although `k0s status` doesn't work yet.
	if err != nil && !strings.Contains(err.Error(), "already running") {
		return fmt.Errorf("starting k0s: %w", err)
	}
	return nil
}
