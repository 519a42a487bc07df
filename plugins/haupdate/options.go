package haupdate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

// Options are the command's flags.
type Options struct {
	options.Options
	options.DrainFlags
	rebootFlags
	Restart bool // also restart controllers whose settings haven't changed

	ConfirmedReleases []string // Helm releases that k0s may uninstall or downgrade

	StartMaintenance, EndMaintenance string // a host
}

func newOptions(streams genericiooptions.IOStreams) *Options {
	return &Options{Options: options.NewOptions(streams), DrainFlags: options.NewDrainFlags()}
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
	began := time.Now()
	hosts, err := observe.Connect(ctx, &o.Options)
	if err != nil {
		return err
	}
	defer hosts.Close()
	e := execute.New(commandName, hosts, execute.Inputs{Rollout: execute.RolloutInputs{Drain: o.Drain, Command: o.Command}})
	switch {
	case o.Reboot != "":
		return o.reboot(ctx, e)
	case o.StartMaintenance != "":
		return o.startMaintenance(ctx, e)
	case o.EndMaintenance != "":
		return o.endMaintenance(ctx, e)
	}
	return o.update(ctx, e, plan.Update{Began: began, Restart: o.Restart, SkipDrain: o.SkipDrain})
}

// update applies the cluster file.
func (o *Options) update(ctx context.Context, e *execute.Executor, goal plan.Update) error {
	return e.Run(ctx, execute.Command{
		Goal: goal,
		Confirm: func(ctx context.Context, confirmer *cli.Confirmer, p plan.Plan) error {
			return o.confirm(ctx, e, confirmer, p, e.DescribeUpdate(p))
		},
		Summary: func(out io.Writer, p plan.Plan, result step.Result) {
			if p == nil {
				o.printUnchanged(out, e.Scope())
				return
			}
			fmt.Fprintf(out, "%s.\n", result)
			cp := e.Scope()
			if slices.ContainsFunc(e.State().Controllers, func(c health.Controller) bool { return c.Drift.Upgrade != "" }) {
				fmt.Fprint(out, backup.RollbackHint(ctx, cp, backup.BeforeUpgrade, o.WithClusterFlags("kubectl ha-recover")))
			}
			runsKubelet := func(m *controlplane.Controller) bool { return m.Entry.RunsKubelet() }
			if plan.ChangesWorkerConfig(e.State()) && slices.ContainsFunc(cp.Controllers(), runsKubelet) {
				fmt.Fprintf(out, "The controllers' own kubelets need another restart to read the new settings. Run: %s "+
					"--restart\n", o.WithClusterFlags(commandName))
			}
		},
	})
}

func (o *Options) printUnchanged(out io.Writer, cp *controlplane.Scope) {
	fmt.Fprintf(out, "Nothing to change on %s.\n", cli.Count(len(cp.Hosts()), "host"))
	if len(cp.File.LoadBalancer.Hosts) > 0 {
		fmt.Fprintf(out, "To apply changes to the load balancer or the syncer, run: %s\n",
			o.WithClusterFlags("kubectl ha-init"))
	}
}
