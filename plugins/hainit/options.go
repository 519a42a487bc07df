package hainit

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

// Options are the command's flags.
type Options struct {
	options.Options
	options.KubeconfigFlags

	AdoptHAProxy bool // manage existing HAProxy sections without asking
}

func newOptions(streams genericiooptions.IOStreams) *Options {
	return &Options{Options: options.NewOptions(streams), KubeconfigFlags: options.NewKubeconfigFlags()}
}

func (o *Options) addFlags(flags *pflag.FlagSet) {
	o.AddFlags(flags)
	flags.BoolVar(&o.AdoptHAProxy, "adopt-haproxy", false,
		"replace existing HAProxy sections for the control plane's ports without asking; a backup is kept")
	o.AddKubeconfigFlags(flags)
}

// Validate checks the flags.
func (o *Options) Validate() error {
	return errors.Join(o.Options.Validate(), o.ValidateKubeconfig(o.KubeconfigFlags))
}

// Run runs the command.
func (o *Options) Run(ctx context.Context) error {
	if err := o.Cluster.CheckManifests(); err != nil {
		return err
	}
	k := o.KubeconfigFile(o.KubeconfigFlags)
	o.Kubeconfigs, o.ComparesHosts = []string{k.Path}, true
	hosts, err := observe.Connect(ctx, &o.Options)
	if err != nil {
		return err
	}
	defer hosts.Close()
	e := execute.New(commandName, hosts, execute.Inputs{Kubeconfig: k, AdoptHAProxy: o.AdoptHAProxy})
	return e.Run(ctx, execute.Command{
		Goal: plan.Init{},
		Confirm: func(ctx context.Context, confirmer *cli.Confirmer, p plan.Plan) error {
			return hosts.Settings.Report.Prompt(func() error { return confirmRestart(ctx, confirmer, p) })
		},
		Summary: func(out io.Writer, _ plan.Plan, result step.Result) { o.summary(out, e.Scope(), result) },
	})
}

// confirmRestart asks before the command interrupts API servers, and returns an error if the user declines.
func confirmRestart(ctx context.Context, confirmer *cli.Confirmer, p plan.Plan) error {
	fmt.Fprint(confirmer.Out, execute.Consequences(p))
	if conversion, _ := plan.Find[plan.AddExternalAddress](p); len(conversion.Active) == 0 {
		return nil
	}
	return confirmer.Confirm(ctx, "Restart k0s?", "rerun with --yes")
}

// summary prints the outcome and what to do next.
func (o *Options) summary(out io.Writer, cp *controlplane.Scope, result step.Result) {
	fmt.Fprintf(out, "%s.\n", result)
	fmt.Fprintln(out, execute.Outcome(cp, cp.Voters()))
	if cp.File.LoadBalancer.None && result.Changed > 0 {
		fmt.Fprintf(out, "There's no load balancer, so kubectl depends on the controller %s. To change that, disable\n"+
			"nodeLocalLoadBalancing in the cluster file, and run this command with --lb HOST.\n", cp.File.LoadBalancer.Address)
	}
	if result.Changed > 0 {
		fmt.Fprint(out, o.KubeconfigHint(o.KubeconfigFile(o.KubeconfigFlags)))
	}
}
