package etcdmembers

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

func newMoveLeader(o *Options) *cobra.Command {
	return o.addChangeFlags(&cobra.Command{
		Use:   "move-leader [NAME|ID]",
		Short: "Transfer leadership to another member",
		Long:  "Transfer leadership to another member, which avoids an election when you take the leader's host down.",
		Example: `  # Transfer leadership to the healthy voter that's most up to date
  kubectl ha etcd-members move-leader -f cluster.yaml

  # Transfer leadership to cp2
  kubectl ha etcd-members move-leader cp2 -f cluster.yaml`,
		Args: arguments(0, 1, "specify at most one member"),
		RunE: o.change(func(command *cobra.Command, args []string) error {
			to := ""
			if len(args) > 0 {
				to = args[0]
			}
			return o.moveLeader(command.Context(), to)
		}),
	})
}

func (o *Options) moveLeader(ctx context.Context, argument string) error {
	conn, c, err := o.connectToMembers(ctx)
	if err != nil {
		return err
	}
	defer conn.close()
	var to etcd.Member
	if argument != "" {
		if to, err = find(c.Etcd.Members, argument); err != nil {
			return err
		}
	} else {
		var found bool
		if to, found = etcd.Successor(c.Etcd); !found {
			return cli.Refuse("can't transfer leadership, because no other voter is healthy: start k0s on another " +
				"controller first")
		}
	}
	from, _ := c.Etcd.Member(c.Etcd.Leader())
	return o.perform(ctx, conn, c, change{
		goal:     plan.Leader{Member: to.ID},
		name:     "transfer leadership to " + to.String(),
		question: fmt.Sprintf("Transfer leadership from %s to %s?", from, to),
		done:     fmt.Sprintf("%s is now the leader.\n", to),
		needless: fmt.Sprintf("%s is already the leader.\n", to),
	})
}
