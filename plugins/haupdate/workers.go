package haupdate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

// chooseWorkers leaves out the workers that can't be updated now, and adds a restart for those that need one.
func chooseWorkers(op *operation.Operation, d *drift.Drift) {
	skip := func(problem error) {
		op.Settings.Report.Warn(fmt.Sprintf("%v: continuing without this worker", problem))
	}
	op.WarnOfMaintenance()
	for _, m := range op.Workers {
		switch {
		case m.Part == machine.Ignored:
		case !m.Inspected:
			skip(m.Problem)
		case m.New:
			skip(m.At(errors.New("`kubectl ha-init` hasn't added it yet")))
			m.Part = machine.Ignored
		}
	}
	d.Workers = slices.DeleteFunc(d.Workers, func(u *drift.Update) bool {
		if !u.Starts() && !u.Service.Interrupted { // someone may be working on the host
			op.Settings.ContinueWithout(u.Machine, errors.New("k0s isn't running"))
		}
		if to, err := k0s.ParseVersion(u.Upgrade); err == nil { // one worker mustn't block all other hosts
			if err := u.CheckUpgrade(to); err != nil {
				op.Settings.ContinueWithout(u.Machine, err)
			}
		}
		return !u.Works()
	})
	if changesWorkerConfig(d) {
		for _, u := range d.Workers {
			u.Changes = append(u.Changes, drift.Change{Where: "k0s", Text: "restart with the new configuration"})
		}
	}
}

// changesWorkerConfig reports whether a setting changes that workers get from the controllers. They only read it when
// k0s starts.
func changesWorkerConfig(d *drift.Drift) bool {
	fields := slices.Clone(d.Dynamic.Fields)
	for _, u := range d.Controllers {
		fields = append(fields, u.Fields...)
	}
	return slices.ContainsFunc(fields, func(c config.Change) bool {
		return slices.ContainsFunc([]string{"spec.workerProfiles", "spec.featureGates",
			"spec.network.nodeLocalLoadBalancing", "spec.images.pause", "spec.network.clusterDomain"},
			func(prefix string) bool { return strings.HasPrefix(c.Path, prefix) })
	})
}

// markWorkers starts the update of workers that need a restart because of the controllers' settings. Once the
// controllers are updated, nothing else would show that to a later run.
func markWorkers(title string, s *machine.Settings, d *drift.Drift) step.Step {
	return step.Step{
		ID:    "mark-workers",
		Title: title,
		Skip: func(context.Context) (string, error) {
			if len(d.Workers) == 0 || !changesWorkerConfig(d) {
				return "their configuration stays the same", nil
			}
			return "", nil
		},
		Run: func(ctx context.Context) error {
			return each(ctx, s, d.Workers, func(ctx context.Context, u *drift.Update) error {
				return u.K0s.KeepPrevious(ctx, u.ServiceName())
			})
		},
	}
}

// batchSize returns how many workers can restart at the same time.
func batchSize(workers int) int { return max(1, workers/10) }

// updateWorkers updates the workers in batches.
func updateWorkers(title string, cp *controlplane.ControlPlane, workers []*drift.Update,
	drain operation.DrainFlags) step.Step {
	return step.Step{
		ID:     "update-workers",
		Title:  title,
		Skip:   step.SkipIfNone(func() []*drift.Update { return drift.Changed(workers) }, "nothing has changed"),
		Detail: func(ctx context.Context) ([]string, error) { return detail(ctx, workers) },
		Run: func(ctx context.Context) error {
			nodes, err := cp.Nodes(ctx)
			if err != nil {
				return err
			}
			return inBatches(ctx, workers, func(ctx context.Context, u *drift.Update) error {
				return updateWorker(ctx, cp, newAttempt(cp, u, nodes), drain)
			})
		},
	}
}

// inBatches calls update for the workers that change, and stops after a batch with an error. Until the new settings
// work on one worker, each batch only has one. If update continues without a worker, the others continue.
func inBatches(ctx context.Context, workers []*drift.Update, update func(context.Context, *drift.Update) error) error {
	rest := slices.DeleteFunc(drift.Changed(workers), func(u *drift.Update) bool { return u.Part == machine.Failed })
	for size := 1; len(rest) > 0; {
		batch := rest[:min(size, len(rest))]
		rest = rest[len(batch):]
		if err := host.Each(ctx, batch, 0, update); err != nil {
			return withRest(err, rest)
		}
		if batch[0].Part != machine.Failed {
			size = batchSize(len(workers))
		}
	}
	return nil
}

// updateWorker only returns an error if the new settings may be its cause. After other problems, such as a Node that
// can't be drained, the run continues without the worker.
func updateWorker(ctx context.Context, cp *controlplane.ControlPlane, a *attempt, flags operation.DrainFlags) error {
	restart := &rollout.Rollout{
		Host:   rollout.Host{Name: a.Name()},
		Change: rollout.Change{Apply: step.Step{Title: "restarting k0s", Run: a.RestartK0s}},
	}
	if a.node.Name != "" {
		// Even without a drain, an interrupted run may have left the Node cordoned.
		drain := controlplane.DrainNode("draining its Node", cp, a.node.Name, flags.Drain)
		if !needsDrain(a.Update, a.node, flags) {
			drain.Title, drain.Run = "", nothing
		}
		restart.Host.Drain = drain
	}
	err := a.run(ctx, restart)
	wasBroken := restart.Unfinished() && !a.node.Ready && !a.node.NoNetwork // the previous settings don't work either
	if err == nil || ctx.Err() != nil || restart.Tried() && !wasBroken {
		return err
	}
	cp.ContinueWithout(a.Machine, err)
	return nil
}

func nothing(context.Context) error { return nil }
