package haeject

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// worker is the worker to remove. It has a Node, an entry in the cluster file, or both.
type worker struct {
	removalOptions
	node  *kube.Node        // nil if it has none
	entry *config.HostEntry // in the cluster file; nil if it has none
	host  *machine.Machine  // may be unreachable
}

// removeWorker removes the worker that the argument names. If there's none, it returns the error unknown.
func (o *Options) removeWorker(ctx context.Context, op *operation.Operation, unknown error) error {
	w, err := findWorker(ctx, op, o.removalOptions, o.workers)
	if err != nil || w == nil {
		return cmp.Or(err, unknown)
	}
	if w.entry == nil {
		defer machine.Close(w.host) // the operation closes the others
	}
	if o.ReplacedBy != nil {
		return &cli.UsageError{Err: fmt.Errorf("%s is a worker, but --replace-with is for controllers: add the new "+
			"one with `kubectl ha-join --role=worker HOST -f FILE`", w.name())}
	}
	if err := op.Preflight(ctx, w.check(ctx, op.ControlPlane)); err != nil {
		return err
	}
	if w.node != nil {
		op.ControlPlane.WarnOfVolumes(ctx, op.ControlPlane.Seed, w.node.Name)
	}
	confirm := func(ctx context.Context, confirmer *cli.Confirmer) error {
		return op.Settings.Report.Prompt(func() error {
			fmt.Fprintf(confirmer.Out, "Remove the worker %s:\n%s\n", w.name(),
				strings.Join(w.effects(w.node, w.skipDrain(), w.hosts()), "\n"))
			return confirmer.Confirm(ctx, "Remove "+w.name()+"?", "rerun with --yes")
		})
	}
	return op.Run(ctx, workerSteps(op, w), confirm, func(out io.Writer, result step.Result) {
		fmt.Fprintf(out, "%s.\nRemoved %s.\n", result, w.name())
		w.printLeftovers(out, w.entry, w.hosts())
	})
}

// findWorker finds a worker by the name or address of its Node, or of its entry. It returns nil if there's none.
func findWorker(ctx context.Context, op *operation.Operation, r removalOptions,
	entries []*config.HostEntry) (*worker, error) {
	nodes, err := op.ControlPlane.WorkerNodes(ctx)
	if err != nil {
		return nil, err
	}
	address, _ := netip.ParseAddr(r.Name) // a name becomes the zero value, which matches no Node
	named := slices.DeleteFunc(slices.Clone(nodes), func(n kube.Node) bool {
		return !strings.EqualFold(n.Name, r.Name) && !slices.Contains(n.Addresses, address.Unmap())
	})
	listed := slices.DeleteFunc(slices.Clone(entries), func(h *config.HostEntry) bool {
		return (&config.Cluster{Hosts: []*config.HostEntry{h}}).Find(r.Name) == nil
	})
	w := &worker{removalOptions: r}
	switch {
	case len(listed) > 1 || len(listed) == 0 && len(named) > 1:
		return nil, &cli.UsageError{Err: fmt.Errorf("%q matches several workers: use the name of the Node", r.Name)}
	case len(listed) == 1:
		w.host = inspect(ctx, op, listed)[0]
		w.node = w.host.OwnNode(nodes)
	case len(named) == 1:
		w.node, w.host = &named[0], hostOf(ctx, op, named[0], nodes, entries)
	default:
		return nil, nil
	}
	if slices.Contains(entries, w.host.Entry) {
		w.entry = w.host.Entry
	}
	return w, ctx.Err()
}

func inspect(ctx context.Context, op *operation.Operation, entries []*config.HostEntry) []*machine.Machine {
	op.InspectWorkers(ctx, entries)
	return op.Workers
}

