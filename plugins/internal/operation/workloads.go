package operation

import (
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

// WarnOfWorkloads is for runs that differences between the controllers' manifests and charts must not prevent.
func (op *Operation) WarnOfWorkloads() {
	for _, f := range health.Removal(op.Snapshot) {
		op.Settings.Report.Warn(f.Error())
	}
}
