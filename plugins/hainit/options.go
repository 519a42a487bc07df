package hainit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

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
	AdoptHAProxy    bool   // manage existing HAProxy sections without asking
	WriteKubeconfig string // path of the kubeconfig to write; empty for none
	MergeKubeconfig bool   // add the cluster to the user's kubeconfig instead
}

func newOptions(streams genericiooptions.IOStreams) *Options {
	return &Options{Options: options.NewOptions(streams), WriteKubeconfig: options.DefaultKubeconfig}
}

func (o *Options) addFlags(flags *pflag.FlagSet) {
	o.AddFlags(flags)
	flags.BoolVar(&o.AdoptHAProxy, "adopt-haproxy", false,
		"replace existing HAProxy sections for the control plane's ports without asking; a backup is kept")
	flags.StringVar(&o.WriteKubeconfig, "write-kubeconfig", o.WriteKubeconfig,
		"write the cluster's admin kubeconfig to this file; empty for none")
	flags.BoolVar(&o.MergeKubeconfig, "merge-kubeconfig", false,
		"add the cluster to your kubeconfig instead of writing a new file")
}

// Validate checks the flags.
func (o *Options) Validate() error {
	err := o.Options.Validate()
	if _, missing := os.Stat(o.Kubeconfig); o.Kubeconfig != "" && missing != nil && !o.MergeKubeconfig {
		err = errors.Join(err, errors.New("--kubeconfig needs --merge-kubeconfig if the file doesn't exist: to write "+
			"a new file, use --write-kubeconfig"))
	}
	return err
}

// Run runs the command.
func (o *Options) Run(ctx context.Context) error {
	k := o.kubeconfig()
	o.Kubeconfigs = []string{k.Path}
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
	execute.PrintConsequences(confirmer.Out, p)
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
	if flags := o.kubectlFlags(); flags != "" && result.Changed > 0 {
		fmt.Fprintf(out, "To see its nodes, run: kubectl %s get nodes\n", flags)
	}
}
