package host

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/k0sproject/rig/v2/initsystem"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Service is a service of the host's init system: systemd, OpenRC, or another one that rig supports.
type Service struct {
	host *Conn
	name string
}

// Service returns the service with this name. It doesn't check whether the service exists.
func (h *Conn) Service(name string) *Service { return &Service{host: h, name: name} }

// manager detects the init system at the first call.
func (h *Conn) manager() (initsystem.ServiceManager, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.services != nil {
		return h.services, nil
	}
	services, err := initsystem.DefaultRegistry().Get(h.runner(endOnCancel))
	if err != nil {
		if cause := h.wire.lost(); cause != nil {
			return nil, fmt.Errorf("%s: %w: %w", h.name, ErrDisconnected, cause)
		}
		return nil, fmt.Errorf("detecting the init system of %s: %w: it has to be systemd or OpenRC", h.name, err)
	}
	h.services = services
	return services, nil
}

// Start starts the service, unless it's already running.
func (s *Service) Start(ctx context.Context) error {
	return s.do(ctx, "starting", func(m initsystem.ServiceManager) error {
		return m.StartService(ctx, s.host.runner(endOnCancel), s.name)
	})
}

// Stop stops the service, unless it's already stopped.
func (s *Service) Stop(ctx context.Context) error {
	return s.do(ctx, "stopping", func(m initsystem.ServiceManager) error {
		return m.StopService(ctx, s.host.runner(endOnCancel), s.name)
	})
}

// Restart restarts the service, or starts it if it isn't running.
func (s *Service) Restart(ctx context.Context) error {
	return s.do(ctx, "restarting", func(m initsystem.ServiceManager) error {
		runner := s.host.runner(endOnCancel)
		if restarter, ok := m.(initsystem.ServiceManagerRestarter); ok {
			return restarter.RestartService(ctx, runner, s.name)
		}
		if err := m.StopService(ctx, runner, s.name); err != nil {
			return err
		}
		return m.StartService(ctx, runner, s.name)
	})
}

// Reload makes the service read its configuration again, without a restart. If there's an error, the service still uses
// its old configuration.
func (s *Service) Reload(ctx context.Context) error {
	return s.do(ctx, "reloading", func(m initsystem.ServiceManager) error {
		command, err := reloadCommand(m, s.name)
		if err != nil {
			return err
		}
		return s.host.Stream(ctx, command, nil, nil)
	})
}

// reloadCommand returns the command for a reload, which rig doesn't support.
func reloadCommand(m initsystem.ServiceManager, name string) (shell.Command, error) {
	switch m.(type) {
	case initsystem.Systemd, *initsystem.Systemd:
		return shell.Exec("systemctl", "reload", "--", name), nil
	case initsystem.OpenRC, *initsystem.OpenRC:
		return shell.Exec("rc-service", "--", name, "reload"), nil
	}
	return shell.Command{}, fmt.Errorf("reloading only works with systemd and OpenRC, not with %s", managerName(m))
}

func managerName(m initsystem.ServiceManager) string {
	if s, ok := m.(fmt.Stringer); ok {
		return s.String()
	}
	return fmt.Sprintf("%T", m)
}

// Enable makes the service start at boot.
func (s *Service) Enable(ctx context.Context) error {
	return s.do(ctx, "enabling", func(m initsystem.ServiceManager) error {
		return m.EnableService(ctx, s.host.runner(endOnCancel), s.name)
	})
}

// disableInOpenRC removes the service $1 from the runlevels that have it. For any other, `rc-update del` fails.
const disableInOpenRC = `cd /etc/runlevels && for level in *; do
	[ ! -L "$level/$1" ] || rc-update del "$1" "$level" || exit
done`

// Disable keeps the service from starting at boot.
func (s *Service) Disable(ctx context.Context) error {
	return s.do(ctx, "disabling", func(m initsystem.ServiceManager) error {
		if managerName(m) == "openrc" {
			return s.host.Stream(ctx, shell.Script(disableInOpenRC, s.name), nil, nil)
		}
		return m.DisableService(ctx, s.host.runner(endOnCancel), s.name)
	})
}

// DaemonReload makes systemd read its unit files again. OpenRC doesn't need that.
func (s *Service) DaemonReload(ctx context.Context) error {
	m, err := s.host.manager()
	if err != nil {
		return err
	}
	reloader, ok := m.(initsystem.ServiceManagerReloader)
	if !ok {
		return nil
	}
	if err := reloader.DaemonReload(ctx, s.host.runner(endOnCancel)); err != nil {
		return fmt.Errorf("reloading the systemd units of %s: %w", s.host.name, plain(err))
	}
	return nil
}

// Running reports whether the service is running. It's false if the service is stopped, failed, unknown or waiting for
// a restart.
func (s *Service) Running(ctx context.Context) (bool, error) {
	m, err := s.host.manager()
	if err != nil {
		return false, err
	}
	var command shell.Command
	switch m.(type) {
	case initsystem.Systemd, *initsystem.Systemd:
		command = shell.Exec("systemctl", "is-active", "--quiet", "--", s.name)
	case initsystem.OpenRC, *initsystem.OpenRC:
		command = shell.Exec("rc-service", "--", s.name, "status")
	default:
		return m.ServiceIsRunning(ctx, s.host.runner(endOnCancel), s.name), nil
	}
	// Don't use rig's ServiceIsRunning: if the connection breaks, it reports a stopped service.
	err = s.host.Stream(ctx, command, nil, nil)
	var failed *CommandError
	if errors.As(err, &failed) && failed.ExitCode != exitNotFound {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("checking service %s: %w", s.name, err)
	}
	return true, nil
}

// exitNotFound is a shell's exit code if a command doesn't exist.
const exitNotFound = 127

// failureLogLines is the number of log lines in the error if an action fails.
const failureLogLines = 5

// do performs an action. If it fails, the error includes the end of the service's log.
func (s *Service) do(ctx context.Context, action string, f func(initsystem.ServiceManager) error) error {
	m, err := s.host.manager()
	if err != nil {
		return err
	}
	err = plain(f(m))
	if err == nil {
		return nil
	}
	var failed *CommandError
	if logs, ok := m.(initsystem.ServiceManagerLogReader); ok && errors.As(err, &failed) {
		if lines, logErr := logs.ServiceLogs(ctx, s.host.runner(endOnCancel), s.name, failureLogLines); logErr == nil {
			if log := strings.TrimSpace(strings.Join(lines, "\n")); log != "" {
				return fmt.Errorf("%s service %s: %w; its log ends with:\n%s", action, s.name, err, log)
			}
		}
	}
	return fmt.Errorf("%s service %s: %w", action, s.name, err)
}
