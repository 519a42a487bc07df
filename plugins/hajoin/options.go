package hajoin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// Options are the command's arguments and flags.
type Options struct {
	operation.Options

	Targets []string // [USER@]HOST[:PORT]; if empty, all controllers in the file join that aren't members yet
	Role    string   // of hosts that aren't in the file; if empty, they get the first controller's role

	growth  operation.Growth  // set by Complete
	entries operation.Entries // set by Complete
}

func newOptions(streams genericiooptions.IOStreams) *Options {
	return &Options{Options: operation.NewOptions(streams)}
}

func (o *Options) addFlags(flags *pflag.FlagSet) {
	o.AddFlags(flags)
	o.AddDiscovery(flags)
	o.AddK0sBinary(flags)
	flags.StringVar(&o.Role, "role", o.Role,
		"role of hosts that aren't in the cluster file: controller or controller+worker (default: the role of the first "+
			"controller)")
}

// Validate checks the arguments and flags.
func (o *Options) Validate() error {
	errs := []error{o.Options.Validate()}
	for _, target := range o.Targets {
		errs = append(errs, config.CheckTarget(target))
	}
	switch config.Role(o.Role) {
	case "", config.RoleController, config.RoleControllerWorker:
	default:
		errs = append(errs, fmt.Errorf("--role=%s: must be controller or controller+worker", o.Role))
	}
	if o.Role != "" && len(o.Targets) == 0 {
		errs = append(errs, errors.New("--role needs a HOST argument: for hosts in the cluster file, set the role there"))
	}
	if o.File == "" && len(o.Targets) == 0 {
		errs = append(errs, errors.New("no hosts specified: add [USER@]HOST, or use -f FILE"))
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
	// This command doesn't work on workers.
	o.Cluster.Cluster.Hosts = o.Cluster.Cluster.Controllers()
	return nil
}

// Run runs the command.
func (o *Options) Run(ctx context.Context) error {
	op, err := o.Connect(ctx, commandName)
	if err != nil {
		return err
	}
	defer op.Close()
	join, err := check(ctx, op, o.growth)
	if err != nil {
		return err
	}
	return op.Run(ctx, op.JoinSteps(join, o.entries), nil, func(out io.Writer, result step.Result) {
		op.ControlPlane.EndRecovery(ctx)
		o.summary(out, op, join, result)
	})
}

// check returns an error with all reasons why the controllers can't join. It changes nothing.
func check(ctx context.Context, op *operation.Operation, g operation.Growth) (join operation.Join, err error) {
	if op.ControlPlane.Seed == nil {
		return join, cli.Preflight(op.Problems())
	}
	members, err := op.ControlPlane.RunningMembers(ctx)
	var problems []error
	if err != nil {
		problems = append(op.Problems(), op.ControlPlane.Seed.At(err))
	} else {
		join, problems = op.CheckJoin(ctx, members, g)
	}
	if ctx.Err() != nil {
		return join, ctx.Err()
	}
	return join, op.Preflight(ctx, problems)
}

// summary prints the outcome and what to do next.
func (o *Options) summary(out io.Writer, op *operation.Operation, join operation.Join, result step.Result) {
	fmt.Fprintf(out, "%s.\n", result)
	if len(join.Controllers) > 0 {
		names := make([]string, len(join.Controllers))
		for i, m := range join.Controllers {
			names[i] = m.Name()
		}
		fmt.Fprintf(out, "Added %s.\n", strings.Join(names, ", "))
	}
	fmt.Fprintln(out, op.Outcome(op.ControlPlane.Voters()))
	fmt.Fprintf(out, "To check the members, run: %s\n", o.WithClusterFlags("kubectl etcd-members"))
}
