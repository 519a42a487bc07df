package haupdate

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// failedControllers returns the controllers on which k0s fails in a way that its settings or a restart can repair.
func failedControllers(s *health.Snapshot) []string {
	var names []string
	if slices.ContainsFunc(s.Controllers, func(c health.Controller) bool { return c.Unfinished() != nil }) {
		return nil // they may fail because of that command, and the settings in the file may be its problem
	}
	findings := health.Diagnose(s).Findings.Of(health.Problem)
	for _, f := range findings.With(health.APIServerDown, health.EtcdDown, health.ConfigInvalid, health.ServiceMissing) {
		names = append(names, f.Hosts...)
	}
	return names
}

// restartFailed gives failed controllers the settings in the cluster file, and restarts k0s there. The update itself
// couldn't, because it only restarts a controller while all others work. Without --restart, this leaves out those that
// already have these settings. If none is left, it returns nil.
func restartFailed(ctx context.Context, op *operation.Operation, s *health.Snapshot, restart bool) (*repair, error) {
	cp, names := op.ControlPlane, failedControllers(s)
	if len(names) == 0 {
		return nil, nil
	}
	d, _ := drift.Compare(ctx, cp, nil, cp.Parallel) // the update reports the hosts that can't be compared
	updates := slices.DeleteFunc(slices.Clone(d.Controllers), func(u *drift.Update) bool {
		u.Upgrade = "" // a new version needs a healthy control plane
		u.Install = u.Installation("", cp.KeptFlags()...)
		u.Ignore(nil)
		return !slices.Contains(names, u.Name()) || len(u.Changes) == 0 && u.Installed() && !restart
	})
	if len(updates) == 0 {
		return nil, nil
	}
	problems := machine.Problems(machine.Each(ctx, updates, cp.Parallel, checkRepair))
	if err := op.Preflight(ctx, append(problems, checkEncryption(ctx, cp, d.Controllers)...)); err != nil {
		return nil, err
	}
	cp.MarkVoters(s.Etcd.Members)
	// A healthy etcd member can only restart once the failed ones are back.
	slices.SortStableFunc(updates, func(a, b *drift.Update) int {
		return urgency(s.Etcd, a.Controller) - urgency(s.Etcd, b.Controller)
	})
	static := slices.DeleteFunc(slices.Clone(updates), (*drift.Update).UsesObject) // a repair doesn't change the object
	r := &repair{losses: planLosses(installedReleases(s), &drift.Dynamic{}, static)}
	var controllers []*controlplane.Controller
	var lines []string
	for _, u := range updates {
		controllers, r.renews = append(controllers, u.Controller), append(r.renews, u.Name())
		lines = append(lines, drift.Table(u.Name()+": restart k0s", u.Changes))
	}
	r.plan = "k0s doesn't work on " + health.List(r.renews) + ". To repair that:\n" + strings.Join(lines, "\n") + "\n"
	restartAll := func(ctx context.Context) error {
		for _, u := range updates {
			if hasRecovered(ctx, s, u.Controller) { // it has clients again, so the update has to drain it
				r.renews = slices.DeleteFunc(r.renews, func(name string) bool { return name == u.Name() })
				continue
			}
			a := newAttempt(cp, u, nil)
			write := step.Step{Title: "changing its settings", Run: func(ctx context.Context) error { return a.At(a.write(ctx)) }}
			restart := cp.RestartFailed(u.Controller, write)
			restart.Change.Offline = step.Step{Run: a.writeManifests}
			restart.Host.Await = []step.Step{awaitPeerPort(cp, u.Controller)} // its API server may need the next restart
			if err := restart.Run(ctx, cp.Report); err != nil {
				return err
			}
		}
		return nil
	}
	r.steps = []step.Step{
		{ID: "restart-failed", Title: "Restart the failed controllers", Detail: fixed(lines), Run: restartAll},
		controlplane.AwaitRepaired("Wait for the controllers", cp, controllers),
	}
	return r, nil
}

// hasRecovered reports whether a controller's API server or etcd was down in the snapshot, and works now.
func hasRecovered(ctx context.Context, s *health.Snapshot, m *controlplane.Controller) bool {
	down := health.Diagnose(s).Findings.With(health.APIServerDown, health.EtcdDown)
	wasDown := slices.ContainsFunc(down, func(f health.Finding) bool { return slices.Contains(f.Hosts, m.Name()) })
	return wasDown && m.Ready(ctx) == nil
}

// checkRepair returns an error if a failed controller can't get the settings in the cluster file.
func checkRepair(ctx context.Context, u *drift.Update) error {
	if u.Controller.Config != nil { // otherwise, every field seems to change
		if err := checkChanges(u); err != nil {
			return err
		}
	}
	return errors.Join(checkConfig(ctx, u, u.K0s.Binary, u.Config.ComponentArgs()), checkFiles(ctx, u))
}
