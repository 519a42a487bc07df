package habackup

import (
	"cmp"
	"context"
	"errors"
	"os"
	"time"

	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/preflight"
)

// standardOutput is the value of --output-file for standard output.
const standardOutput = backup.StandardOutput

// Options are the command's flags.
type Options struct {
	options.Options
	OutputFile string // empty for a name with the cluster's name and the time

	now func() time.Time
}

func newOptions(streams genericiooptions.IOStreams) *Options {
	return &Options{Options: readOnlyOptions(streams), now: time.Now}
}

// readOnlyOptions returns the defaults of commands that only need one controller, and change nothing.
func readOnlyOptions(streams genericiooptions.IOStreams) options.Options {
	o := options.NewOptions(streams)
	o.ControllersOnly, o.Timeout = true, time.Hour
	o.NotAwaited = func(health.Controller) bool { return true }
	return o
}

func (o *Options) addFlags(flags *pflag.FlagSet) {
	o.AddFlags(flags)
	o.AddKubeFlags(flags)
	flags.StringVar(&o.OutputFile, "output-file", "", "file for the backup, or - for standard output "+
		"(default: k0s-backup-CLUSTER-TIME.tar.gz)")
}

// Validate checks the flags.
func (o *Options) Validate() error {
	err := o.Options.Validate()
	if o.OutputFile == standardOutput && report.IsTerminal(o.Out) {
		err = errors.Join(err, errors.New("can't write a backup to a terminal: redirect it, or pipe it to a program "+
			"that encrypts it"))
	}
	return err
}

// Run backs up the control plane.
func (o *Options) Run(ctx context.Context) error {
	path := cmp.Or(o.OutputFile, o.LocalFile("k0s-backup", ".tar.gz", o.now()))
	if _, err := os.Stat(path); err == nil && path != standardOutput && o.DryRun == "none" {
		if err := o.Confirmer().Confirm(ctx, "Overwrite "+path+"?", "rerun with --yes, or choose another file"); err != nil {
			return err
		}
	}
	hosts, err := observe.Connect(ctx, &o.Options)
	if err != nil {
		return err
	}
	defer hosts.Close()
	cp := hosts.Scope()
	if err := cli.Preflight(preflight.Controllers(cp)); err != nil {
		return err
	}
	return o.save(ctx, cp, path)
}

// save writes a backup to path. If that's standard output, the summary goes to standard error.
func (o *Options) save(ctx context.Context, cp *controlplane.Scope, path string) error {
	source, problems := backup.Source(cp)
	if len(problems) > 0 {
		return cli.Preflight(problems)
	}
	b := &backup.Download{
		Cluster: cp.File.Cluster.Name, From: source, Path: path, Stdout: report.Unfiltered(o.Out),
	}
	return read(ctx, &o.Options, cp.Report, commandName, b.Step(cp.Settings), func(result step.Result) {
		out := o.Out
		if path == standardOutput {
			out = o.ErrOut
		}
		summary(out, b, result, o.WithClusterFlags(commandName+" verify "+shell.Word(path)))
	})
}

// read runs a step that changes nothing on the hosts. It needs no plan and no lock, so it also works without a quorum,
// and while another command runs. With --dry-run, it only prints the step.
func read(ctx context.Context, o *options.Options, reporter *report.Reporter, command string, s step.Step,
	summary func(step.Result)) error {
	if o.DryRun == "client" {
		planned, err := step.Plan(ctx, []step.Step{s})
		if err != nil {
			return err
		}
		return o.PrintPlanned(command, planned)
	}
	result, err := step.Run(ctx, []step.Step{s}, reporter)
	if err == nil {
		result, err = o.Finish(reporter, result)
	}
	if err == nil {
		summary(result)
	}
	return err
}
