package etcdmembers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// largeDatabase is the number of bytes in use from which clients notice a defragmentation. etcd copies about 50 MB per
// second.
const largeDatabase = 32 << 20

// blocksClients reports whether clients should use the other controllers during a defragmentation. With a full etcd,
// k0s couldn't restart.
func blocksClients(s etcd.State) bool {
	isLarge := func(m etcd.Member) bool { return s.Views[m.ID].Status.DBInUse > largeDatabase }
	return slices.ContainsFunc(s.Members, isLarge) && s.Strength().MayFail() > 0 && etcd.CanDefragment(s) == nil &&
		len(s.Alarms()) == 0
}

// defragOutOfService defragments each member while its controller has no clients. If the command can't use the load
// balancer, it changes nothing, and done is false.
func (o *Options) defragOutOfService(ctx context.Context, c clusterState) (done bool, err error) {
	const command = "kubectl etcd-members defrag"
	whole := o.Options
	whole.ControllersOnly = false
	err = whole.Complete()
	var op *operation.Operation
	if err == nil {
		whole.Cluster.Cluster.Hosts = whole.Cluster.Cluster.Controllers()
		op, err = whole.Connect(ctx, command)
	}
	if err == nil {
		defer op.Close()
		op.LoadBalancer.TolerateFailed(ctx)
		err = errors.Join(slices.Concat(op.Problems(), op.LoadBalancer.CheckConfigured())...)
	}
	if err == nil && op.LoadBalancer.RestartEffect() != "" {
		err = errors.New("it can't change this kind of load balancer")
	}
	if err != nil {
		fmt.Fprintf(o.ErrOut, "warning: requests can fail, because the command can't drain the controllers: %v\n", err)
		return false, ctx.Err()
	}
	cp := op.ControlPlane
	if err := op.Admit(ctx); err != nil {
		return true, err
	}
	problems := append(cp.CheckUpdate(op.Snapshot), health.LeaderChange(op.Snapshot).Errors()...)
	if err := op.Preflight(ctx, problems); err != nil {
		return true, err
	}
	confirm := func(ctx context.Context, confirmer *cli.Confirmer) error {
		return op.Settings.Report.Prompt(func() error {
			const question = "This restarts k0s on one controller after the other, to move its clients. Defragment them?"
			return confirmer.Confirm(ctx, question, "rerun with --yes")
		})
	}
	return true, op.Run(ctx, defragSteps(op, c.Etcd), confirm, func(out io.Writer, result step.Result) {
		fmt.Fprintf(out, "%s.\n", result)
	})
}

func defragSteps(op *operation.Operation, s etcd.State) []step.Step {
	defragAll := func(ctx context.Context) error {
		for _, member := range etcd.DefragmentOrder(s) {
			for _, m := range op.ControlPlane.Controllers() {
				if !m.Runs(member) {
					continue
				}
				if err := defragController(ctx, op, m); err != nil {
					return err
				}
			}
		}
		return nil
	}
	detail := func(context.Context) ([]string, error) { return defragPlan(s), nil }
	return []step.Step{
		{ID: "defragment", Title: "Defragment the members", Detail: detail, Run: defragAll},
		operation.Verify("verify", "Verify the cluster", op.Settings, op.Health()...),
	}
}

// defragController restarts k0s first. Clients keep their connections to a drained controller, and only an API server
// that shuts down can end those without errors.
func defragController(ctx context.Context, op *operation.Operation, m *controlplane.Controller) error {
	cp := op.ControlPlane
	var size int64
	defragment := func(ctx context.Context) error {
		ctx, cancel := cp.WithTimeout(ctx)
		defer cancel()
		client, err := m.Etcd(ctx)
		if err == nil {
			err = client.Defragment(ctx)
		}
		if err != nil {
			return m.At(err)
		}
		view, err := client.View(ctx)
		size = view.Status.DBSize
		return m.At(err)
	}
	restart := cp.Restart(m, op.LoadBalancer.Pause("", cp, m), step.Step{})
	restart.Change.Prepare = []step.Step{{Run: m.CheckCanStart}}
	restart.Host.Await = append(restart.Host.Await, step.Step{Title: "defragmenting", Run: defragment},
		cp.AwaitRestart(m))
	if err := restart.Run(ctx, cp.Report); err != nil {
		return err
	}
	cp.Report.Host(m.Name()).Done(sizeText(size) + " now")
	return nil
}
