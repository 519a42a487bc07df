package operation

import (
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
)

// CheckRestarts returns the reasons why ha-init or ha-join must not restart running controllers, to give them an
// externalAddress or new unicast peers. A control plane that can't tolerate a failure still gets its new peer, because
// that may replace a dead controller. If the run isn't refused, CheckRestarts warns instead.
func (op *Operation) CheckRestarts() []error {
	cp := op.ControlPlane
	converts := slices.ContainsFunc(cp.MissingExternalAddress(), (*controlplane.Controller).Active)
	restarts := converts || cp.ChangesPeers() && etcd.Tolerates(etcd.Voters(op.Snapshot.Etcd.Members)) > 0
	findings := health.LeaderChange(op.Snapshot)
	if !restarts || len(findings) == 0 {
		op.WarnOfWorkloads()
		return nil
	}
	for i, f := range findings {
		if converts && len(f.Otherwise) > 0 { // ha-update would ask for ha-init first
			findings[i].Fix, findings[i].Otherwise = f.Otherwise, nil
		}
	}
	return findings.Errors()
}

// WarnOfWorkloads is for runs that differences between the controllers' manifests and charts must not prevent.
func (op *Operation) WarnOfWorkloads() {
	for _, f := range health.Removal(op.Snapshot) {
		op.Settings.Report.Warn(f.Error())
	}
}
