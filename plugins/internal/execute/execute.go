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
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/loop"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/join"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/syncerinstall"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/update"
)

// Inputs are the files and flags that actions need, but that make no difference to the plan.
type Inputs struct {
	Kubeconfig   options.KubeconfigFile // for plan.Kubeconfig
	AdoptHAProxy bool                   // plan.ReservedServers replaces existing HAProxy sections without a question
	Entries      options.Entries        // for plan.FileEntries
	Backup       *backup.File           // for a restore
	KeepVersion  bool                   // a restore doesn't install the backup's k0s version
	Authorities  k0s.Files              // the user's own CAs for a rotation
	Removal      RemovalInputs
	Rollout      RolloutInputs
}

// Executor implements loop.Cluster.
type Executor struct {
	Inputs
	command  string // for messages, such as "kubectl ha init"
	options  *options.Options
	observer *observe.Observer
	goal     plan.Goal

	// The stage that was checked last, and its hosts. After an observation, the stage is empty, and has all hosts.
	stage   plan.Stage
	cp      *controlplane.Scope
	lb      *loadbalancer.LoadBalancer
	updater *update.Updater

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
	files   join.Files
	drift   *drift.Drift
}

// progress is what the run has done so far.
type progress struct {
	result step.Result
	// changedData is set once an action has begun to change etcd's data. From then on, there's no rollback.
	changedData bool
	// failedWorkers has the errors of workers that the stages before the last one have continued without.
	failedWorkers []error
	incomplete    []error         // see plan.Stage
	warned        []string        // the warnings of stages that the user has seen
	rebooted      []string        // names of hosts
	verified      *health.Objects // the Nodes at the end of plan.VerifyCluster
	executed      []plan.Action   // since the latest observation
}

// New returns an executor for the hosts of an observer. The command is for messages, such as "kubectl ha init".
func New(command string, observer *observe.Observer, inputs Inputs) *Executor {
	e := &Executor{Inputs: inputs, command: command, options: observer.Options, observer: observer}
	e.useAll()
	return e
}

// Command is what a command adds to the loop.
type Command struct {
	Goal plan.Goal
	// Warn shows the command's own warnings about a plan, even in a dry run. It can be nil.
	Warn func(context.Context, plan.Plan)
	// DryRun prints a plan that has actions. If it's nil, a dry run prints the steps.
	DryRun func(context.Context, plan.Plan) error
	// Confirm asks whether the plan may run, after it has shown the Consequences. If it's nil, there's no question.
	Confirm func(context.Context, *cli.Confirmer, plan.Plan) error
	// Summary prints the outcome. The plan is the one that the user has confirmed, or nil if there was nothing to do.
	Summary func(io.Writer, plan.Plan, step.Result)
}