// hostOf connects to the host of a Node. It first tries the entries that look like it, then all others, and then the
// Node's address. The Node can claim any address, so the host has to confirm that the Node is its own.
func hostOf(ctx context.Context, op *operation.Operation, n kube.Node, nodes []kube.Node,
	entries []*config.HostEntry) *machine.Machine {
	owns := func(m *machine.Machine) bool {
		own := m.OwnNode(nodes)
		return own != nil && own.Name == n.Name && (m.CA == "" || m.CA == op.ControlPlane.CA())
	}
	likely := slices.DeleteFunc(slices.Clone(entries), func(h *config.HostEntry) bool { return !machine.IsNodeOf(n, h) })
	for _, candidates := range [][]*config.HostEntry{likely, entries} {
		for _, m := range inspect(ctx, op, candidates) {
			if owns(m) {
				return m
			}
		}
	}
	address := n.Name
	if len(n.Addresses) > 0 {
		address = n.Addresses[0].String()
	}
	m := &machine.Machine{Entry: &config.HostEntry{Role: config.RoleWorker,
		Conn: config.Connection{SSH: &config.SSH{Address: address}}}}
	m.Entry.DataDir = op.Options.DataDir
	m.Inspect(ctx, func(ctx context.Context, _ config.Connection) (machine.Conn, error) {
		return op.ControlPlane.ConnectUnlisted(ctx, m.Entry)
	}, func(ctx context.Context) error {
		m.UseServiceSettings()
		return m.InspectWorker(ctx)
	})
	if m.Inspected && !owns(m) {
		m.Inspected = false
		m.Problem = m.At(fmt.Errorf("this address belongs to another host, %s", m.Name()))
	}
	return m
}

func (w *worker) name() string {
	if w.node == nil {
		return w.Name
	}
	return w.node.Name
}

// hosts returns the worker's host, or nothing if it's unreachable.
func (w *worker) hosts() []*machine.Machine {
	if !w.host.Inspected {
		return nil
	}
	return []*machine.Machine{w.host}
}

// responds reports whether the kubelet is known to run.
func (w *worker) responds() bool { return w.node != nil && (w.node.Ready || w.node.NoNetwork) }

// check returns the reasons against the removal.
func (w *worker) check(ctx context.Context, cp *controlplane.ControlPlane) []error {
	problems := operation.CheckWorkers(ctx, cp, w.hosts())
	switch m := w.host; {
	case !m.Inspected && w.responds() && !w.AllowUnreachable:
		problems = append(problems, fmt.Errorf("%w: its Node is ready, but k0s can't be stopped: restore SSH access, "+
			"or use --allow-unreachable", m.Problem))
	case m.Inspected && m.Facts.EtcdData:
		problems = append(problems, m.At(errors.New("it has the data of an etcd member: correct the host's role in "+
			"the cluster file")))
	case m.Inspected && m.New && m.Active() && w.responds():
		problems = append(problems, m.At(fmt.Errorf("k0s is running, but its data isn't in %s: set dataDir or "+
			"--data-dir", m.Entry.DataDirOrDefault())))
	case m.Inspected:
		problems = append(problems, machine.Problems(m.At(m.CheckInstallation()))...)
	}
	if w.skipDrain() == "" {
		_, err := w.drain("", cp).Detail(ctx)
		problems = append(problems, machine.Problems(err)...)
	}
	if w.entry != nil && w.EditFile {
		if _, _, err := w.editedFile(cp.File.Name, w.entry); err != nil {
			problems = append(problems, fmt.Errorf("%w, and use --edit-file=false", err))
		}
	}
	return problems
}

// skipDrain returns the reason why the Node isn't drained, or an empty string.
func (w *worker) skipDrain() string {
	switch {
	case w.node == nil:
		return "it has no Node"
	case w.SkipDrain:
		return "disabled by --skip-drain"
	case !w.responds() || w.host.Inspected && !w.host.Active():
		return "its kubelet doesn't respond and can't stop pods"
	}
	return ""
}

func (w *worker) drain(title string, cp *controlplane.ControlPlane) step.Step {
	return controlplane.DrainNode(title, cp, w.name(), w.Drain).SkipIf(w.skipDrain)
}

// stop stops and disables k0s. Otherwise, the kubelet would create its Node again.
func (w *worker) stop(title string) step.Step {
	return step.Step{ID: "stop-worker", Title: title, Run: func(ctx context.Context) error {
		service := w.host.Conn.Service(k0s.WorkerService)
		return w.host.At(errors.Join(service.Stop(ctx), service.Disable(ctx)))
	}}.SkipIf(func() string {
		if !w.host.Inspected || !w.host.Installed() {
			return "the host is unreachable, or k0s isn't installed"
		}
		return ""
	})
}

func (w *worker) deleteNode(title string, cp *controlplane.ControlPlane) step.Step {
	return step.Step{ID: "delete-objects", Title: title, Run: func(ctx context.Context) error {
		k, err := cp.API(ctx)
		if err == nil {
			err = k.SetLastRemoved(ctx, w.Name)
		}
		if err != nil {
			return err
		}
		return k.DeleteNode(ctx, w.node.Name)
	}}.SkipIf(func() string {
		if w.node == nil {
			return "it has no Node"
		}
		return ""
	})
}
