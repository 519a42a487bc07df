package etcdmembers

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
)

func newPromote(o *Options) *cobra.Command {
	return o.addChangeFlags(&cobra.Command{
		Use:   "promote NAME|ID",
		Short: "Promote a learner to a voter",
		Long:  "Promote a learner to a voter, if k0s didn't do it when the controller joined.",
		Example: `  # Promote cp4
  kubectl ha etcd-members promote cp4 -f cluster.yaml`,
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
	if err == nil && m.Learner && c.Etcd.Unreachable[m.ID] != nil {
		// After a learner has published its name, it can need 7 s to respond (etcd v3.6.14, publishV3 in
		// server/etcdserver/server.go). That's longer than one poll waits, and k0s may have promoted it in the
		// meantime.
		c = conn.poll(ctx)
		m, err = find(c.Etcd.Members, argument)
	}
	if err != nil {
		return err
	}
	voters := etcd.Voters(c.Etcd.Members) + 1
	return o.perform(ctx, conn, c, change{
		goal: plan.Voter{Member: m.ID},
		name: "promote " + m.String(),
		question: fmt.Sprintf("With %d voters, etcd %s. Promote %s?", voters,
			health.Tolerates(etcd.Tolerates(voters), false), m),
		done:     fmt.Sprintf("Promoted %s. It's now a voter.\n", m),
		needless: fmt.Sprintf("%s is already a voter.\n", m),
	})
}
