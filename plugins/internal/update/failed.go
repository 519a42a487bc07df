package update

import (
	"context"
	"errors"

	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/k0sconfig"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

// RestartFailed carries out plan.RestartFailed.
func (r *Updater) RestartFailed(action plan.RestartFailed) step.Step {
	cp, updates := r.cp, r.repairs(action.Hosts)
	return step.Step{Detail: fixed(describeRepairs(updates)), Run: func(ctx context.Context) error {
		for _, u := range updates {
			if u.In(action.Down) && u.Controller.Ready(ctx) == nil {
				continue
			}
			a := newAttempt(cp, u, nil)
			restart := rollout.RestartFailed(cp, u.Controller, a.writeStep())
			restart.Change.Offline = step.Step{Run: a.writeManifests}
			restart.Host.Await = []step.Step{awaitPeerPort(cp, u.Controller)} // its API server may need the next restart
			if err := restart.Run(ctx, cp.Report); err != nil {
				return err
			}
		}
		return nil
	}}
}

// RestartDown carries out plan.RestartDown.
func (r *Updater) RestartDown(a plan.RestartDown) step.Step {
	cp := r.cp
	return step.Step{Run: func(ctx context.Context) error {
		for _, m := range cp.FindAll(a.Hosts) {
			if m.Ready(ctx) == nil {
				continue
			}
			restart := rollout.RestartFailed(cp, m, step.Step{})
			restart.Host.Await = []step.Step{awaitPeerPort(cp, m)} // its API server may need the next restart
			if err := restart.Run(ctx, cp.Report); err != nil {
				return err
			}
		}
		return nil
	}}
}

// repairs returns what a repair changes on these controllers.
func (r *Updater) repairs(hosts []plan.Host) []*drift.Update { return r.forRepair(r.updates(hosts)) }

func (r *Updater) forRepair(updates []*drift.Update) []*drift.Update {
	repairs := make([]*drift.Update, len(updates))
	for i, u := range updates {
		repairs[i] = u.ForRepair(k0sconfig.KeptFlags(r.cp))
	}
	return repairs
}

func describeRepairs(updates []*drift.Update) []string {
	var lines []string
	for _, u := range updates {
		lines = append(lines, drift.Table(u.Name()+": restart k0s", u.Changes))
	}
	return lines
}

// CheckRepair returns the reasons why the failed controllers can't get the settings in the cluster file.
func (r *Updater) CheckRepair(ctx context.Context, p plan.Plan) []error {
	a, _ := plan.Find[plan.RestartFailed](p)
	problems := machine.Problems(machine.Each(ctx, r.repairs(a.Hosts), r.cp.Parallel, checkRepair))
	return append(problems, checkEncryption(ctx, r.cp, r.forRepair(r.voters()))...)
}

func checkRepair(ctx context.Context, u *drift.Update) error {
	if u.Controller.Config != nil { // otherwise, every field seems to change
		if err := checkImmutable(u); err != nil {
			return err
		}
	}
	return errors.Join(checkConfig(ctx, u, u.K0s.Binary, u.Config.ComponentArgs()), checkFiles(ctx, u))
}