// Run plans, asks, runs the plan, and prints the summary. With --dry-run, it only prints the plan.
func (e *Executor) Run(ctx context.Context, c Command) error {
	e.goal = c.Goal
	var p plan.Plan
	err := e.preflight(ctx, func() (err error) { p, err = loop.Plan(ctx, e, c.Goal); return err })
	switch {
	case err != nil:
		return err
	case len(p.Actions()) == 0:
		if len(p) > 0 && e.options.DryRun != "client" {
			e.done.incomplete = p[0].Incomplete
		}
		e.ReleaseLeftoverLease(ctx)
		return e.finish(c, nil)
	}
	e.warnOfSyncerProblems(e.cp.State.Objects.Syncer)
	if c.Warn != nil {
		c.Warn(ctx, p)
	}
	switch {
	case e.options.DryRun != "client":
	case c.DryRun != nil:
		return c.DryRun(ctx, p)
	default:
		return e.PrintSteps(ctx, p)
	}
	if skipped, idle := e.survey(ctx, p); idle {
		if _, err := step.Run(ctx, skipped, e.cp.Report); err != nil {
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
	e.ReleaseLeftoverLease(ctx) // the loop may have ended without a last stage
	if !e.HasChanged() {
		p = nil
	}
	if e.locks.syncerWaits {
		e.awaitSyncer(ctx)
	}
	err = e.finish(c, p)
	if err == nil && checksPredictions() {
		_, _ = e.Observe(ctx) // the command has succeeded, even if there's nothing to compare
	}
	return err
}

// Preflight returns an error with the problems that a function finds in the state. It's for commands that have to look
// something up before they know their goal.
func (e *Executor) Preflight(ctx context.Context, find func(*health.Snapshot) []error) error {
	return e.preflight(ctx, func() error {
		s, err := e.Observe(ctx)
		if err != nil {
			return err
		}
		return cli.Preflight(find(s))
	})
}

// preflight calls check, which observes the cluster and looks for problems. The work of another running command can
// look like a problem, and the suggested fix would harm that work. So if check finds problems, preflight locks the
// controllers, and calls check again.
func (e *Executor) preflight(ctx context.Context, check func() error) error {
	problems := check()
	if _, refused := errors.AsType[*cli.RefusedError](problems); !refused || !e.cp.Existed() {
		return problems
	}
	defer e.Unlock()
	err := e.lockControllers(ctx)
	_, busy := errors.AsType[*host.LockedError](err)
	switch {
	case busy, err != nil && e.locks.controllers: // another command is running, or has changed the cluster file
		return err
	case err != nil: // the problems may be why a host can't be locked
		return problems
	case e.options.DryRun == "client": // a dry run must not keep other commands waiting
		return problems
	}
	return check()
}

func (e *Executor) confirm(ctx context.Context, c Command, p plan.Plan) error {
	if err := e.confirmAdoption(ctx, p); err != nil {
		return err
	}
	confirmer := e.options.Confirmer()
	switch {
	case c.Confirm != nil:
		return c.Confirm(ctx, confirmer, p)
	case len(p.Consequences()) == 0:
		return nil
	}
	return e.cp.Report.Prompt(func() error {
		fmt.Fprint(confirmer.Out, Consequences(p))
		return nil
	})
}

// confirmAdoption asks before the plan replaces HAProxy sections that the user has written.
func (e *Executor) confirmAdoption(ctx context.Context, p plan.Plan) error {
	if !slices.Contains(p.Actions(), plan.Action(plan.ReservedServers)) {
		return nil
	}
	return e.lb.ConfirmAdoption(ctx, e.options.Confirmer(), e.AdoptHAProxy, e.cp.AllServers)
}

// explain gives an error of the loop its exit code, and says what to do about a lost lock or connection.
func (e *Executor) explain(err error) error {
	if _, changed := errors.AsType[*loop.ChangedError](err); changed {
		return cli.Refuse("%w", err)
	}
	if lost := e.locks.lost; lost != nil && !errors.Is(err, lost) {
		return fmt.Errorf("%w: %w", lost, err)
	}
	if errors.Is(err, host.ErrDisconnected) && !strings.Contains(err.Error(), "command again") {
		return fmt.Errorf("%w\nOnce the host is back, run the same command again", err)
	}
	return err
}

// HasChanged reports whether a stage has run to its end.
func (e *Executor) HasChanged() bool { return e.done.result.Steps > 0 }

// State returns the state from which the latest plan was made.
func (e *Executor) State() *health.Snapshot { return e.cp.State }

// Scope returns the hosts of the latest stage.
func (e *Executor) Scope() *controlplane.Scope { return e.cp }

// Observe implements loop.Cluster. It only inspects the hosts again if the controllers are locked, or a stage has just
// run. Otherwise, it returns the observer's cached state, because without locks, a new state could be outdated, too.
func (e *Executor) Observe(ctx context.Context) (*health.Snapshot, error) {
	before, executed := e.cp.State, e.done.executed
	if e.done.executed = nil; executed != nil {
		e.done.failedWorkers = append(e.done.failedWorkers, e.failedWorkers(executed)...)
		e.observer.ResetWaits()
	}
	if e.locks.controllers || executed != nil {
		if err := e.observer.Observe(ctx); err != nil {
			return nil, err
		}
	}
	e.useAll()
	e.locks.hide(e.cp.State)
	if executed != nil && checksPredictions() {
		for _, line := range plan.Differences(plan.After(before, executed...), e.cp.State) {
			fmt.Fprintln(e.options.ErrOut, "wrong prediction:", line) // after the last stage, the progress has ended
		}
	}
	return e.cp.State, e.observeForGoal(ctx)
}

// checksPredictions reports whether the command compares each stage's predicted state with the observed one. The
// end-to-end tests turn that on, because the simulator is only as good as the effects of the actions.
func checksPredictions() bool { return os.Getenv("KUBECTL_HA_CHECK_PREDICTIONS") != "" }

// failedWorkers returns an error for each worker that a stage has continued without. The next stage doesn't repeat what
// has failed, so the fix is another command.
func (e *Executor) failedWorkers(executed []plan.Action) []error {
	fix := "fix that, and run"
	if _, restored := plan.Find[plan.RestartWorkers](plan.Plan{{Actions: executed}}); restored {
		fix = "fix that, restart k0s there, and run"
	}
	var errs []error
	for _, m := range e.cp.All.Workers {
		if m.Failed() {
			errs = append(errs, fmt.Errorf("%w: %s `%s`", m.Problem, fix,
				e.options.WithClusterFlags("kubectl ha apply")))
		}
	}
	return errs
}

// Execute implements loop.Cluster. Check has chosen the hosts.
func (e *Executor) Execute(ctx context.Context, p plan.Plan) error {
	stage := p[0]
	if err := e.confirmAdoption(ctx, p[:1]); err != nil { // the stage's checks may have found more
		return err
	}
	if err := e.awaitRemoval(ctx, stage); err != nil {
		return err
	}
	before := e.done.result
	numbers := step.Numbered{
		Observer: e.cp.Report, Before: before.Steps, After: len(p.Actions()) - len(stage.Actions),
	}
	result, err := step.Run(ctx, e.steps(stage.Actions), numbers)
	if err != nil {
		e.locks.lost = context.Cause(ctx)
		return err
	}
	e.done.result = step.Result{Steps: before.Steps + result.Steps, Changed: before.Changed + result.Changed}
	e.done.executed = stage.Actions
	e.done.incomplete = append(e.done.incomplete, stage.Incomplete...)
	if stage.Last && !e.locks.lease {
		e.releaseLeftoverLease(ctx)
	}
	if stage.Last && !stage.Scope.WithoutAPI {
		e.prepareSyncer(ctx)
	}
	return nil
}

// use makes the checks and steps work on the hosts of a stage.
func (e *Executor) use(stage plan.Stage) (err error) {
	if e.stage = stage; stage.Removal != nil && stage.Removal.Argument != e.removed.Last.Argument {
		e.removed = RemovalOutcome{Last: *stage.Removal, SnapshotSaved: e.removed.SnapshotSaved}
	}
	e.cp, err = e.observer.ScopeOf(stage.Scope)
	e.lb = e.observer.LoadBalancer(e.cp)
	e.updater = update.New(e.cp, e.lb, e.found.drift, e.Rollout.Drain, e.gate())
	return err
}

func (e *Executor) useAll() {
	_ = e.use(plan.Stage{}) // only members can cause an error
}

// controller returns the connection to the only host of an action.
func (e *Executor) controller(on plan.On) *controlplane.Controller { return e.cp.FindAll(on.Hosts)[0] }

// machines returns the connections to the hosts, controllers first.
func (e *Executor) machines(hosts []plan.Host) []*machine.Machine {
	workers := machine.Filter(e.cp.All.Workers, func(m *machine.Machine) bool { return m.In(hosts) })
	return append(controlplane.Machines(e.cp.FindAll(hosts)), workers...)
}
