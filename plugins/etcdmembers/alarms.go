package etcdmembers

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

func newAlarms(o *Options) *cobra.Command {
	command := &cobra.Command{
		Use:   "alarms",
		Short: "Show etcd's alarms",
		Long:  "Show etcd's alarms, and what to do about them.",
		Example: `  # Show the alarms
  kubectl etcd-members alarms -f cluster.yaml`,
		Args: arguments(0, 0, "the only subcommand is disarm"),
		RunE: o.read(func(command *cobra.Command, _ []string) error { return o.showAlarms(command.Context()) }),
	}
	command.AddCommand(o.addChangeFlags(&cobra.Command{
		Use:   "disarm",
		Short: "Disarm all alarms after you've fixed their causes",
		Long:  "Disarm all alarms after you've fixed their causes.",
		Example: `  # Disarm all alarms
  kubectl etcd-members alarms disarm -f cluster.yaml`,
		Args: arguments(0, 0, "this command disarms all alarms"),
		RunE: o.change(func(command *cobra.Command, _ []string) error { return o.disarm(command.Context()) }),
	}))
	return command
}

func (o *Options) showAlarms(ctx context.Context) error {
	conn, c, err := o.connectToMembers(ctx)
	if err != nil {
		return err
	}
	defer conn.close()
	alarms := c.Etcd.AlarmTexts()
	if len(alarms) == 0 {
		fmt.Fprintln(o.Out, "No alarms.")
		return nil
	}
	fmt.Fprintln(o.Out, strings.Join(alarms, "\n"))
	return errors.Join(health.Diagnose(c.Snapshot).Findings.With(health.EtcdFull, health.EtcdCorrupt).Errors()...)
}

func (o *Options) disarm(ctx context.Context) error {
	conn, c, err := o.connectToMembers(ctx)
	if err != nil {
		return err
	}
	defer conn.close()
	alarms := c.Etcd.AlarmTexts()
	if len(alarms) == 0 {
		fmt.Fprintln(o.Out, "No alarms.")
		return nil
	}
	return o.perform(ctx, conn, c, action{
		name:     "disarm " + strings.Join(alarms, ", "),
		check:    func(c clusterState) error { return etcd.CanDisarm(c.Etcd) },
		question: fmt.Sprintf("Disarm %s?", strings.Join(alarms, ", ")),
		plan: func(c clusterState) []string {
			var steps []string
			for _, alarm := range c.Etcd.AlarmTexts() {
				steps = append(steps, "disarm "+alarm)
			}
			return steps
		},
		done: fmt.Sprintf("Disarmed %s.\n", strings.Join(alarms, ", ")),
		run: func(ctx context.Context, c clusterState) error {
			by, found := etcd.Successor(c.Etcd)
			if leader, known := c.Etcd.Member(c.Etcd.Leader()); known && c.through(leader) != nil {
				by, found = leader, true
			}
			if !found {
				return errors.New("disarming the alarms: no voter is healthy: start k0s on the controllers first")
			}
			for _, a := range c.Etcd.Alarms() {
				if err := c.through(by).Disarm(ctx, a); err != nil {
					return err
				}
			}
			return nil
		},
	})
}
