package update

import (
	"context"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/k0sconfig"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

// ReviveAPI carries out plan.ReviveAPI.
func (r *Updater) ReviveAPI(a plan.ReviveAPI) step.Step {
	return step.Step{Detail: fixed(describeRevival(a)), Run: func(ctx context.Context) error {
		return machine.Each(ctx, r.cp.FindAll(a.Hosts), 1, func(ctx context.Context, m *controlplane.Controller) error {
			return revive(ctx, r.cp, m)
		})
	}}
}

func describeRevival(a plan.ReviveAPI) []string {
	var lines []string
	for _, h := range a.Hosts {
		lines = append(lines, h.Name+": restore its previous settings")
	}
	return lines
}

// revive starts a controller with its previous settings. The controller has to keep a new k0s whose etcd has upgraded
// the data. If that k0s doesn't work with the previous settings, revive tries the settings in the cluster file, which
// the user may have corrected.
func revive(ctx context.Context, cp *controlplane.Scope, m *controlplane.Controller) error {
	service, err := m.K0s.Service(ctx, m.ServiceName())
	if err != nil || !service.Interrupted || cp.Seed.Ready(ctx) == nil { // an earlier rollback may have revived the API
		return err
	}
	if err := m.Stop(ctx); err != nil { // otherwise, a new etcd could upgrade its data while the old binary returns
		return err
	}
	upgraded, err := m.K0s.RestorePrevious(ctx, m.ServiceName())
	if err != nil {
		return err
	}
	if err = rollout.RestartBroken(cp, m, step.Step{}).Run(ctx, cp.Report); err == nil || !upgraded || ctx.Err() != nil {
		return err
	}
	cause, _, _ := strings.Cut(err.Error(), "\n")
	cp.Report.Info(cause + ": trying the settings in the cluster file")
	desired := k0sconfig.Desired(cp, m).WithFieldsOf(m.Config, "spec.extensions") // the update asks before it changes charts
	if err := checkFields(desired.Changes(m.Config, nil)); err != nil {
		return err
	}
	if err := m.K0s.Reinstall(ctx, m.Installation("", k0sconfig.KeptFlags(cp)...)); err != nil {
		return err
	}
	return rollout.RestartBroken(cp, m, step.Step{Run: m.ChangeConfig(desired).Run}).Run(ctx, cp.Report)
}
