package haeject

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// Options are the command's argument and flags.
type Options struct {
	operation.Options
	removalOptions
	SkipSnapshot bool
	ReplaceWith  string // [USER@]HOST[:PORT]; empty for none

	workers []*config.HostEntry // in the cluster file; the command only connects to them if NODE isn't a controller
	now     func() time.Time
}

func newOptions(streams genericiooptions.IOStreams) *Options {
	return &Options{
		Options:        operation.NewOptions(streams),
		removalOptions: removalOptions{DrainFlags: operation.NewDrainFlags()},
		now:            time.Now,
	}
}

func (o *Options) addFlags(flags *pflag.FlagSet) {
	o.AddFlags(flags)
	o.AddKubeFlags(flags)
	o.AddDataDir(flags)
	flags.StringVar(&o.ReplaceWith, "replace-with", "",
		"host that takes NODE's place, as [USER@]HOST[:PORT]")
	flags.BoolVar(&o.AllowSingle, "allow-single", false, "continue even if only one controller would remain")
	flags.BoolVar(&o.AllowUnreachable, "allow-unreachable", false,
		"continue even if NODE runs, but SSH fails; then reset it yourself")
	flags.BoolVar(&o.AllowUnhealthy, "allow-unhealthy", false,
		"continue even if other controllers are down, if the quorum holds")
	flags.BoolVar(&o.KeepData, "keep-data", false, "stop and disable k0s on the host, but keep its data")
	o.AddEditFile(flags)
	flags.StringVar(&o.Snapshot, "snapshot", "",
		"file for the etcd snapshot (default: etcd-CLUSTER-TIME.db)")
	flags.BoolVar(&o.SkipSnapshot, "skip-snapshot", false, "don't take an etcd snapshot")
	o.AddDrainFlags(flags)
}

// Complete reads the cluster file, adds an entry for the replacement, and chooses a name for the snapshot.
func (o *Options) Complete() error {
	if err := o.Options.Complete(); err != nil {
		return err
	}
	if o.ReplaceWith != "" {
		growth, entries, err := o.AddHosts("", o.ReplaceWith)
		if err != nil {
			return err
		}
		if !growth.Wanted[0].IsController() {
			return fmt.Errorf("%s is a worker in %s: remove that entry first, or use another host", o.ReplaceWith, o.File)
		}
		o.ReplacedBy = &Replacement{Growth: growth, Entries: entries}
	}
	o.UseDrainOptions(&o.DrainFlags)
	o.removalOptions.EditFile = o.Options.EditFile
	o.NotAwaited = o.mayBeBroken
	o.workers = o.Cluster.Cluster.Workers()
	o.Cluster.Cluster.Hosts = o.Cluster.Cluster.Controllers()
	if o.Snapshot == "" && !o.SkipSnapshot {
		o.Snapshot = o.LocalFile("etcd", ".db", o.now())
	}
	return nil
}

// Validate checks the argument and flags.
func (o *Options) Validate() error {
	err := errors.Join(o.Options.Validate(), o.DrainFlags.Validate())
	if o.Name == "" {
		err = errors.Join(err, errors.New("NODE is empty"))
	}
	if o.ReplaceWith != "" {
		err = errors.Join(err, config.CheckTarget(o.ReplaceWith))
	}
	if o.Snapshot != "" && o.SkipSnapshot {
		err = errors.Join(err, errors.New("--snapshot and --skip-snapshot exclude each other: use one of them"))
	}
	return err
}

// Run runs the command.
func (o *Options) Run(ctx context.Context) error {
	op, err := o.Connect(ctx, commandName)
	if err != nil {
		return err
	}
	defer op.Close()
	// Until a restore has finished, the objects of a copy lead to the hosts of its original.
	restore := health.Obstacles(op.Snapshot, "ha-eject").With(health.RestoreUnfinished)
	if err := op.Preflight(ctx, restore.Errors()); err != nil {
		return err
	}
	find := check
	if o.ReplacedBy != nil {
		find = checkReplacement
	}
	l, err := find(ctx, op, o.removalOptions)
	if errors.Is(err, errUnknown) {
		if err = o.removeWorker(ctx, op, err); errors.Is(err, errUnknown) && o.ReplacedBy == nil {
			return o.finishRemoved(ctx, op, err)
		}
		return err
	}
	if err != nil { // a finding says better why etcd doesn't work
		return cmp.Or(op.Admit(ctx), err)
	}
	others := slices.DeleteFunc(health.InMaintenance(op.Snapshot), func(f health.Finding) bool {
		return o.AllowUnhealthy || slices.Contains(f.Hosts, l.member.Argument())
	})
	if err := op.Preflight(ctx, others.Errors()); err != nil {
		return err
	}
	confirm := func(ctx context.Context, confirmer *cli.Confirmer) error {
		return l.confirm(ctx, op.ControlPlane, confirmer)
	}
	if l.node != nil {
		op.ControlPlane.WarnOfVolumes(ctx, op.ControlPlane.Seed, l.node.Name)
	}
	list := steps(op, l)
	if o.ReplacedBy != nil {
		list = l.withJoin(op, list)
	}
	return op.Run(ctx, list, confirm, func(out io.Writer, result step.Result) { l.summary(out, op, result) })
}

// finishRemoved succeeds if an earlier run has removed the host. That run may have been killed before it released its
// Lease, so this one does. For any other host, it returns the error unknown.
func (o *Options) finishRemoved(ctx context.Context, op *operation.Operation, unknown error) error {
	k, err := op.ControlPlane.API(ctx)
	if err != nil {
		return err
	}
	if last, err := k.LastRemoved(ctx); err != nil || last != o.Name {
		return cmp.Or(err, unknown)
	}
	fmt.Fprintf(o.Out, "%s is already removed.\n", o.Name)
	op.ReleaseLeftoverLease(ctx)
	return nil
}
