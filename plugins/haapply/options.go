package haapply

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/preview"
)

// Options are the command's flags.
type Options struct {
	options.Options
	options.DrainFlags
	options.KubeconfigFlags

	DeleteData        bool // with --yes, also remove the hosts with `reset: true`
	AllowUnreachable  bool
	Snapshot          string // path on this machine
	SkipSnapshot      bool
	ConfirmedReleases []string
	ReleaseAddresses  []string
	Output            string // of a dry run: empty or "json"
	ExitCode          bool
	Plan              string // path of a reviewed plan

	reviewed *preview.Preview // set by Complete; nil without Plan
}

func newOptions(streams genericiooptions.IOStreams) *Options {
	return &Options{
		Options: options.NewOptions(streams), DrainFlags: options.NewDrainFlags(),
		KubeconfigFlags: options.NewKubeconfigFlags(),
	}
}

func (o *Options) addFlags(flags *pflag.FlagSet) {
	o.AddFlags(flags)
	o.AddDrainFlags(flags)
	o.AddRolloutFlags(flags)
	o.AddKubeconfigFlags(flags)
	options.AddConfirmReleases(flags, &o.ConfirmedReleases)
	options.AddSnapshotFlags(flags, &o.Snapshot, &o.SkipSnapshot)
	flags.BoolVar(&o.DeleteData, "delete-data", false, "with --yes, allow removing hosts, which deletes their data")
	flags.BoolVar(&o.AllowUnreachable, "allow-unreachable", false,
		"remove a host even if it runs, but SSH fails; then reset it yourself")
	flags.StringVarP(&o.Output, "output", "o", "", "output format: json, for the plan of --dry-run")
	flags.StringSliceVar(&o.ReleaseAddresses, "release-address", nil,
		"remove a previous `address` or SAN from the load balancers and the certificates")
	flags.BoolVar(&o.ExitCode, "exit-code", false, "with --dry-run, exit with 5 if the cluster doesn't match the file")
	flags.StringVar(&o.Plan, "plan", "", "refuse to do anything that isn't in this plan from --dry-run -o json")
}

// Validate checks the flags.
func (o *Options) Validate() error {
	var err error
	switch {
	case o.Output != "" && o.Output != "json":
		err = cli.CheckOutput(o.Output, []string{"json"})
	case o.DryRun == "none" && (o.Output != "" || o.ExitCode):
		err = errors.New("--output and --exit-code are for a plan: add --dry-run")
	}
	return errors.Join(o.Options.Validate(), o.DrainFlags.Validate(), o.ValidateKubeconfig(o.KubeconfigFlags),
		options.CheckSnapshotFlags(o.Snapshot, o.SkipSnapshot), err)
}

// Complete reads the cluster file and the reviewed plan.
func (o *Options) Complete() (err error) {
	if err := o.Options.Complete(); err != nil {
		return err
	}
	if err := o.Cluster.CheckManifests(); err != nil {
		return err
	}
	o.UseDrainOptions(&o.DrainFlags)
	o.ComparesHosts = true
	o.NotAwaited = func(c health.Controller) bool { return c.Leaving && c.MemberID == 0 }
	if o.Snapshot == "" && !o.SkipSnapshot {
		o.Snapshot = o.LocalFile("etcd", ".db", time.Now())
	}
	if o.Plan != "" {
		o.reviewed, err = readPlan(o.Plan, o.Cluster)
	}
	return err
}

// Run runs the command.
func (o *Options) Run(ctx context.Context) error {
	goal := plan.Apply{
		Began: time.Now(), SkipDrain: o.SkipDrain, SkipSnapshot: o.SkipSnapshot, AllowUnreachable: o.AllowUnreachable,
	}
	for _, address := range o.ReleaseAddresses {
		goal.Release = append(goal.Release, ipaddr.Canonical(address))
	}
	k := o.KubeconfigFile(o.KubeconfigFlags)
	o.Kubeconfigs = []string{k.Path}
	hosts, err := observe.Connect(ctx, &o.Options)
	if err != nil {
		return err
	}
	defer hosts.Close()

	// A pipeline must not find an admin's key in its folder, or a change in every plan.
	if ca := hosts.State().PresentCA(); ca != "" && !o.Changed("write-kubeconfig") && !o.MergeKubeconfig &&
		len(kube.FindAdmins(o.Kubeconfigs, ca)) == 0 {
		k.Path = ""
	}
	d := &dialog{Options: o, Executor: execute.New(commandName, hosts, execute.Inputs{
		Kubeconfig: k,
		Removal:    execute.RemovalInputs{Snapshot: o.Snapshot, Drain: o.Drain},
		Rollout:    execute.RolloutInputs{Drain: o.Drain, ConfirmedReleases: o.ConfirmedReleases},
	})}
	return d.Executor.Run(ctx, execute.Command{
		Goal: goal, Warn: d.warn, DryRun: d.dryRun, Confirm: d.confirm,
		Summary: func(out io.Writer, p plan.Plan, result step.Result) { d.summary(ctx, out, p, result) },
	})
}
