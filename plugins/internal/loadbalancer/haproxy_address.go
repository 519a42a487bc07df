package loadbalancer

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

func (k haProxy) CheckAddress(ctx context.Context, hosts []*machine.Machine) []error {
	lb, cp := k.lb, k.cp
	if len(lb.Unreachable) > 0 {
		return nil
	}
	if assigned, problems := lb.checkVirtualAddress(ctx); assigned {
		return problems
	}
	bypasses := func(m *controlplane.Controller) bool { return cp.IsMember(m) && cp.Observed(m).Bypasses }
	if len(machine.FilterNew(hosts)) == 0 && !slices.ContainsFunc(cp.Controllers(), bypasses) {
		return nil // the hosts already use the address
	}
	address := lb.Config.Address
	found, err := resolve(ctx, cp.Controllers()[0], address)
	if err != nil {
		return []error{err}
	}
	for _, h := range lb.Hosts {
		held, err := holds(ctx, h, found)
		if err != nil {
			return []error{h.At(err)}
		}
		if held {
			return nil
		}
	}
	for _, m := range cp.Controllers() {
		if slices.Contains(found, m.Address) {
			return []error{fmt.Errorf("the load balancer's address %s belongs to the controller %s: "+
				"set it to an address of a load balancer host", address, m.Conn.Name())}
		}
	}
	if slices.ContainsFunc(lb.Hosts, func(h *HAProxyMachine) bool { return h.Facts.HasFirewall() }) {
		return nil // a later step opens the ports
	}
	// NAT may forward the address to a load balancer.
	if err := tryAddress(ctx, cp, lb); err != nil {
		return []error{fmt.Errorf("no load balancer host has the address %s, and connections to it don't reach one "+
			"(%w): assign it to a load balancer host, or correct it in the cluster file", address, err)}
	}
	return nil
}

// holds reports whether the host has one of the addresses, or whether keepalived is configured to assign it. keepalived
// may only do that once HAProxy runs.
func holds(ctx context.Context, h *HAProxyMachine, addresses []netip.Addr) (bool, error) {
	for _, address := range addresses {
		if slices.Contains(h.Facts.Addresses, address) {
			return true, nil
		}
		out, err := h.Conn.Output(ctx, shell.Format("grep -rlsFw %s /etc/keepalived || true", address), nil)
		if err != nil || out != "" {
			return err == nil, err
		}
	}
	return false, nil
}

// tryTimeout limits how long tryAddress tries to connect.
const tryTimeout = 5 * time.Second

// listenCommand listens on a TCP port until its standard input is closed. That also happens if the connection is lost.
const listenCommand = "systemd-socket-activate --accept --inetd --listen=%s true & cat >/dev/null; kill $!; wait"

// tryAddress connects from every controller to every port of the load balancer's address. If HAProxy doesn't listen on
// a port yet, systemd listens there in the meantime. On hosts without systemd, that's not possible, so a refused
// connection counts as success.
func tryAddress(ctx context.Context, cp *controlplane.Scope, lb *LoadBalancer) error {
	var listening sync.WaitGroup
	defer listening.Wait()
	ctx, cancel := context.WithTimeout(ctx, min(tryTimeout, lb.Timeout))
	defer cancel()
	listens := true // something listens on every port of every load balancer host
	var targets []string
	for _, port := range lb.Config.Ports.List() {
		targets = append(targets, hostPort(lb.Config.Address, port))
		for _, h := range lb.Hosts {
			if _, taken := h.Facts.ListeningTCP[port]; taken {
				continue
			}
			if h.Facts.InitSystem != "systemd" {
				listens = false
				continue
			}
			untilDone, done := io.Pipe()
			context.AfterFunc(ctx, func() { _ = done.Close() })
			listening.Go(func() {
				ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*tryTimeout)
				defer cancel()
				// If this fails, connecting fails, too.
				_, _ = h.Conn.Output(ctx, shell.Format(listenCommand, port), untilDone)
			})
		}
	}
	err := machine.Each(ctx, cp.Controllers(), cp.Parallel, func(ctx context.Context, m *controlplane.Controller) error {
		for _, target := range targets {
			if err := dial(ctx, m.Conn, target, !listens); err != nil {
				return err
			}
		}
		return nil
	})
	if all := machine.Problems(err); len(all) > 0 {
		return all[0] // the errors from other controllers are usually the same
	}
	return nil
}

// dial tries to connect until ctx ends. If mayRefuse is set, a refused connection counts as success.
func dial(ctx context.Context, from machine.Conn, target string, mayRefuse bool) error {
	return kube.Wait(ctx, machine.PollInterval, func(ctx context.Context) error {
		conn, err := from.DialContext(ctx, "tcp", target)
		if err == nil {
			return conn.Close()
		}
		if machine.ConnectionRefused(err) && mayRefuse {
			return nil
		}
		return err
	})
}
