package loadbalancer

import (
	"context"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/keepalived"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// CheckUnlisted returns an error for each of these hosts that isn't in the cluster file, but can still take the virtual
// address. Once the listed hosts stop sending it VRRP packets, it would do so. CheckUnlisted only warns about hosts that
// it can't inspect. It changes nothing, because the user hasn't named these hosts.
func (lb *LoadBalancer) CheckUnlisted(ctx context.Context, entries []*config.HAProxyEntry,
	connect machine.ConnectFunc) []error {
	file := *lb.Config
	file.Hosts = machine.Filter(entries, func(h *config.HAProxyEntry) bool { return !lb.Config.HasHost(h.Address()) })
	unlisted := New(lb.Settings, &file)
	defer unlisted.Close()
	unlisted.Inspect(ctx, connect)
	for _, h := range unlisted.Unreachable {
		lb.Report.Warn(fmt.Sprintf("%v: it's no longer in the cluster file. If it comes back, and has the file %s, run "+
			"this on it: %s", h.Problem, keepalived.IncludedPath, keepalived.LeaveCommand))
	}
	return machine.Problems(unlisted.Each(ctx, func(_ context.Context, h *HAProxyMachine) error {
		if slices.ContainsFunc(lb.Hosts, h.isSameMachine) { // the cluster file has another name for it
			return nil
		}
		i := slices.IndexFunc(h.virtual, lb.isOurs)
		if i < 0 {
			return nil
		}
		return fmt.Errorf("it's no longer in the cluster file, but can still take the address %s: list it again with "+
			"`reset: true`, or run this on it: %s", h.virtual[i], keepalived.LeaveCommand)
	}))
}

func (h *HAProxyMachine) isSameMachine(other *HAProxyMachine) bool {
	return h.Facts.MachineID == other.Facts.MachineID && h.Facts.Hostname == other.Facts.Hostname
}
