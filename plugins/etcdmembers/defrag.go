package etcdmembers

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

func newDefrag(o *Options) *cobra.Command {
	command := o.addChangeFlags(&cobra.Command{
		Use:   "defrag",
		Short: "Free unused space in the databases of all members",
		Long: `Free unused space in the databases of all members, one after another and the leader last.

A member doesn't respond meanwhile. If more than 32 MiB are in use, the command first moves the controller's clients to
the others. For that, it drains the controller in the load balancer, and restarts k0s.`,
		Example: `  # Show the size of each database and how much of it is in use
  kubectl ha etcd-members defrag -f cluster.yaml --dry-run=client

  # Defragment all members
  kubectl ha etcd-members defrag -f cluster.yaml`,
		Args: arguments(0, 0, "this command defragments all members"),
		RunE: o.change(func(command *cobra.Command, _ []string) error { return o.defrag(command.Context()) }),
	})
	o.AddTimeout(command.Flags())
	return command
}

func (o *Options) defrag(ctx context.Context) error {
	conn, c, err := o.connectToMembers(ctx)
	if err != nil {
		return err
	}
	defer conn.close()
	if blocksClients(c.Etcd) {
		if done, err := o.defragOutOfService(ctx); done || err != nil {
			return err
		}
	}
	return o.perform(ctx, conn, c, change{
		goal: plan.OnlineDefrag{},
		name: "defragment etcd",
		question: fmt.Sprintf("A member doesn't respond while it's being defragmented. Defragment %s, one after another?",
			cli.Count(len(c.Etcd.Members), "member")),
	})
}

func defragLine(s etcd.State, m etcd.Member) string {
	status := s.Views[m.ID].Status
	return fmt.Sprintf("defragment %s: %s, %s in use", m, sizeText(status.DBSize), sizeText(status.DBInUse))
}

// recoveryTimeout is how long the cluster may take to become healthy after a member was defragmented.
const recoveryTimeout = 30 * time.Second

// defragment defragments a member, and waits until all members are healthy again. It updates the state.
func (e *executor) defragment(ctx context.Context, m etcd.Member) error {
	c := &e.state
	before := c.Etcd.Views[m.ID].Status.DBSize
	start := time.Now()
	if err := c.through(m).Defragment(ctx); err != nil {
		return fmt.Errorf("%s: %w", m, err)
	}
	took := time.Since(start)
	waiting, cancel := context.WithTimeoutCause(ctx, recoveryTimeout, fmt.Errorf("timed out after %s", recoveryTimeout))
	defer cancel()
	err := kube.Wait(waiting, 200*time.Millisecond, func(ctx context.Context) error {
		poll := e.conn.controllers.Poll(ctx)
		c.Etcd, c.clients = poll.State, poll.Clients
		return etcd.CanDefragment(c.Etcd)
	})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		return cli.Refuse("stopped after defragmenting %s, because etcd isn't healthy: %w", m, err)
	}
	fmt.Fprintf(e.out, "Defragmented %s in %s: %s before, %s now\n", m, took.Round(time.Millisecond), sizeText(before),
		sizeText(c.Etcd.Views[m.ID].Status.DBSize))
	return nil
}
