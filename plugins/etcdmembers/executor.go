package etcdmembers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

// executor implements loop.Cluster for the actions in plan/action_etcd.go. Unlike the one in package execute, it
// doesn't wait for k0s or the API, because these commands are for repairing an etcd without which neither works.
type executor struct {
	conn  *connection
	state clusterState // the latest one
	name  string       // see change
	out   io.Writer

	observed, executed bool
	unlock             func() // nil unless the controllers are locked
}

// Observe implements loop.Cluster. The first call returns the state in which the command has looked up its argument.
func (e *executor) Observe(ctx context.Context) (*health.Snapshot, error) {
	if e.observed {
		e.state = e.conn.poll(ctx)
	}
	e.observed = true
	return e.state.Snapshot, ctx.Err()
}

// Check implements loop.Cluster.
func (e *executor) Check(ctx context.Context, stage plan.Stage) error {
	switch {
	case len(stage.Problems) > 0:
		return e.unsafe(errors.Join(stage.Problems...))
	case !slices.Contains(stage.Checks, plan.NoUpgradeRuns):
		return nil
	case e.conn.api == nil:
		const format = "can't %s without checking for a k0s upgrade, which needs the API: %s"
		return &cli.UncheckedError{Err: fmt.Errorf(format, e.name, e.state.Objects.Unknown.Text)}
	}
	err := e.conn.api.CheckUpgrade(ctx)
	switch _, upgrading := errors.AsType[*kube.UpgradeError](err); {
	case upgrading:
		return e.unsafe(err)
	case err != nil:
		return cli.RetryIfDown(fmt.Errorf("can't %s: %w", e.name, err))
	}
	return nil
}

func (e *executor) unsafe(reasons error) error {
	return cli.Refuse("can't safely %s:\n  %w", e.name, indentedError{reasons})
}

// indentedError indents the lines of an error. It keeps the causes, which decide the exit code.
type indentedError struct{ error }

func (e indentedError) Error() string { return indented(e.error.Error()) }

func (e indentedError) Unwrap() error { return e.error }

// Lock implements loop.Cluster.
func (e *executor) Lock(ctx context.Context, _ plan.Stage) (_ context.Context, err error) {
	if e.unlock == nil {
		e.unlock, err = e.conn.controllers.Lock(ctx)
	}
	return ctx, err
}

// Unlock implements loop.Cluster.
func (e *executor) Unlock() {
	if e.unlock != nil {
		e.unlock()
	}
}

// Execute implements loop.Cluster. It repeats the checks, because an upgrade may have begun while the user was asked.
func (e *executor) Execute(ctx context.Context, p plan.Plan) error {
	if err := e.Check(ctx, p[0]); err != nil {
		return err
	}
	for _, a := range p[0].Actions {
		_, run := e.step(a)
		if err := run(ctx); err != nil {
			return err
		}
	}
	e.executed = true
	return nil
}

// describe returns the lines of a dry run.
func (e *executor) describe(p plan.Plan) []string {
	var lines []string
	for _, a := range p.Actions() {
		line, _ := e.step(a)
		lines = append(lines, line)
	}
	return lines
}

// step returns an action's line in a dry run, and the code that carries it out.
func (e *executor) step(action plan.Action) (line string, run func(context.Context) error) {
	c := e.state
	switch a := action.(type) {
	case plan.EtcdPromote:
		return fmt.Sprintf("promote %s, if it has caught up with the leader", a.Member),
			func(ctx context.Context) error { return c.through(a.Through).Promote(ctx, a.Member) }
	case plan.EtcdRemove:
		return fmt.Sprintf("remove %s through %s", a.Member, a.Through),
			func(ctx context.Context) error { return removeMember(ctx, c.through(a.Through), a.Member) }
	case plan.EtcdMoveLeader:
		return fmt.Sprintf("transfer leadership from %s to %s", a.From, a.To),
			func(ctx context.Context) error { return c.through(a.From).MoveLeader(ctx, a.To) }
	case plan.EtcdDisarm:
		return "disarm " + a.Text, func(ctx context.Context) error { return c.through(a.Through).Disarm(ctx, a.Alarm) }
	case plan.EtcdCompact:
		return "delete the history of all keys, because the API server can't while etcd is full",
			func(ctx context.Context) error { return c.through(a.Through).Compact(ctx) }
	case plan.EtcdDefragment:
		return defragLine(c.Etcd, a.Member), func(ctx context.Context) error { return e.defragment(ctx, a.Member) }
	}
	panic(fmt.Sprintf("no step for the action %T", action))
}
