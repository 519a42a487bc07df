package haupdate

import (
	"context"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// reviveAPI returns the repair for an API that's down because an update was interrupted, or nil. That happens if the
// control plane can't tolerate a failure. The update then repeats its work.
func reviveAPI(cp *controlplane.ControlPlane) *repair {
	interrupted := machine.Filter(cp.Controllers(), func(m *controlplane.Controller) bool {
		return m.Seen.Unfinished() != nil && m.Seen.Unfinished().Command == "ha-update"
	})
	if len(interrupted) == 0 || cp.Seed.Seen.Serving() {
		return nil
	}
	r := &repair{}
	var lines []string
	for _, m := range interrupted {
		r.renews, lines = append(r.renews, m.Name()), append(lines, m.Name()+": restore its previous settings")
	}
	r.plan = "The API is down after an interrupted update. To make it work again:\n  " + strings.Join(lines, "\n  ") + "\n"
	reviveAll := func(ctx context.Context) error {
		return machine.Each(ctx, interrupted, 1, func(ctx context.Context, m *controlplane.Controller) error {
			return revive(ctx, cp, m)
		})
	}
	r.steps = []step.Step{{ID: "revive-api", Title: "Restore the previous settings", Detail: fixed(lines), Run: reviveAll}}
	return r
}

// revive starts a controller with its previous settings. If it has to keep the new k0s, which doesn't work with them, it
// tries those in the cluster file. The user may have corrected them.
func revive(ctx context.Context, cp *controlplane.ControlPlane, m *controlplane.Controller) error {
	service, err := m.K0s.Service(ctx, m.ServiceName())
	if err != nil || !service.Interrupted || cp.Seed.Ready(ctx) == nil { // another run may have finished since the prompt
		return err
	}
	if err := m.Stop(ctx); err != nil { // otherwise, a new etcd could upgrade its data while the old binary returns
		return err
	}
	upgraded, err := m.K0s.RestorePrevious(ctx, m.ServiceName())
	if err != nil {
		return err
	}
	if err = cp.RestartBroken(m, step.Step{}).Run(ctx, cp.Report); err == nil || !upgraded || ctx.Err() != nil {
		return err
	}
	cause, _, _ := strings.Cut(err.Error(), "\n")
	cp.Report.Info(cause + ": trying the settings in the cluster file")
	desired := cp.DesiredConfig(m).WithFieldsOf(m.Config, "spec.extensions") // the update asks before it changes charts
	if err := checkFields(desired.Changes(m.Config, nil)); err != nil {
		return err
	}
	if err := m.K0s.Reinstall(ctx, m.Installation("", cp.KeptFlags()...)); err != nil {
		return err
	}
	return cp.RestartBroken(m, step.Step{Run: m.ChangeConfig(desired).Run}).Run(ctx, cp.Report)
}
