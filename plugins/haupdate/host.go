package haupdate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

func machines(updates []*drift.Update) []*machine.Machine {
	hosts := make([]*machine.Machine, len(updates))
	for i, u := range updates {
		hosts[i] = u.Machine
	}
	return hosts
}

// each calls a function for all hosts in parallel. If it fails on a worker, the run continues without that worker.
func each(ctx context.Context, s *machine.Settings, updates []*drift.Update, f func(context.Context, *drift.Update) error) error {
	hosts := machines(updates)
	return s.EachHost(ctx, machine.Working(hosts), func(ctx context.Context, m *machine.Machine) error {
		return f(ctx, updates[slices.Index(hosts, m)])
	})
}

// attempt is the update of one host. While it runs, the host keeps a copy of its former settings. If the command is interrupted,
// the next run finds the copy, and repeats everything for this host.
type attempt struct {
	*drift.Update
	cp   *controlplane.ControlPlane
	line *report.HostLine
	node kube.Node // before the update

	unfinished bool // the host may not work, so the next run has to continue its update
}

func newAttempt(cp *controlplane.ControlPlane, u *drift.Update, nodes []kube.Node) *attempt {
	a := &attempt{Update: u, cp: cp, line: cp.Report.Host(u.Name()), unfinished: u.Service.Interrupted}
	if n := u.OwnNode(nodes); n != nil {
		a.node = *n
	}
	return a
}

// run saves the current settings, and calls f between the user's hooks. Those after the update also run if the host keeps its former settings,
// because they may undo the first ones.
func (a *attempt) run(ctx context.Context, f func(context.Context) error) error {
	a.line.Update("saving its current settings")
	if err := a.K0s.KeepFormer(ctx, a.ServiceName(), machine.Paths(a.Files)...); err != nil {
		return a.At(err)
	}
	err := a.RunCommands(ctx, a.line, "upgrade.before", a.Entry.Hooks.BeforeUpgrade)
	if err == nil {
		err = f(ctx)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if a.unfinished {
		return fmt.Errorf("%w\nThe update of %s isn't finished. Once the problem is fixed, run the same command again", err, a.Name())
	}
	if failed := a.RunCommands(ctx, a.line, "upgrade.after", a.Entry.Hooks.AfterUpgrade); failed != nil {
		return errors.Join(err, failed)
	}
	if err = errors.Join(err, a.At(a.K0s.DropFormer(ctx))); err == nil {
		a.line.Done("updated")
	}
	return err
}

// apply writes the new settings and restarts k0s. If k0s doesn't work with them, it restores the former ones.
func (a *attempt) apply(ctx context.Context) error {
	a.unfinished = true
	a.line.Update("changing its settings")
	err := a.At(a.write(ctx))
	restarted := err == nil
	if restarted {
		a.line.Update("restarting k0s")
		err = a.restart(ctx, a.Entry.RunsKubelet())
	}
	switch _, refused := errors.AsType[*cli.RefusedError](err); {
	case err == nil:
		a.unfinished = false
		return nil
	case refused:
		restarted = false
	case ctx.Err() != nil, errors.Is(err, host.ErrDisconnected):
		return err
	}
	a.line.Update("restoring its former settings")
	upgraded, failed := a.K0s.RestoreFormer(ctx, a.ServiceName())
	if failed == nil && (restarted || a.Service.Interrupted) { // otherwise, k0s still runs with them
		a.line.Update("restarting with its former settings")
		failed = a.restart(ctx, a.node.Name != "")
	}
	if failed != nil {
		return fmt.Errorf("%w\nGoing back to the former settings failed, too: %w", err, failed)
	}
	a.unfinished = false
	if upgraded {
		return fmt.Errorf("%w\n%s uses its former settings again, but keeps the new k0s, because the old etcd can no longer "+
			"read the data. Keep the new version in the cluster file", err, a.Name())
	}
	return fmt.Errorf("%w\n%s uses its former settings again", err, a.Name())
}

// write writes the new settings. k0s uses them after its next start.
func (a *attempt) write(ctx context.Context) error {
	for _, f := range a.Files {
		if err := a.PutFile(ctx, a.cp.Settings, f.Entry); err != nil {
			return err
		}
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

// statusDelay is how long after its first heartbeat a kubelet has updated its Node. Until then, the Node has the status from before the restart.
const statusDelay = 2 * time.Second

// restart restarts k0s, and waits until everything on the host works again.
func (a *attempt) restart(ctx context.Context, hasNode bool) error {
	var err error
	if a.Controller != nil {
		err = restartController(ctx, a.cp, a.Controller)
	} else {
		err = a.RestartK0s(ctx)
	}
	if err != nil || !hasNode {
		return err
	}
	k, err := a.cp.API(ctx)
	if err != nil {
		return err
	}
	a.line.Update("waiting for its Node")
	name, reported, lastMissing := cmp.Or(a.node.Name, a.NodeName()), newerThan(a.Restarted), time.Now()
	return a.cp.AwaitK0s(ctx, a.Machine, "the Node of "+a.Name()+" is ready", func(ctx context.Context) error {
		heartbeat, err := k.Heartbeat(ctx, name)
		if err != nil || !reported(heartbeat) {
			lastMissing = time.Now()
			return cmp.Or(err, errors.New("its kubelet hasn't reported yet"))
		}
		if time.Since(lastMissing) < statusDelay {
			return errors.New("its kubelet has just started")
		}
		n, err := k.Node(ctx, name)
		if err == nil && a.node.Ready && !n.Ready {
			err = errors.New(n.Problem)
		}
		return err
	})
}

// newerThan returns a function that reports whether a heartbeat was sent after a restart. The host's clock may have been set back since
// the inspection, so a heartbeat is also new if it differs from the first one that the function has seen.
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
