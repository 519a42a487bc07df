package etcdmembers

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
)

func newAlarms(o *Options) *cobra.Command {
	command := &cobra.Command{
		Use:   "alarms",
		Short: "Show etcd's alarms",
		Long:  "Show etcd's alarms, and what to do about them.",
		Example: `  # Show the alarms
  kubectl ha etcd-members alarms -f cluster.yaml`,
		Args: arguments(0, 0, "the only subcommand is disarm"),
		RunE: o.read(func(command *cobra.Command, _ []string) error { return o.showAlarms(command.Context()) }),
	}
	command.AddCommand(o.addChangeFlags(&cobra.Command{
		Use:   "disarm",
		Short: "Disarm all alarms after you've fixed their causes",
		Long:  "Disarm all alarms after you've fixed their causes.",
		Example: `  # Disarm all alarms
  kubectl ha etcd-members alarms disarm -f cluster.yaml`,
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
	alarms := strings.Join(c.Etcd.AlarmTexts(), ", ")
	return o.perform(ctx, conn, c, change{
		goal:     plan.NoAlarms{},
		name:     "disarm " + alarms,
		question: fmt.Sprintf("Disarm %s?", alarms),
		done:     fmt.Sprintf("Disarmed %s.\n", alarms),
		needless: "No alarms.\n",
	})
}
