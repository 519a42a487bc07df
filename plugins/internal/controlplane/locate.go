package controlplane

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// locate finds the addresses that the cluster uses for unreachable controllers, if the file only says how to connect to
// them. Without these addresses, we can't tell which etcd members they are. The ConfigMap kubectl-ha has them from
// earlier runs.
func (cp *ControlPlane) locate(ctx context.Context) {
	lost := machine.Filter(cp.Unreachable(), func(m *Controller) bool { return m.Entry.PrivateAddress == "" })
	witness := cp.witness()
	if len(lost) == 0 || witness == nil || !witness.Seen.Serving() {
		return
	}
	ctx, cancel := cp.WithRequestTimeout(ctx)
	defer cancel()
	k, err := witness.API(ctx)
	if err != nil {
		return // later steps need the API and report that
	}
	text, err := k.SavedFile(ctx)
	if err != nil {
		cp.Report.Warn(fmt.Sprintf("couldn't look up the addresses of unreachable controllers: %v", err))
		return
	}
	saved, err := config.ParseConfigMap(ConfigMap, []byte(text))
	if err != nil {
		return // a later step replaces it
	}
	for _, m := range lost {
		for _, h := range saved.Cluster.Controllers() {
			address, err := netip.ParseAddr(h.Address())
			// Otherwise, whoever can write the ConfigMap could make ha-eject remove a working controller's member.
			unused := !slices.ContainsFunc(cp.Controllers(), func(other *Controller) bool { return other.Address == address })
			if err == nil && unused && h.Conn.LeadsTo(m.Entry.Conn) {
				m.Address, m.Seen.Address = address, address
			}
		}
	}
}
