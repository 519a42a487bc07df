package haeject

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// findWorker finds a worker by the name or address of its Node, or of its entry. Its host becomes the operation's
// only worker. If there's none, the target is zero.
func findWorker(ctx context.Context, op *operation.Operation, argument string,
	entries []*config.HostEntry) (plan.Target, error) {
	nodes, err := op.ControlPlane.WorkerNodes(ctx)
	if err != nil {
		return plan.Target{}, err
	}
	address, _ := netip.ParseAddr(argument) // a name becomes the zero value, which matches no Node
	named := slices.DeleteFunc(slices.Clone(nodes), func(n kube.Node) bool {
		return !strings.EqualFold(n.Name, argument) && !slices.Contains(n.Addresses, address.Unmap())
	})
	listed := slices.DeleteFunc(slices.Clone(entries), func(h *config.HostEntry) bool {
		return (&config.Cluster{Hosts: []*config.HostEntry{h}}).Find(argument) == nil
	})
	t := plan.Target{Argument: argument, Worker: true}
	var host *machine.Machine
	switch {
	case len(listed) > 1 || len(listed) == 0 && len(named) > 1:
		return t, &cli.UsageError{Err: fmt.Errorf("%q matches several workers: use the name of the Node", argument)}
	case len(listed) == 1:
		host = inspect(ctx, op, listed)[0]
		if own := host.OwnNode(nodes); own != nil {
			t.Node = own.Name
		}
	case len(named) == 1:
		t.Node, host = named[0].Name, hostOf(ctx, op, named[0], nodes, entries)
	default:
		return plan.Target{}, nil
	}
	machine.Close(machine.Filter(op.Workers, func(m *machine.Machine) bool { return m != host })...)
	op.Workers = []*machine.Machine{host}
	t.Name, t.HostID, t.Listed = cmp.Or(t.Node, argument), host.Entry.Conn.ID(), slices.Contains(entries, host.Entry)
	return t, ctx.Err()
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
