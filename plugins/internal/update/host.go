package update

import (
	"cmp"
	"context"
	"fmt"
	"slices"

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
	cp      *controlplane.Scope
	node    kube.Node // before the update
	awaited string    // the Node that the settings on the host register; empty for none
	written bool      // the host has the new settings
}

func newAttempt(cp *controlplane.Scope, u *drift.Update, nodes []kube.Node) *attempt {
	a := &attempt{Update: u, cp: cp}
	if n := u.OwnNode(nodes); n != nil {
		a.node = *n
	}
	if i := slices.IndexFunc(nodes, func(n kube.Node) bool { return n.Name == u.FormerNode }); i >= 0 {
		a.node = nodes[i] // k0s's service may no longer have its name
	}
	return a
}

// run adds the change to a rollout, and runs the rollout.
func (a *attempt) run(ctx context.Context, r *rollout.Rollout) error {
	r.Change.Interrupted = a.Service.Interrupted
	r.Change.Prepare = append([]step.Step{
		{Title: "saving its current settings", Run: a.save},
		{Run: a.begin, Undo: a.finish},
	}, r.Change.Prepare...)
	r.Change.Write = a.writeStep()
	r.Change.Write.Undo = a.restore
	r.Change.Offline.Run = a.writeManifests
	r.Host.Await = append(r.Host.Await, step.Step{Run: a.awaitNode})
	err := r.Run(ctx, a.cp.Report)
	if a.Applied = err == nil; a.Applied {
		a.line().Done("updated")
	}
	return err
}

func (a *attempt) writeStep() step.Step {
	return step.Step{Title: "changing its settings", Run: func(ctx context.Context) error { return a.At(a.write(ctx)) }}
}

func (a *attempt) line() *report.HostLine { return a.cp.Report.Host(a.Name()) }

func (a *attempt) save(ctx context.Context) error {
	return a.At(a.K0s.KeepPrevious(ctx, a.ServiceName(), machine.Paths(a.Files)...))
}

func (a *attempt) begin(ctx context.Context) error {
	return a.RunCommands(ctx, a.line(), "before", a.Entry.Hooks.BeforeUpgrade)
}

// finish also runs the "after" hooks if the host keeps its previous settings, because those hooks may undo the "before"
// hooks.
func (a *attempt) finish(ctx context.Context) error {
	if err := a.RunCommands(ctx, a.line(), "after", a.Entry.Hooks.AfterUpgrade); err != nil {
		return err
	}
	return a.At(a.K0s.DropPrevious(ctx))
}

// restore restores the saved settings. k0s uses them after its next start.
func (a *attempt) restore(ctx context.Context) error {
	a.awaited, a.written = a.node.Name, false
	upgraded, err := a.K0s.RestorePrevious(ctx, a.ServiceName())
	if upgraded {
		a.cp.Report.Warn(a.Name() + " keeps the new k0s, because the old etcd can no longer read the data: " +
			"keep the new version in the cluster file")
	}
	return err
}

// write writes the new settings, except for manifests. k0s uses them after its next start.
func (a *attempt) write(ctx context.Context) error {
	if a.written = true; a.Entry.RunsKubelet() {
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
	return rollout.AwaitNode(ctx, a.cp, a.Machine, a.awaited, func(n kube.Node) bool { return n.Ready || !a.node.Ready })
}

// withRest adds to an error which hosts weren't changed.
func withRest(err error, rest []*drift.Update) error {
	if len(rest) == 0 {
		return err
	}
	return fmt.Errorf("%w\nNot changed: %s", err, drift.Names(rest))
}

// isManifest reports whether k0s applies a file on the host.
func (a *attempt) isManifest(f machine.Copy) bool {
	_, is := a.K0s.ManifestName(f.Path)
	return is && a.Controller != nil
}

// writeManifests stops k0s first. Otherwise, k0s's leader would apply a folder a second after its first file has
// changed, and delete the objects in the files that haven't arrived yet.
func (a *attempt) writeManifests(ctx context.Context) error {
	files := machine.Filter(a.Files, a.isManifest)
	if len(files) == 0 {
		return nil
	}
	if err := a.Controller.Stop(ctx); err != nil {
		return a.At(err)
	}
	return a.At(a.putFiles(ctx, files))
}
