package haupdate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// Options are the command's flags.
type Options struct {
	operation.Options
	operation.DrainFlags
	rebootFlags
	Restart bool // also restart controllers whose settings haven't changed

	ConfirmedReleases []string // Helm releases that k0s may uninstall or downgrade

	StartMaintenance, EndMaintenance string // a host
}

func newOptions(streams genericiooptions.IOStreams) *Options {
	return &Options{Options: operation.NewOptions(streams), DrainFlags: operation.NewDrainFlags()}
}

func (o *Options) addFlags(flags *pflag.FlagSet) {
	o.AddFlags(flags)
	o.AddDrainFlags(flags)
	flags.BoolVar(&o.Restart, "restart", false, "also restart k0s on controllers whose settings haven't changed, "+
		"which renews their certificates")
	flags.StringSliceVar(&o.ConfirmedReleases, "confirm-releases", nil,
		"names of Helm releases that k0s may uninstall or downgrade, to skip the question about each one")
	flags.StringVar(&o.Reboot, "reboot", "", "reboot the hosts instead: always, or if-needed")
	flags.Lookup("reboot").NoOptDefVal = always
	flags.StringVar(&o.Command, "run", "", "shell command to run as root on each host before its reboot")
	flags.DurationVar(&o.BootTimeout, "boot-timeout", health.BootTime, "how long a host may take to reboot")
	flags.StringVar(&o.StartMaintenance, "start-maintenance", "", "take this host out of service instead")
	flags.StringVar(&o.EndMaintenance, "end-maintenance", "", "put this host back in service instead")
}

// Validate checks the flags.
func (o *Options) Validate() error {
	var err error
	tasks := []bool{o.Restart, o.Reboot != "", o.StartMaintenance != "", o.EndMaintenance != ""}
	switch {
	case len(slices.DeleteFunc(tasks, func(given bool) bool { return !given })) > 1:
		err = errors.New("--restart, --reboot, --start-maintenance and --end-maintenance exclude each other: use one")
	case o.Reboot == "" && len(o.Hosts) > 0:
		err = fmt.Errorf("unexpected argument %q: only --reboot takes hosts, and -f FILE is the cluster file", o.Hosts[0])
	case o.Reboot == "" && o.Command != "":
		err = errors.New("--run only works with --reboot or --reboot=if-needed")
	case !slices.Contains([]string{"", always, ifNeeded}, o.Reboot):
		err = fmt.Errorf("--reboot=%s: must be %s or %s; put a space before the name of a host", o.Reboot, always, ifNeeded)
	case slices.Contains(o.Hosts, ifNeeded):
		err = errors.New("write --reboot=if-needed with an equals sign")
	case o.BootTimeout <= 0:
		err = fmt.Errorf("--boot-timeout=%s: must be greater than 0", o.BootTimeout)
	}
	return errors.Join(o.Options.Validate(), o.DrainFlags.Validate(), err)
}

// Complete reads the cluster file.
func (o *Options) Complete() error {
	if err := o.Options.Complete(); err != nil {
		return err
	}
	o.UseDrainOptions(&o.DrainFlags)
	return nil
}

// Run runs the command.
func (o *Options) Run(ctx context.Context) error {
	var task func(context.Context, *operation.Operation) error
	switch {
	case o.Reboot != "":
		task = o.reboot
	case o.StartMaintenance != "":
		task = o.startMaintenance
	case o.EndMaintenance != "":
		task = o.endMaintenance
	default:
		task = o.repairAndUpdate(nil)
	}
	op, err := o.Connect(ctx, commandName)
	if err != nil {
		return err
	}
	defer op.Close()
	return task(ctx, op)
}

// repairAndUpdate returns the task that applies the cluster file, after the repairs in done. After each repair, it
// starts again with the new state of the hosts.
func (o *Options) repairAndUpdate(done []*repair) func(context.Context, *operation.Operation) error {
	return func(ctx context.Context, op *operation.Operation) error {
		r, err := planRepair(ctx, op, o.Restart)
		if r == nil && err == nil {
			r, err = reviveAPI(op.ControlPlane), op.Admit(ctx)
		}
		switch {
		case err != nil:
			return err
		case r == nil:
			return o.update(ctx, op, done)
		case slices.ContainsFunc(done, r.repeats):
			return fmt.Errorf("the repair hasn't helped: to see why, run `%s`", o.WithClusterFlags("kubectl ha-status"))
		}
		op.WarnOfWorkloads()
		if err := op.Repair(ctx, r.steps, o.ask(op, r.plan, r.losses...)); err != nil || o.DryRun != "none" {
			return err
		}
		return op.Continue(ctx, o.repairAndUpdate(append(done, r)))
	}
}

