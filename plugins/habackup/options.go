package habackup

import (
	"cmp"
	"context"
	"errors"
	"io"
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
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// standardOutput is the value of --output-file for standard output.
const standardOutput = backup.StandardOutput

// Options are the command's flags.
type Options struct {
	operation.Options
	OutputFile string // empty for a name with the cluster's name and the time

	now func() time.Time
}

func newOptions(streams genericiooptions.IOStreams) *Options {
	return &Options{Options: readOnlyOptions(streams), now: time.Now}
}

// readOnlyOptions returns the defaults of commands that only need one controller, and change nothing.
func readOnlyOptions(streams genericiooptions.IOStreams) operation.Options {
	o := operation.NewOptions(streams)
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
	op, err := o.Connect(ctx, commandName)
	if err != nil {
		return err
	}
	defer op.Close()
	if err := cli.Preflight(op.ControlPlane.CheckHosts(o.Ignored)); err != nil {
		return err
	}
	return o.save(ctx, op, path)
}

// save writes a backup to path. If that's standard output, the summary goes to standard error.
func (o *Options) save(ctx context.Context, op *operation.Operation, path string) error {
	source, problems := op.ControlPlane.BackupSource(op.Snapshot)
	if len(problems) > 0 {
		return cli.Preflight(problems)
	}
	b := &backup.Download{
		Cluster: op.ControlPlane.File.Cluster.Name, From: source, Path: path, Stdout: report.Unfiltered(o.Out),
	}
	return read(ctx, op, b.Step("Take a backup", op.Settings), func(result step.Result) {
		out := o.Out
		if path == standardOutput {
			out = o.ErrOut
		}
		summary(out, b, result, o.WithClusterFlags(commandName+" verify "+shell.Word(path)))
	})
}

// read runs a step that changes nothing on the hosts. It needs no plan and no lock, so it also works without a quorum,
// and while another command runs. With --dry-run, it only prints the step.
func read(ctx context.Context, op *operation.Operation, s step.Step, summary func(step.Result)) error {
	if op.Options.DryRun == "client" {
		planned, err := step.Plan(ctx, []step.Step{s})
		if err != nil {
			return err
		}
		return op.PrintPlanned(planned)
	}
	result, err := step.Run(ctx, []step.Step{s}, op.Settings.Report)
	if err != nil {
		return err
	}
	return op.Finish(result, func(_ io.Writer, result step.Result) { summary(result) })
}
