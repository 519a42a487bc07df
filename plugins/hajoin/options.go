package hajoin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/syncerinstall"
)

// Options are the command's arguments and flags.
type Options struct {
	options.Options

	Targets []string // [USER@]HOST[:PORT]; if empty, all hosts in the file join that haven't yet
	Role    string   // of hosts that aren't in the file; if empty, they get the first controller's role

	growth  options.Growth  // set by Complete
	entries options.Entries // set by Complete
}

func newOptions(streams genericiooptions.IOStreams) *Options {
	return &Options{Options: options.NewOptions(streams)}
}

func (o *Options) addFlags(flags *pflag.FlagSet) {
	o.AddFlags(flags)
	o.AddKubeFlags(flags)
	o.AddEditFile(flags)
	flags.StringVar(&o.Role, "role", o.Role,
		"role of hosts that aren't in the cluster file: controller, controller+worker or worker (default: the role of "+
			"the first controller)")
}

// Validate checks the arguments and flags.
func (o *Options) Validate() error {
	errs := []error{o.Options.Validate()}
	for _, target := range o.Targets {
		errs = append(errs, config.CheckTarget(target))
	}
	switch config.Role(o.Role) {
	case "", config.RoleController, config.RoleControllerWorker, config.RoleWorker:
	default:
		errs = append(errs, fmt.Errorf("--role=%s: must be controller, controller+worker or worker", o.Role))
	}
	if o.Role != "" && len(o.Targets) == 0 {
		errs = append(errs, errors.New("--role needs a HOST argument: for hosts in the cluster file, set the role there"))
	}
	return errors.Join(errs...)
}

// Complete reads the cluster file, and adds entries for hosts that aren't in it.
func (o *Options) Complete() error {
	if err := o.Options.Complete(); err != nil {
		return err
	}
	var err error
	if o.growth, o.entries, err = o.AddHosts(config.Role(o.Role), o.Targets...); err != nil {
		return err
	}
	if len(o.Targets) > 0 { // the other workers needn't be reachable
		o.Cluster.Cluster.Hosts = slices.DeleteFunc(slices.Clone(o.Cluster.Cluster.Hosts), func(h *config.HostEntry) bool {
			return !h.IsController() && !slices.Contains(o.growth.Wanted, h)
		})
	}
	return nil
}

// Run runs the command.
func (o *Options) Run(ctx context.Context) error {
	hosts, err := observe.Connect(ctx, &o.Options)
	if err != nil {
		return err
	}
	defer hosts.Close()
	var goal plan.Join
	for _, h := range o.growth.Wanted {
		goal.Hosts = append(goal.Hosts, h.Conn.ID())
	}
	e := execute.New(commandName, hosts, execute.Inputs{Entries: o.entries})
	return e.Run(ctx, execute.Command{
		Goal:    goal,
		Summary: func(out io.Writer, p plan.Plan, result step.Result) { o.summary(out, e.Scope(), p, result) },
	})
}

// summary prints the outcome, and what to do next.
func (o *Options) summary(out io.Writer, cp *controlplane.Scope, p plan.Plan, result step.Result) {
	fmt.Fprintf(out, "%s.\n", result)
	controllers, _ := plan.Find[plan.JoinControllers](p)
	names := plan.Names(controllers.Hosts)
	for _, m := range machine.FilterNew(cp.Workers()) {
		names = append(names, m.Name())
	}
	if len(names) > 0 {
		fmt.Fprintf(out, "Added %s.\n", strings.Join(names, ", "))
	}
	fmt.Fprintln(out, execute.Outcome(cp, cp.Voters()))
	if cp.File.LoadBalancer.Syncer.Enabled && len(syncerinstall.NewPodWorkers(cp.Hosts())) > 0 {
		fmt.Fprintf(out, "To let the syncer use the new workers, run: %s\n", o.WithClusterFlags("kubectl ha apply"))
	}
	fmt.Fprintf(out, "To check the cluster, run: %s\n", o.WithClusterFlags("kubectl ha status"))
}