// ask returns a function that shows a plan, and asks for confirmation. Without a plan, it's nil.
func (o *Options) ask(op *operation.Operation, plan string,
	losses ...k0s.Loss) func(context.Context, *cli.Confirmer) error {
	if plan == "" {
		return nil
	}
	return func(ctx context.Context, confirmer *cli.Confirmer) error {
		return op.Settings.Report.Prompt(func() error {
			fmt.Fprint(confirmer.Out, plan)
			if err := confirmLosses(ctx, confirmer, losses, o.ConfirmedReleases); err != nil {
				return err
			}
			return confirmer.Confirm(ctx, "Continue?", "rerun with --yes")
		})
	}
}

// update applies the cluster file to a control plane that needs no repair.
func (o *Options) update(ctx context.Context, op *operation.Operation, repairs []*repair) error {
	d, err := check(ctx, op, o.DrainFlags)
	if err != nil {
		return err
	}
	admins := op.ExpiringAdmins()
	if o.Restart {
		addRestarts(d, repairs)
		admins = op.Admins()
	}
	if d.String() == "" && len(admins) == 0 && len(repairs) == 0 {
		fmt.Fprintf(o.Out, "Nothing to change on %s.\n", cli.Count(len(d.Hosts()), "host"))
		if len(op.LoadBalancer.Hosts) > 0 {
			fmt.Fprintf(o.Out, "To apply changes to the load balancer or the syncer, run: %s\n",
				o.WithClusterFlags("kubectl ha-init"))
		}
		op.ReleaseLeftoverLease(ctx)
		return op.Failures()
	}
	affected := drift.Changed(d.Controllers)
	if len(d.Dynamic.Fields) > 0 {
		affected = d.Controllers
	}
	problems := machine.Problems(machine.Each(ctx, affected, o.Parallel, checkFiles))
	if len(drift.Changed(d.Controllers)) > 0 {
		problems = append(problems, health.ManifestsAfterUpdate(op.Snapshot).Errors()...)
	}
	if err := op.Preflight(ctx, problems); err != nil {
		return err
	}
	release, err := chooseRelease(ctx, op, d)
	if err != nil {
		return err
	}
	losses := planLosses(installedReleases(op.Snapshot), &d.Dynamic, d.Controllers)
	confirm := o.ask(op, describe(d, admins)+consequences(d, op.LoadBalancer, o.DrainFlags), losses...)
	return op.Run(ctx, o.steps(op, d, release, admins), confirm, func(out io.Writer, result step.Result) {
		result.Changed += len(repairs)
		fmt.Fprintf(out, "%s.\n", result)
		if len(upgraded(d.Controllers)) > 0 {
			fmt.Fprint(out, op.ControlPlane.RollbackHint(ctx, controlplane.BeforeUpgrade, o.WithClusterFlags("kubectl ha-recover")))
		}
		if changesWorkerConfig(d) && slices.ContainsFunc(d.Controllers, func(u *drift.Update) bool {
			return u.Entry.RunsKubelet()
		}) {
			fmt.Fprintf(out, "The controllers' own kubelets need another restart to read the new settings. Run: %s "+
				"--restart\n", o.WithClusterFlags(commandName))
		}
	})
}

// addRestarts makes the controllers restart whose settings stay the same, unless a repair has just done that.
func addRestarts(d *drift.Drift, repairs []*repair) {
	for _, u := range d.Controllers {
		renews := func(r *repair) bool { return slices.Contains(r.renews, u.Name()) }
		if len(u.Changes) == 0 && !slices.ContainsFunc(repairs, renews) {
			u.Changes = []drift.Change{{Where: "k0s", Text: "restart"}}
		}
	}
}

// describe lists the changes on the hosts and on this machine.
func describe(d *drift.Drift, admins []kube.Admin) string {
	text := d.String()
	if text != "" {
		text += "\n"
	}
	if len(admins) > 0 {
		text += "Changes on this machine:\n  " + strings.Join(operation.DescribeRenewals(admins), "\n  ") + "\n"
	}
	return text
}

// consequences describes what restarts, and what clients notice.
func consequences(d *drift.Drift, lb loadbalancer.Kind, drain operation.DrainFlags) string {
	const each = "This restarts k0s on one controller after the other"
	var text string
	switch {
	case len(drift.Changed(d.Controllers)) == 0:
	case etcd.Tolerates(len(d.Controllers)) == 0:
		text = "This restarts k0s. With " + cli.Count(len(d.Controllers), "controller") +
			", the API is down for a few seconds at each restart.\n"
	case lb.RestartEffect() != "":
		text = each + ". " + lb.RestartEffect() + "\n"
	default:
		text = each + ", while clients use the others.\n"
	}
	if slices.ContainsFunc(d.Nodes, (*drift.NodeUpdate).Evicts) {
		text += "A NoExecute taint evicts pods at once, regardless of PodDisruptionBudgets.\n"
	}
	if len(drift.Changed(d.Workers)) == 0 {
		return text
	}
	pods := "Their pods keep running.\n"
	if !drain.SkipDrain && len(upgraded(d.Workers)) > 0 {
		pods = "For a new version, it drains their Nodes first.\n" + drain.Losses()
	}
	return text + fmt.Sprintf("The command restarts k0s on %s at a time. %s",
		cli.Count(batchSize(len(d.Workers)), "worker"), pods)
}
