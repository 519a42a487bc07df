package etcdmembers

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

func newPromote(o *Options) *cobra.Command {
	return o.addChangeFlags(&cobra.Command{
		Use:   "promote NAME|ID",
		Short: "Promote a learner to a voter",
		Long:  "Promote a learner to a voter, if k0s didn't do it when the controller joined.",
		Example: `  # Promote cp4
  kubectl etcd-members promote cp4 -f cluster.yaml`,
		Args: arguments(1, 1, "specify the learner's name or ID"),
		RunE: o.change(func(command *cobra.Command, args []string) error {
			return o.promote(command.Context(), args[0])
		}),
	})
}

func (o *Options) promote(ctx context.Context, argument string) error {
	conn, c, err := o.connectToMembers(ctx)
	if err != nil {
		return err
	}
	defer conn.close()
	m, err := find(c.Etcd.Members, argument)
	if err == nil && m.Learner && c.Etcd.Silent[m.ID] != nil {
		// After a learner has published its name, it can need 7 s to respond (etcd v3.6.14, publishV3 in
		// server/etcdserver/server.go). That's longer than one poll waits, and k0s may have promoted it in the
		// meantime.
		c = conn.poll(ctx)
		m, err = find(c.Etcd.Members, argument)
	}
	if err != nil {
		return err
	}
	if !m.Learner {
		fmt.Fprintf(o.Out, "%s is already a voter.\n", m)
		return nil
	}
	voters := etcd.Voters(c.Etcd.Members) + 1
	return o.perform(ctx, conn, c, action{
		name:  "promote " + m.String(),
		check: func(c clusterState) error { return etcd.CanPromote(c.Etcd, m.ID) },
		question: fmt.Sprintf("With %d voters, etcd %s. Promote %s?", voters,
			health.Tolerates(etcd.Tolerates(voters), false), m),
		changesMembership: true,
		plan: func(clusterState) []string {
			return []string{"promote " + m.String() + ", if it has caught up with the leader"}
		},
		done: fmt.Sprintf("Promoted %s. It's now a voter.\n", m),
		run: func(ctx context.Context, c clusterState) error {
			leader, _ := c.Etcd.Member(c.Etcd.Leader())
			if c.through(leader) == nil { // only the leader knows whether the learner has caught up
				return fmt.Errorf("promoting %s: the leader doesn't respond: try again in a few seconds", m)
			}
			return c.through(leader).Promote(ctx, m)
		},
	})
}
