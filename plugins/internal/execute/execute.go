// Package execute connects the loop to real hosts. It has one function for each action and each check of package plan:
// see actions.go and checks.go.
package execute

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/loop"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/syncerinstall"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/update"
)

// Inputs are the files and flags that actions need, but that make no difference to the plan.
type Inputs struct {
	Kubeconfig   Kubeconfig        // for plan.Kubeconfig
	AdoptHAProxy bool              // plan.ReservedServers replaces existing HAProxy sections without a question
	Entries      operation.Entries // for plan.FileEntries
	Backup       *backup.File      // for a restore
	KeepVersion  bool              // a restore doesn't install the backup's k0s version
	Removal      RemovalInputs
	Rollout      RolloutInputs
}

// Executor implements loop.Cluster.
type Executor struct {
	Inputs
	op    *operation.Operation
	goal  plan.Goal
	state *health.Snapshot // the latest one
	found findings
	locks locks
	done  progress

	removed RemovalOutcome
}

// findings are what checks have found out for the actions, such as where a host gets k0s from.
type findings struct {
	release *machine.Release
	syncer  *syncerinstall.Installation
	restore restoration
	update  *update.Updater
}

// progress is what the run has done so far.
type progress struct {
	result step.Result
	// changedData is set once an action has begun to change etcd's data. From then on, there's no rollback.
	changedData bool
	// failedWorkers has the errors of workers that the stage before the last one has continued without.
	failedWorkers []error
	incomplete    []error  // see plan.Stage
	rebooted      []string // names of hosts
	predicted     *health.Snapshot
}

// New returns an executor for the hosts of an operation.
func New(op *operation.Operation, inputs Inputs) *Executor { return &Executor{Inputs: inputs, op: op} }

// Command is what a command adds to the loop.
type Command struct {
	Goal plan.Goal
	// Warn shows the command's own warnings about a plan, even in a dry run. It can be nil.
	Warn func(context.Context, plan.Plan)
	// Confirm asks whether the plan may run, after it has called PrintConsequences. If it's nil, there's no question.
	Confirm func(context.Context, *cli.Confirmer, plan.Plan) error
	// Summary prints the outcome. The plan is the one that the user has confirmed, or nil if there was nothing to do.
	Summary func(io.Writer, plan.Plan, step.Result)
}

// Run plans, asks, runs the plan, and prints the summary. With --dry-run, it only prints the plan.
func (e *Executor) Run(ctx context.Context, c Command) error {
	op := e.op
	e.goal = c.Goal
	p, err := loop.Plan(ctx, e, c.Goal)
	switch {
	case err != nil:
		return err
	case len(p.Actions()) == 0:
		if len(p) > 0 && op.Options.DryRun != "client" {
			e.done.incomplete = p[0].Incomplete
		}
		op.ReleaseLeftoverLease(ctx)
		return e.finish(c, nil)
	}
	op.WarnOfSyncerProblems(e.state.Objects.Syncer)
	if c.Warn != nil {
		c.Warn(ctx, p)
	}
	if op.Options.DryRun == "client" {
		return e.printPlan(ctx, p)
	}
	if skipped, idle := e.survey(ctx, p); idle {
		if _, err := step.Run(ctx, skipped, op.Settings.Report); err != nil {
			return err
		}
		e.done.incomplete = p[0].Incomplete
		return e.finish(c, p)
	}

	if err := e.confirm(ctx, c, p); err != nil {
		return err
	}
	if err := loop.Apply(ctx, e, c.Goal, p); err != nil {
		return e.explain(err)
	}
	if !e.HasChanged() {
		p = nil
	}
	if e.locks.syncerWaits {
		op.AwaitSyncer(ctx)
	}
	err = e.finish(c, p)
	if err == nil && checksPredictions() {
		_, _ = e.Observe(ctx) // the command has succeeded, even if there's nothing to compare
	}
	return err
}

func (e *Executor) confirm(ctx context.Context, c Command, p plan.Plan) error {
	if err := e.confirmAdoption(ctx, p); err != nil {
		return err
	}
	confirmer := e.op.Options.Confirmer()
	switch {
	case c.Confirm != nil:
		return c.Confirm(ctx, confirmer, p)
	case len(p.Consequences()) == 0:
		return nil
	}
	return e.op.Settings.Report.Prompt(func() error {
		PrintConsequences(confirmer.Out, p)
		return nil
	})
}

// confirmAdoption asks before the plan replaces HAProxy sections that the user has written.
func (e *Executor) confirmAdoption(ctx context.Context, p plan.Plan) error {
	if !slices.Contains(p.Actions(), plan.Action(plan.ReservedServers)) {
		return nil
	}
	return e.op.LoadBalancer.ConfirmAdoption(ctx, e.op.Options.Confirmer(), e.AdoptHAProxy, e.op.ControlPlane.AllServers)
}

// PrintConsequences prints what the user has to know before the plan runs.
func PrintConsequences(out io.Writer, p plan.Plan) {
	for _, c := range p.Consequences() {
		fmt.Fprintln(out, c)
	}
}

// finish prints the summary. It returns an error if the run has left out a part of the goal.
func (e *Executor) finish(c Command, p plan.Plan) error {
	err := e.op.Finish(e.done.result, func(out io.Writer, result step.Result) { c.Summary(out, p, result) })
	return errors.Join(slices.Concat([]error{err}, e.done.failedWorkers, e.done.incomplete)...)
}

