package haupdate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

func machines(updates []*drift.Update) []*machine.Machine {
	hosts := make([]*machine.Machine, len(updates))
	for i, u := range updates {
		hosts[i] = u.Machine
	}
	return hosts
}

// each calls a function for all hosts in parallel. If it fails on a worker, the run continues without that worker.
func each(ctx context.Context, s *machine.Settings, updates []*drift.Update,
	f func(context.Context, *drift.Update) error) error {
	hosts := machines(updates)
	return s.EachHost(ctx, machine.Working(hosts), func(ctx context.Context, m *machine.Machine) error {
		return f(ctx, updates[slices.Index(hosts, m)])
	})
}

// attempt is the update of one host. While it runs, the host keeps a copy of its previous settings. If the command is
// interrupted, the next run finds the copy, and repeats everything for this host.
type attempt struct {
	*drift.Update
	cp      *controlplane.ControlPlane
	node    kube.Node // before the update
	awaited string    // the Node that the settings on the host register; empty for none
}

func newAttempt(cp *controlplane.ControlPlane, u *drift.Update, nodes []kube.Node) *attempt {
	a := &attempt{Update: u, cp: cp}
	if n := u.OwnNode(nodes); n != nil {
		a.node = *n
	}
	return a
}

// run completes a restart with what controllers and workers share, and runs it.
func (a *attempt) run(ctx context.Context, r *rollout.Rollout) error {
	r.Change.Interrupted = a.Service.Interrupted
	r.Change.Prepare = append([]step.Step{
		{Title: "saving its current settings", Run: a.save},
		{Run: a.begin, Undo: a.finish},
	}, r.Change.Prepare...)
	r.Change.Write = step.Step{Title: "changing its settings", Run: func(ctx context.Context) error { return a.At(a.write(ctx)) }, Undo: a.restore}
	r.Change.Offline = step.Step{Run: a.writeManifests}
	r.Host.Await = append(r.Host.Await, step.Step{Run: a.awaitNode})
	err := r.Run(ctx, a.cp.Report)
	if a.Applied = err == nil; a.Applied {
		a.line().Done("updated")
	}
	return err
}

func (a *attempt) line() *report.HostLine { return a.cp.Report.Host(a.Name()) }

func (a *attempt) save(ctx context.Context) error {
	return a.At(a.K0s.KeepPrevious(ctx, a.ServiceName(), machine.Paths(a.Files)...))
}

func (a *attempt) begin(ctx context.Context) error {
	return a.RunCommands(ctx, a.line(), "upgrade.before", a.Entry.Hooks.BeforeUpgrade)
}

// finish also runs the user's hooks if the host keeps its previous settings, because they may undo the first ones.
func (a *attempt) finish(ctx context.Context) error {
	if err := a.RunCommands(ctx, a.line(), "upgrade.after", a.Entry.Hooks.AfterUpgrade); err != nil {
		return err
	}
	return a.At(a.K0s.DropPrevious(ctx))
}

// restore restores the saved settings. k0s uses them after its next start.
func (a *attempt) restore(ctx context.Context) error {
	a.awaited = a.node.Name
	upgraded, err := a.K0s.RestorePrevious(ctx, a.ServiceName())
	if upgraded {
		a.cp.Report.Warn(a.Name() + " keeps the new k0s, because the old etcd can no longer read the data: " +
			"keep the new version in the cluster file")
	}
	return err
}

// write writes the new settings, except for manifests. k0s uses them after its next start.
func (a *attempt) write(ctx context.Context) error {
	if a.Entry.RunsKubelet() {
		a.awaited = cmp.Or(a.node.Name, a.NodeName())
	}
	if err := a.putFiles(ctx, slices.DeleteFunc(slices.Clone(a.Files), a.isManifest)); err != nil {
		return err
	}
	if a.Upgrade != "" {
		if err := a.UseNewBinary(ctx); err != nil {
			return err
		}
	}
	if len(a.Fields) > 0 {
		if err := a.Controller.WriteConfig(ctx, a.Config); err != nil {
			return err
		}
	}
	return a.K0s.Reinstall(ctx, a.Install)
}

func (a *attempt) putFiles(ctx context.Context, files []machine.Copy) error {
	for _, f := range files {
		if err := a.PutFile(ctx, a.cp.Settings, f.Entry); err != nil {
			return err
		}
	}
	return nil
}

// awaitNode waits until the host's kubelet works again.
func (a *attempt) awaitNode(ctx context.Context) error {
	if a.awaited == "" {
		return nil
	}
	a.line().Update("waiting for its Node")
	return awaitNode(ctx, a.cp, a.Machine, a.awaited, func(n kube.Node) bool { return n.Ready || !a.node.Ready })
}

// statusDelay is how long after its first heartbeat a kubelet has updated its Node. Until then, the Node has the status
// from before the restart.
const statusDelay = 2 * time.Second

// awaitNode waits until a host's kubelet has reported since its last start, and until its Node works.
func awaitNode(ctx context.Context, cp *controlplane.ControlPlane, m *machine.Machine, name string,
	works func(kube.Node) bool) error {
	k, err := cp.API(ctx)
	if err != nil {
		return err
	}
	reported, lastMissing := newerThan(m.Restarted), time.Now()
	return cp.AwaitK0s(ctx, m, "the Node of "+m.Name()+" is ready", func(ctx context.Context) error {
		heartbeat, err := k.Heartbeat(ctx, name)
		if err != nil || !reported(heartbeat) {
			lastMissing = time.Now()
			return cmp.Or(err, errors.New("its kubelet hasn't reported yet"))
		}
		if time.Since(lastMissing) < statusDelay {
			return errors.New("its kubelet has just started")
		}
		n, err := k.Node(ctx, name)
		switch {
		case err != nil:
			return err
		case n.BootID != "" && n.BootID != m.Facts.BootID:
			return errors.New("its kubelet hasn't reported since the host has booted")
		case !works(n):
			return errors.New(n.Problem)
		}
		return nil
	})
}

// newerThan returns a function that reports whether a heartbeat was sent after a restart. The host's clock may have
// been set back since the inspection, so a heartbeat is also new if it differs from the first one that the function has
// seen.
func newerThan(restart time.Time) func(heartbeat time.Time) bool {
	var first time.Time
	return func(heartbeat time.Time) bool {
		first = cmp.Or(first, heartbeat)
		return heartbeat.After(restart) || !heartbeat.Equal(first)
	}
}

// withRest adds to an error which hosts weren't changed.
func withRest(err error, rest []*drift.Update) error {
	if len(rest) == 0 {
		return err
	}
	return fmt.Errorf("%w\nNot changed: %s", err, drift.Names(rest))
}

// detail shows the changes for each group of hosts, and the diffs of the files on its first host.
func detail(ctx context.Context, updates []*drift.Update) ([]string, error) {
	var lines []string
	for _, group := range drift.Groups(updates) {
		u := group[0]
		lines = append(lines, drift.Table(drift.Names(group)+":", u.Changes))
		if len(u.Fields) > 0 {
			diff, err := u.Controller.DiffConfig(ctx, u.Config)
			if err != nil {
				return nil, err
			}
			lines = append(lines, diff...)
		}
		for _, f := range u.Files {
			diff, err := u.Diff(ctx, f)
			if err != nil {
				return nil, u.At(err)
			}
			lines = append(lines, diff)
		}
	}
	return lines, nil
}
