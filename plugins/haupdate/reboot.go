package haupdate

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
)

// Values of --reboot.
const (
	always   = "always"
	ifNeeded = "if-needed"
)

// rebootFlags say which hosts to reboot, and how.
type rebootFlags struct {
	Reboot      string // empty for no reboots
	Command     string
	BootTimeout time.Duration
	Hosts       []string // empty for all
}

// request identifies the command line. It doesn't reveal the command, which can contain secrets.
func (f rebootFlags) request() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", f.Reboot, f.Command, slices.Sorted(slices.Values(f.Hosts))))
	return fmt.Sprintf("%x", sum[:4])
}

// reboot runs --reboot.
func (o *Options) reboot(ctx context.Context, e *execute.Executor) error {
	goal := plan.Reboot{
		Hosts: o.Hosts, IfNeeded: o.Reboot == ifNeeded, RunsCommand: o.Command != "", SkipDrain: o.SkipDrain,
		BootTimeout: o.BootTimeout, Request: o.request(),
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
			return o.confirm(ctx, e, confirmer, p, o.describeReboot(p))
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

// describeReboot returns what the user has to know besides the consequences of the plan.
func (o *Options) describeReboot(p plan.Plan) string {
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

// startMaintenance takes a host out of service, until endMaintenance.
func (o *Options) startMaintenance(ctx context.Context, e *execute.Executor) error {
	return e.Run(ctx, execute.Command{
		Goal: plan.StartMaintenance{Host: o.StartMaintenance, SkipDrain: o.SkipDrain},
		Confirm: func(ctx context.Context, confirmer *cli.Confirmer, p plan.Plan) error {
			return o.confirm(ctx, e, confirmer, p, "")
		},
		Summary: func(out io.Writer, p plan.Plan, _ step.Result) {
			a, _ := plan.Find[plan.TakeOut](p)
			fmt.Fprintf(out, "%s is out of service, and you can shut it down. To put it back, run:\n"+
				"  %s --end-maintenance %[1]s\n", a.Server.Name, o.WithClusterFlags(commandName))
		},
	})
}

// endMaintenance puts a host back in service.
func (o *Options) endMaintenance(ctx context.Context, e *execute.Executor) error {
	return e.Run(ctx, execute.Command{
		Goal: plan.EndMaintenance{Host: o.EndMaintenance},
		Summary: func(out io.Writer, p plan.Plan, _ step.Result) {
			if p == nil {
				fmt.Fprintf(out, "%s is in service.\n", o.EndMaintenance)
			} else {
				fmt.Fprintf(out, "%s is in service again.\n", o.EndMaintenance)
			}
		},
	})
}