// explain gives an error of the loop its exit code, and its cause if that's a lost lock.
func (e *Executor) explain(err error) error {
	if _, changed := errors.AsType[*loop.ChangedError](err); changed {
		return cli.Refuse("%w", err)
	}
	return operation.Explain(err, e.locks.lost)
}

// HasChanged reports whether a stage has run to its end.
func (e *Executor) HasChanged() bool { return e.done.result.Steps > 0 }

// State returns the state from which the latest plan was made.
func (e *Executor) State() *health.Snapshot { return e.state }

// Observe implements loop.Cluster.
func (e *Executor) Observe(ctx context.Context) (*health.Snapshot, error) {
	if e.state != nil { // otherwise, the operation has just connected
		if e.done.predicted != nil {
			e.done.failedWorkers = e.failedWorkers()
			e.op.ResetWaits()
		}
		if err := e.op.Reinspect(ctx); err != nil {
			return nil, err
		}
	}
	e.state = e.op.State(ctx)
	e.locks.hide(e.state)
	if predicted := e.done.predicted; predicted != nil && checksPredictions() {
		for _, line := range plan.Differences(predicted, e.state) {
			fmt.Fprintln(e.op.Options.ErrOut, "wrong prediction:", line) // after the last stage, the progress has ended
		}
	}
	e.done.predicted = nil
	return e.state, e.observeForGoal(ctx)
}

// checksPredictions reports whether the command compares each stage's predicted state with the observed one. The
// end-to-end tests turn that on, because the simulator is only as good as the effects of the actions.
func checksPredictions() bool { return os.Getenv("KUBECTL_HA_CHECK_PREDICTIONS") != "" }

// failedWorkers returns an error for each worker that a stage has continued without. The next stage doesn't repeat what
// has failed, so the fix is another command.
func (e *Executor) failedWorkers() []error {
	var errs []error
	for _, m := range e.op.Workers {
		if m.Part == machine.Failed {
			errs = append(errs, fmt.Errorf("%w: fix that, restart k0s there, and run `%s`", m.Problem,
				e.op.Options.WithClusterFlags("kubectl ha-update")))
		}
	}
	return errs
}

// Execute implements loop.Cluster.
func (e *Executor) Execute(ctx context.Context, p plan.Plan) error {
	stage := p[0]
	if err := e.use(stage.Scope); err != nil {
		return err
	}
	if err := e.confirmAdoption(ctx, p[:1]); err != nil { // the stage's checks may have found more
		return err
	}
	before := e.done.result
	numbers := step.Numbered{
		Observer: e.op.Settings.Report, Before: before.Steps, After: len(p.Actions()) - len(stage.Actions),
	}
	result, err := step.Run(ctx, e.steps(stage.Actions), numbers)
	if err != nil {
		e.locks.lost = context.Cause(ctx)
		return err
	}
	e.done.result = step.Result{Steps: before.Steps + result.Steps, Changed: before.Changed + result.Changed}
	e.done.predicted = plan.After(e.state, stage.Actions...)
	e.done.incomplete = append(e.done.incomplete, stage.Incomplete...)
	if stage.Last && !e.locks.lease {
		e.releaseAbandonedLease(ctx)
	}
	if stage.Last && !stage.Scope.WithoutAPI {
		e.handOver(ctx)
	}
	return nil
}

// use makes the steps work on the hosts in a scope.
func (e *Executor) use(scope plan.Scope) error {
	cp := e.op.ControlPlane
	e.includeAll()
	for _, m := range e.machines(scope.Tolerated) {
		m.Part = machine.Tolerated
	}
	for _, m := range e.machines(scope.Ignored) {
		m.Part = machine.Ignored
	}
	for _, m := range e.Controllers(scope.Leaving) {
		m.Part = machine.Leaving
	}
	if seed := cp.Find(scope.Seed.ID); seed != nil {
		cp.SetSeed(seed)
	}
	if scope.Members == nil {
		return nil
	}
	return cp.SetMembers(scope.Members)
}

func (e *Executor) includeAll() {
	e.op.ControlPlane.IncludeAll()
	for _, m := range e.op.Workers {
		m.Part = machine.Included
	}
}

// Controllers returns the connections to the controllers among the hosts.
func (e *Executor) Controllers(hosts []plan.Host) []*controlplane.Controller {
	var found []*controlplane.Controller
	for _, h := range hosts {
		if m := e.op.ControlPlane.Find(h.ID); m != nil {
			found = append(found, m)
		}
	}
	return found
}

// controller returns the connection to the only host of an action.
func (e *Executor) controller(on plan.On) *controlplane.Controller { return e.Controllers(on.Hosts)[0] }

// machines returns the connections to the hosts, controllers first.
func (e *Executor) machines(hosts []plan.Host) []*machine.Machine {
	workers := machine.Filter(e.op.Workers, func(m *machine.Machine) bool { return isAmong(m, hosts) })
	return append(controlplane.Machines(e.Controllers(hosts)), workers...)
}

func isAmong(m *machine.Machine, hosts []plan.Host) bool {
	return plan.Host{ID: m.Entry.Conn.ID()}.In(hosts)
}
