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
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
)

// findWorker finds a worker by the name or address of its Node, or of its entry. It adds the worker's host to
// the state. If there's none, the target is zero.
func (o *Options) findWorker(ctx context.Context, hosts *observe.Observer) (plan.Target, error) {
	argument, entries := o.Name, o.workers
	nodes, err := hosts.Scope().WorkerNodes(ctx)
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
		host = machine.InspectWorkers(ctx, hosts.Connect, listed, 1)[0]
		if own := host.OwnNode(nodes); own != nil {
			t.Node = own.Name
		}
	case len(named) == 1:
		t.Node, host = named[0].Name, o.hostOf(ctx, hosts, named[0], nodes)
	default:
		return plan.Target{}, nil
	}
	hosts.AddWorker(host)
	t.Name, t.HostID, t.Listed = cmp.Or(t.Node, argument), host.ID(), slices.Contains(entries, host.Entry)
	return t, ctx.Err()
}

// hostOf connects to the host of a Node. It first tries the entries that look like it, then all others, and then the
// Node's address. The Node can claim any address, so the host has to confirm that the Node is its own.
func (o *Options) hostOf(ctx context.Context, hosts *observe.Observer, n kube.Node, nodes []kube.Node) *machine.Machine {
	entries := o.workers
	owns := func(m *machine.Machine) bool {
		own := m.OwnNode(nodes)
		return own != nil && own.Name == n.Name && !m.TrustsOtherCA(hosts.State().Identity())
	}
	likely := slices.DeleteFunc(slices.Clone(entries), func(h *config.HostEntry) bool { return !machine.IsNodeOf(n, h) })
	for _, candidates := range [][]*config.HostEntry{likely, entries} {
		inspected := machine.InspectWorkers(ctx, hosts.Connect, candidates, o.Parallel)
		i := slices.IndexFunc(inspected, owns)
		machine.Close(machine.Filter(inspected, func(m *machine.Machine) bool { return i < 0 || m != inspected[i] })...)
		if i >= 0 {
			return inspected[i]
		}
	}
	address := n.Name
	if len(n.Addresses) > 0 {
		address = n.Addresses[0].String()
	}
	m := &machine.Machine{Entry: &config.HostEntry{Role: config.RoleWorker,
		Conn: config.Connection{SSH: &config.SSH{Address: address}}}}
	m.Entry.DataDir = o.DataDir
	hosts.Controllers.InspectUnlisted(ctx, m, m.InspectWorker)
	if m.Inspected && !owns(m) {
		m.Inspected = false
		m.Problem = m.At(fmt.Errorf("this address belongs to another host, %s", m.Name()))
	}
	return m
}
