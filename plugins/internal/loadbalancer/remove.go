package loadbalancer

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/keepalived"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Where returns the name of the connection to the host, which may be unreachable.
func (h *HAProxyMachine) Where() string { return h.Entry.Conn.String() }

// findBlockScript prints the files with the managed block that HAProxy's service has loaded.
const findBlockScript = `pid=$(systemctl show -p MainPID haproxy 2>/dev/null || cat /run/haproxy.pid 2>/dev/null)
tr '\0' '\n' 2>/dev/null <"/proc/${pid#MainPID=}/cmdline" | sed -n '/^-f$/{n;p;}' | while read -r path; do
	grep -ls '^[[:space:]]*# BEGIN kubectl-ha' "$path" "$path"/*.cfg
done
true`

// LoadedConfig returns the path of the file with the managed block that HAProxy has loaded, or an empty string.
func LoadedConfig(ctx context.Context, conn machine.Conn) (string, error) {
	out, err := conn.Output(ctx, shell.Script(findBlockScript), nil)
	path, _, _ := strings.Cut(out, "\n")
	return path, err
}

// ReleaseAddress removes keepalived's configuration for the virtual address. The user's own instances keep running.
func ReleaseAddress(lb *LoadBalancer) step.Step {
	return lb.onHosts(machine.Cleanup[*HAProxyMachine]{
		Hosts: lb.Hosts,
		Due: func(ctx context.Context, h *HAProxyMachine) ([]string, error) {
			// The script deletes StatePath last, so that file shows that it was interrupted.
			found, err := machine.Existing(ctx, h.Conn, keepalived.IncludedPath, keepalived.StatePath)
			return machine.Removals(found), err
		},
		Run: func(ctx context.Context, h *HAProxyMachine) error { return h.Conn.Script(ctx, keepalived.Remove()) },
	}.Step(lb.Settings))
}

// RemoveBlock removes the managed block from HAProxy's file, and restores the sections that it has replaced. If HAProxy
// serves nothing else, it shuts it down.
func RemoveBlock(lb *LoadBalancer) step.Step {
	return lb.onHosts(machine.Cleanup[*HAProxyMachine]{
		Hosts: machine.Filter(lb.Hosts, (*HAProxyMachine).installed),
		Due: func(ctx context.Context, h *HAProxyMachine) ([]string, error) {
			plan, err := lb.client(h, h.certified).PlanRemoval(ctx)
			if err != nil || plan == nil {
				return nil, err
			}
			actions := []string{"remove the kubectl-ha block from " + lb.Config.ConfigPath}
			if plan.Restores {
				actions = append(actions, "restore your own sections from "+plan.Backup+", and delete that copy")
			} else if plan.Backup != "" {
				actions = append(actions, "leave your old sections in "+plan.Backup)
			}
			if !plan.Idle {
				return append(actions, "reload HAProxy"), nil
			}
			actions = append(actions, "stop and disable HAProxy, which serves nothing else")
			if h.Facts.UFW {
				actions = append(actions, "delete the ufw rules with the comment kubectl-ha")
			}
			return actions, nil
		},
		Run: func(ctx context.Context, h *HAProxyMachine) error {
			client := lb.client(h, h.certified)
			plan, err := client.PlanRemoval(ctx)
			if err != nil || plan == nil {
				return err
			}
			if plan.Backup != "" && !plan.Restores {
				lb.Report.Warn(fmt.Sprintf("%s: restoring your old sections could undo later edits, or break other sites: "+
					"if you need them, copy them from %s", h.Where(), plan.Backup))
			}
			return client.RemoveBlock(ctx, h.shutDown)
		},
	}.Step(lb.Settings))
}

// shutDown stops and disables HAProxy, and closes its ports in ufw. In firewalld, our rules look like the user's.
func (h *HAProxyMachine) shutDown(ctx context.Context) error {
	service := h.Conn.Service("haproxy")
	if err := errors.Join(service.Disable(ctx), service.Stop(ctx)); err != nil || !h.Facts.UFW {
		return err
	}
	if _, err := h.Conn.Output(ctx, shell.Script(ufwRevoke), nil); err != nil {
		return fmt.Errorf("deleting ufw's rules: %w", err)
	}
	return nil
}

// RemoveFiles removes the folder with the certificate of HAProxy's health checks, and the log of reboots.
func RemoveFiles(lb *LoadBalancer) step.Step {
	files := []string{machine.RunLog, path.Dir(haproxy.DefaultCAFile)}
	return lb.onHosts(machine.Cleanup[*HAProxyMachine]{
		Hosts: lb.Hosts,
		Due: func(ctx context.Context, h *HAProxyMachine) ([]string, error) {
			found, err := machine.Existing(ctx, h.Conn, files...)
			return machine.Removals(found), err
		},
		Run: func(ctx context.Context, h *HAProxyMachine) error {
			_, err := h.Conn.Output(ctx, shell.Remove(files...), nil)
			return err
		},
	}.Step(lb.Settings))
}
