package haeject

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

// Options are the command's argument and flags.
type Options struct {
	options.Options
	plan.EjectOptions // Complete sets Replacement and SkipDrain

	Name        string // the host's name, address or etcd member ID
	Snapshot    string // path on this machine
	ReplaceWith string // [USER@]HOST[:PORT]; empty for none

	drain       options.DrainFlags
	replacement *config.HostEntry   // nil for none
	entries     options.Entries     // has the replacement, unless it's in the cluster file
	workers     []*config.HostEntry // in the cluster file; the command only connects to them if NODE isn't a controller
	now         func() time.Time
}

func newOptions(streams genericiooptions.IOStreams) *Options {
	return &Options{Options: options.NewOptions(streams), drain: options.NewDrainFlags(), now: time.Now}
}

func (o *Options) addFlags(flags *pflag.FlagSet) {
	o.AddFlags(flags)
	o.AddKubeFlags(flags)
	o.AddDataDir(flags)
	flags.StringVar(&o.ReplaceWith, "replace-with", "",
		"host that takes NODE's place, as [USER@]HOST[:PORT]")
	flags.BoolVar(&o.AllowSingle, "allow-single", false, "continue even if only one controller would remain")
	flags.BoolVar(&o.AllowUnreachable, "allow-unreachable", false,
		"remove a host even if it runs, but SSH fails; then reset it yourself")
	flags.BoolVar(&o.AllowUnhealthy, "allow-unhealthy", false,
		"continue even if other controllers are down, if the quorum holds")
	flags.BoolVar(&o.KeepData, "keep-data", false, "stop and disable k0s on the host, but keep its data")
	o.AddEditFile(flags)
	options.AddSnapshotFlags(flags, &o.Snapshot, &o.SkipSnapshot)
	o.drain.AddDrainFlags(flags)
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
			return fmt.Errorf("%s is a worker in %s: remove that entry first, or use another host", o.ReplaceWith,
				o.Cluster.Name)
		}
		o.replacement, o.entries, o.Replacement = growth.Wanted[0], entries, growth.Wanted[0].Conn.ID()
	}
	o.UseDrainOptions(&o.drain)
	o.SkipDrain = o.drain.SkipDrain
	o.NotAwaited = o.mayBeBroken
	o.workers = o.Cluster.Cluster.Workers()
	o.Cluster.Cluster.Hosts = o.Cluster.Cluster.Controllers()
	if o.Snapshot == "" && !o.SkipSnapshot {
		o.Snapshot = o.LocalFile("etcd", ".db", o.now())
	}
	return nil
}

// mayBeBroken reports whether a controller looks like the one to remove, or like one that AllowUnhealthy tolerates.
// If a replacement joins first, the one to remove has to work until then.
func (o *Options) mayBeBroken(c health.Controller) bool {
	isNamed := slices.Contains([]string{c.Name, c.Node, c.Target, c.Address.String()}, strings.ToLower(o.Name))
	if c.MemberID == 0 {
		return isNamed || o.AllowUnhealthy
	}
	return isNamed && o.replacement == nil
}

// Validate checks the argument and flags.
func (o *Options) Validate() error {
	err := errors.Join(o.Options.Validate(), o.drain.Validate())
	if o.Name == "" {
		err = errors.Join(err, errors.New("NODE is empty"))
	}
	if o.ReplaceWith != "" {
		err = errors.Join(err, config.CheckTarget(o.ReplaceWith))
	}
	return errors.Join(err, options.CheckSnapshotFlags(o.Snapshot, o.SkipSnapshot))
}

// Run runs the command.
func (o *Options) Run(ctx context.Context) error {
	hosts, err := observe.Connect(ctx, &o.Options)
	if err != nil {
		return err
	}
	defer hosts.Close()
	return o.eject(ctx, hosts)
}

func (o *Options) eject(ctx context.Context, hosts *observe.Observer) error {
	e := o.executor(hosts)
	if err := e.Preflight(ctx, plan.EjectObstacles); err != nil {
		return err
	}
	target, err := o.findTarget(ctx, hosts)
	if errors.Is(err, plan.ErrNoController) && o.replacement == nil {
		return o.finishRemoved(ctx, e, err)
	}
	if err != nil {
		return err
	}
	if node, found := target.NodeIn(hosts.State().Objects.Nodes); found {
		execute.WarnOfVolumes(ctx, hosts.Scope(), node.Name)
	}
	d := o.dialog(e, target)
	return e.Run(ctx, execute.Command{Goal: d.Eject, Confirm: d.confirm, Summary: d.summary})
}

func (o *Options) executor(hosts *observe.Observer) *execute.Executor {
	inputs := execute.Inputs{Entries: o.entries}
	inputs.Removal = execute.RemovalInputs{Snapshot: o.Snapshot, Drain: o.drain.Drain}
	return execute.New(commandName, hosts, inputs)
}

func (o *Options) dialog(e *execute.Executor, target plan.Target) dialog {
	return dialog{Eject: o.goal(target), executor: e, kubeFlags: o.KubeFlags}
}

func (o *Options) goal(target plan.Target) plan.Eject {
	return plan.Eject{Target: target, EjectOptions: o.EjectOptions}
}

// finishRemoved succeeds if an earlier run has removed the host. That run may have been killed before it released its
// Lease, so this one does. For any other host, it returns the error unknown.
func (o *Options) finishRemoved(ctx context.Context, e *execute.Executor, unknown error) error {
	k, err := e.Scope().API(ctx)
	if err != nil {
		return err
	}
	if last, err := k.LastRemoved(ctx); err != nil || last != o.Name {
		return cmp.Or(err, unknown)
	}
	fmt.Fprintf(o.Out, "%s is already removed.\n", o.Name)
	e.ReleaseLeftoverLease(ctx)
	return nil
}
