package loadbalancer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
)

// Without a cluster file, each HAProxy keeps the settings that it has. They must not come from the ConfigMap
// kubectl-ha, nor from another load balancer.

// findBlockScript prints the files with the managed block that HAProxy's service has loaded.
const findBlockScript = `pid=$(systemctl show -p MainPID haproxy 2>/dev/null || cat /run/haproxy.pid 2>/dev/null)
tr '\0' '\n' 2>/dev/null <"/proc/${pid#MainPID=}/cmdline" | sed -n '/^-f$/{n;p;}' | while read -r path; do
	grep -ls '^[[:space:]]*# BEGIN kubectl-ha' "$path" "$path"/*.cfg
done
true`

// findConfig returns the path of the file with the managed block. If it finds none, it returns the given path.
func (h *HAProxyMachine) findConfig(ctx context.Context, path string) (string, error) {
	out, err := h.Conn.Output(ctx, shell.Script(findBlockScript), nil)
	found, _, _ := strings.Cut(out, "\n")
	return cmp.Or(found, path), err
}

// block returns the managed block that the host had during the inspection, or nil.
func (h *HAProxyMachine) block() *haproxy.Parsed {
	at, found, err := haproxy.FindBlock(h.cfg)
	if err != nil || !found {
		return nil
	}
	parsed, err := haproxy.ParseBlock(h.cfg[at.Start:at.End])
	if err != nil {
		return nil
	}
	return &parsed
}

// settings returns the settings of HAProxy on a host.
func (lb *LoadBalancer) settings(h *HAProxyMachine) haproxy.Spec {
	s := spec(lb.Config)
	if h.own != nil {
		s.Name, s.Bind, s.Balance, s.StatsListen = h.own.Name, h.own.Bind, h.own.Balance, h.own.StatsListen
		s.Check, s.CAFile, s.ClientFile = h.own.Check, h.own.CAFile, h.own.ClientFile
		s.ConfigPath = h.own.ConfigPath
	}
	return s
}

// Verify checks the hosts that the ConfigMap kubectl-ha names, because it can name any host. A host that isn't a load
// balancer of this control plane counts as unreachable.
func (lb *LoadBalancer) Verify(ctx context.Context, cp *controlplane.ControlPlane, ca string) {
	_ = lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error {
		if h.Entry.Line > 0 && !h.serves(ctx, cp, ca) { // otherwise, it comes from a flag
			h.Problem = h.At(fmt.Errorf("the ConfigMap %s lists it, but it has no HAProxy that's configured for this "+
				"cluster: run `kubectl ha-init -f FILE` to correct that", controlplane.ConfigMap))
		}
		return nil
	})
	lb.dropProblematic()
}

// serves reports whether the managed block is for this control plane. Without health checks that use the cluster's CA,
// only the servers show that.
func (h *HAProxyMachine) serves(ctx context.Context, cp *controlplane.ControlPlane, ca string) bool {
	block := h.block()
	if block == nil {
		return false
	}
	if block.Spec.CAFile != "" {
		text, _ := h.Conn.ReadFile(ctx, haproxy.DefaultCAFile) // without it, there's no fingerprint
		fingerprint, err := kube.Fingerprint(text)
		return err == nil && fingerprint == ca
	}
	return slices.ContainsFunc(block.Slots, func(slot haproxy.Slot) bool {
		return slices.ContainsFunc(cp.Controllers(), func(m *controlplane.Controller) bool {
			return !m.New && m.Address == slot.Address
		})
	})
}
