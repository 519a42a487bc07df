package operation

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Converge is like Run, for steps that often have nothing to do. It first asks all of them at the same time, so their
// Skip functions have to allow that. If none is due and the cluster is healthy, it needs no lock.
func (op *Operation) Converge(ctx context.Context, steps []step.Step,
	confirm func(context.Context, *cli.Confirmer) error, summary func(io.Writer, step.Result)) error {
	done, idle := op.survey(ctx, steps, op.Health())
	if !idle {
		return op.Run(ctx, steps, confirm, summary)
	}
	op.warnOfSyncerProblems(op.Snapshot.Objects.Syncer)
	result, err := step.Run(ctx, done, op.Settings.Report)
	if err != nil {
		return err
	}
	return op.finish(result, summary)
}

// survey reports whether there's nothing to do, and returns steps that only say so. In doubt, there's something to do.
func (op *Operation) survey(ctx context.Context, steps []step.Step, checks []Check) (done []step.Step, idle bool) {
	if op.Options.DryRun == "client" || !op.settled() {
		return nil, false
	}
	k, err := op.ControlPlane.API(ctx)
	if err != nil {
		return nil, false
	}
	done = slices.Clone(steps)
	questions := []func() error{func() error { return k.CheckUnlockedSince(ctx, op.began) }}
	for i, c := range checks {
		questions = append(questions, func() error {
			text, err := c.Run(ctx)
			checks[i].Run = func(context.Context) (string, error) { return text, nil }
			return err
		})
	}
	for i, s := range steps {
		switch {
		case s.ID == verifyID:
			done[i] = Verify(s.ID, s.Title, op.Settings, checks...)
		case s.Skip == nil:
			return nil, false
		default:
			questions = append(questions, func() error {
				reason, err := s.Skip(ctx)
				done[i] = s.SkipIf(func() string { return reason })
				if reason == "" {
					return errDue
				}
				return err
			})
		}
	}
	return done, host.Each(ctx, questions, 0, func(_ context.Context, ask func() error) error { return ask() }) == nil
}

// verifyID is the ID of the step that runs the checks from Health.
const verifyID = "verify"

var errDue = errors.New("a step has something to do")

// settled reports whether all hosts are in the cluster, k0s is running on the controllers, and no recovery is
// unfinished.
func (op *Operation) settled() bool {
	unsettled := func(m *controlplane.Controller) bool { return !m.Voter || !m.Running() || m.Checkpoint != nil }
	cp := op.ControlPlane
	return len(cp.Unlisted) == 0 && len(machine.FilterNew(op.Hosts())) == 0 &&
		!slices.ContainsFunc(cp.Controllers(), unsettled)
}

// CheckAll runs independent checks at the same time, and returns their problems in order.
func CheckAll(checks ...func() []error) []error {
	problems := make([][]error, len(checks))
	var checking sync.WaitGroup
	for i, check := range checks {
		checking.Go(func() { problems[i] = check() })
	}
	checking.Wait()
	return slices.Concat(problems...)
}
