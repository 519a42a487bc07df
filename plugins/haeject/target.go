package haeject

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
)

// findTarget finds the controller or worker that the argument names. If its host isn't connected yet, findTarget adds
// it to the state. If there's none, the error is plan.ErrNoController.
func (o *Options) findTarget(ctx context.Context, hosts *observe.Observer) (plan.Target, error) {
	target, err := o.findController(ctx, hosts)
	if !errors.Is(err, plan.ErrNoController) {
		return target, err
	}
	switch worker, failed := o.findWorker(ctx, hosts); {
	case failed != nil:
		return worker, failed
	case !worker.Worker:
		return worker, o.explainUnknown(err, hosts.State())
	case o.replacement != nil:
		return worker, &cli.UsageError{Err: fmt.Errorf("%s is a worker, but --replace-with is for controllers: add the "+
			"new one with `kubectl ha join --role=worker HOST -f FILE`", worker.Name)}
	default:
		return worker, nil
	}
}

func (o *Options) findController(ctx context.Context, hosts *observe.Observer) (plan.Target, error) {
	state := hosts.State()
	k, err := hosts.Scope().API(ctx)
	if err != nil {
		return plan.Target{}, err
	}
	saved, err := k.RemovingAt(ctx, o.Name)
	if err != nil {
		return plan.Target{}, err
	}
	address := plan.UnlistedAddress(state, o.Name, saved)
	isObserved := func(c health.Controller) bool { return !c.Listed && c.Target == address.String() }
	if address.IsValid() && !slices.ContainsFunc(state.Controllers, isObserved) {
		hosts.AddController(ctx, address)
		state = hosts.State()
	}
	target, err := plan.FindTarget(state, o.Name, saved, o.Replacement)
	switch {
	case errors.Is(err, plan.ErrNoController):
		return target, err
	case errors.Is(err, plan.ErrAmbiguous):
		return target, &cli.UsageError{Err: err}
	case err != nil:
		return target, cli.Refuse("%w", err)
	}
	if err := o.goal(target).CheckReplacement(state); err != nil {
		return target, &cli.UsageError{Err: err}
	}
	return target, nil
}

// explainUnknown completes the error for an argument that doesn't match any host.
func (o *Options) explainUnknown(err error, state *health.Snapshot) error {
	names := make([]string, len(state.Etcd.Members))
	for i, m := range state.Etcd.Members {
		names[i] = m.String()
	}
	hint := ""
	if o.replacement != nil {
		hint = ". To add the new host, run: " + state.Selection.Suggest("kubectl ha join "+o.replacement.Conn.String())
	}
	return fmt.Errorf("%w of %s (etcd members: %s): it may have been removed already%s", err, o.Cluster.Name,
		strings.Join(names, ", "), hint)
}
