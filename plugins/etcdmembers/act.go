package etcdmembers

import (
	"context"
	"errors"
	"fmt"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/loop"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
)

// change is what a command that changes etcd adds to the loop.
type change struct {
	goal     plan.Goal
	name     string // completes "can't safely ...", for example "remove cp3"
	question string // for the prompt
	done     string // printed after the change
	needless string // printed if the goal is reached without a change
}

// connectToMembers connects to the members. At least one has to respond.
func (o *Options) connectToMembers(ctx context.Context) (*connection, clusterState, error) {
	conn, err := o.connect(ctx)
	if err != nil {
		return nil, clusterState{}, err
	}
	c := conn.poll(ctx)
	if len(c.Etcd.Members) > 0 {
		return conn, c, nil
	}
	defer conn.close()
	if ctx.Err() != nil {
		return nil, c, ctx.Err()
	}
	return nil, c, c.noMemberError()
}

// perform plans a change, asks the user, and runs the plan. A dry run only prints the plan.
func (o *Options) perform(ctx context.Context, conn *connection, c clusterState, ch change) error {
	e := &executor{conn: conn, state: c, name: ch.name, out: o.Out}
	p, err := loop.Plan(ctx, e, ch.goal)
	if err != nil {
		return err
	}
	if len(p) > 0 {
		for _, text := range p[0].Warnings {
			fmt.Fprintln(o.ErrOut, "warning:", text)
		}
		if o.DryRun == "client" {
			o.printPlan(e.describe(p)...)
			return nil
		}
		if err := o.Confirmer().Confirm(ctx, ch.question, "rerun with --yes"); err != nil {
			return err
		}
		err = loop.Apply(ctx, e, ch.goal, p)
	}
	switch _, changed := errors.AsType[*loop.ChangedError](err); {
	case changed || errors.Is(err, etcd.ErrUnsafe):
		return cli.Refuse("%w", err)
	case err != nil:
	case e.executed:
		fmt.Fprint(o.Out, ch.done)
	default:
		fmt.Fprint(o.Out, ch.needless)
	}
	return err
}

// printPlan prints the steps of a dry run.
func (o *Options) printPlan(steps ...string) {
	for i, step := range steps {
		fmt.Fprintf(o.Out, "%2d. %s\n", i+1, step)
	}
	fmt.Fprintln(o.Out, "Nothing changed (dry run).")
}

// through returns the client of a member, or nil if it didn't respond.
func (c clusterState) through(m etcd.Member) controlplane.Etcd {
	return c.clients[m.ID]
}
