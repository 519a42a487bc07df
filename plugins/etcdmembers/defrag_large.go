package etcdmembers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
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
func (o *Options) defragOutOfService(ctx context.Context) (done bool, err error) {
	const command = "kubectl ha etcd-members defrag"
	began, whole := time.Now(), o.Options
	whole.ControllersOnly = false
	err = whole.Complete()
	var hosts *observe.Observer
	if err == nil {
		whole.Cluster.Cluster.Hosts = whole.Cluster.Cluster.Controllers()
		hosts, err = observe.Connect(ctx, &whole)
	}
	if err == nil {
		defer hosts.Close()
		err = checkCanDrain(hosts)
	}
	if err != nil {
		fmt.Fprintf(o.ErrOut, "warning: requests can fail, because the command can't drain the controllers: %v\n", err)
		return false, ctx.Err()
	}
	return true, execute.New(command, hosts, execute.Inputs{}).Run(ctx, execute.Command{
		Goal: plan.OfflineDefrag{Began: began},
		Confirm: func(ctx context.Context, confirmer *cli.Confirmer, p plan.Plan) error {
			return hosts.Settings.Report.Prompt(func() error {
				fmt.Fprint(confirmer.Out, execute.Consequences(p))
				return confirmer.Confirm(ctx, "That moves each one's clients to the others. Defragment them?", "rerun with --yes")
			})
		},
		Summary: func(out io.Writer, _ plan.Plan, result step.Result) { fmt.Fprintf(out, "%s.\n", result) },
	})
}

// checkCanDrain returns an error unless the load balancer can keep clients away from each controller.
func checkCanDrain(hosts *observe.Observer) error {
	cp := hosts.Scope()
	lb := hosts.LoadBalancer(cp)
	if err := errors.Join(slices.Concat(cp.Problems(), lb.Problems(), lb.CheckConfigured())...); err != nil {
		return err
	}
	if lb.RestartEffect() != "" {
		return errors.New("it can't change this kind of load balancer")
	}
	return nil
}
