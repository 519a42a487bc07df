package hareboot

import (
	"context"
	"crypto/sha256"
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
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

// Options are the command's arguments and flags.
type Options struct {
	options.Options
	options.DrainFlags
	request
	BootTimeout time.Duration
}

// request says which hosts to reboot, and how.
type request struct {
	Hosts    []string // empty for all
	IfNeeded bool
	Command  string
}

// id identifies the command line. It doesn't reveal the command, which can contain secrets.
func (r request) id() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%t %q %q", r.IfNeeded, r.Command, slices.Sorted(slices.Values(r.Hosts))))
	return fmt.Sprintf("%x", sum[:4])
}

func newOptions(streams genericiooptions.IOStreams) *Options {
	return &Options{Options: options.NewOptions(streams), DrainFlags: options.NewDrainFlags()}
}

func (o *Options) addFlags(flags *pflag.FlagSet) {
	o.AddFlags(flags)
	o.AddDrainFlags(flags)
	o.AddRolloutFlags(flags)
	flags.BoolVar(&o.IfNeeded, "if-needed", false, "only reboot the hosts whose updates need a reboot")
	flags.StringVar(&o.Command, "run", "", "shell command to run as root on each host before its reboot")
	flags.DurationVar(&o.BootTimeout, "boot-timeout", health.BootTime, "how long a host may take to reboot")
}

// Validate checks the flags.
func (o *Options) Validate() (err error) {
	if o.BootTimeout <= 0 {
		err = fmt.Errorf("--boot-timeout=%s: must be greater than 0", o.BootTimeout)
	}
	return errors.Join(o.Options.Validate(), o.DrainFlags.Validate(), err)
}

// Run runs the command.
func (o *Options) Run(ctx context.Context) error {
	o.UseDrainOptions(&o.DrainFlags)
	hosts, err := observe.Connect(ctx, &o.Options)
	if err != nil {
		return err
	}
	defer hosts.Close()

	e := execute.New(commandName, hosts, execute.Inputs{Rollout: execute.RolloutInputs{Drain: o.Drain, Command: o.Command}})
	goal := plan.Reboot{
		Hosts: o.Hosts, IfNeeded: o.IfNeeded, RunsCommand: o.Command != "", SkipDrain: o.SkipDrain,
		BootTimeout: o.BootTimeout, Request: o.id(),
	}
	if err := e.AwaitInterruptedReboot(ctx, goal); err != nil {
		return err
	}
	return e.Run(ctx, execute.Command{
		Goal: goal,
		Confirm: func(ctx context.Context, confirmer *cli.Confirmer, p plan.Plan) error {
			if len(p.Consequences()) == 0 { // the run only puts hosts back in service
				return nil
			}
			return e.Confirm(ctx, confirmer, p, o.describe(p)+execute.Consequences(p))
		},
		Summary: func(out io.Writer, p plan.Plan, result step.Result) {
			if p == nil {
				fmt.Fprintln(out, "No host needs a reboot.")
				return
			}
			fmt.Fprintf(out, "%s.\n", result)
			if rebooted := e.Rebooted(); len(rebooted) > 0 {
				fmt.Fprintf(out, "Rebooted %s.\n", health.List(rebooted))
			}
		},
	})
}

// describe returns what the user has to know besides the consequences of the plan.
func (o *Options) describe(p plan.Plan) string {
	var text string
	if o.Command != "" {
		text = "This command runs as root on each host: " + o.Command + "\n"
	}
	for _, action := range p.Actions() {
		a, _ := action.(plan.RebootHosts)
		for _, s := range a.Due {
			if s.BootID == cli.BootID() {
				text += "This machine is " + s.Name + ". After its reboot, run the same command again.\n"
			}
		}
	}
	return text
}
