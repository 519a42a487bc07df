package hainit

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// checkAddress returns an error if the load balancer's address doesn't lead to a load balancer. Otherwise, new controllers would
// try to join until --timeout, and running ones would send pods to a dead address.
func checkAddress(ctx context.Context, cp *controlplane.ControlPlane, lb *loadbalancer.LoadBalancer, hosts []*machine.Machine) []error {
	if len(cp.Controllers) == 0 || len(lb.Unreachable) > 0 || lb.Config.None {
		return nil
	}
	first := cp.Controllers[0]
	if address, err := netip.ParseAddr(lb.Config.Address); err == nil && lb.Config.CPLB && !cp.Existed() {
		return machine.Problems(first.At(loadbalancer.CheckUnused(ctx, first.Conn, address, lb.Config.Ports.KubeAPI)))
	}
	if len(lb.Hosts) == 0 {
		_, err := resolve(ctx, first.Conn, lb.Config.Address)
		return machine.Problems(first.At(err))
	}
	if assigned, problems := lb.CheckAddress(ctx); assigned {
		return problems
	}
	if len(machine.FilterNew(hosts)) == 0 && len(cp.MissingExternalAddress()) == 0 {
		return nil // the hosts already use the address
	}
	address := lb.Config.Address
	found, err := resolve(ctx, first.Conn, address)
	if err != nil {
		return []error{first.At(err)}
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
	for _, m := range cp.Controllers {
		if slices.Contains(found, m.Address) {
			return []error{fmt.Errorf("the load balancer's address %s belongs to the controller %s: set it to an address of a load "+
				"balancer host", address, m.Conn.Name())}
		}
	}
	if slices.ContainsFunc(lb.Hosts, func(h *loadbalancer.HAProxyMachine) bool { return h.Facts.Firewalld }) {
		return nil // a later step opens the ports
	}
	// NAT may forward the address to a load balancer.
	if err := tryAddress(ctx, cp, lb); err != nil {
		return []error{fmt.Errorf("no load balancer host has the address %s, and connections to it don't reach one (%w): assign it "+
			"to a load balancer host, or correct it in the cluster file", address, err)}
	}
	return nil
}

// resolve returns the IP addresses of the load balancer. It resolves a name on the host, because k0s does that, too.
func resolve(ctx context.Context, conn machine.Conn, address string) ([]netip.Addr, error) {
	found, err := machine.Resolve(ctx, conn, address)
	if err != nil {
		return nil, fmt.Errorf("resolving the load balancer's address %s: %w", address, err)
	}
	return found, nil
}

// holds reports whether the host has one of the addresses, or whether keepalived is configured to assign it. keepalived may only
// do that once HAProxy runs.
func holds(ctx context.Context, h *loadbalancer.HAProxyMachine, addresses []netip.Addr) (bool, error) {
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

// tryAddress connects from every controller to every port of the load balancer's address. If HAProxy doesn't listen on a port
// yet, systemd listens there in the meantime. On hosts without systemd, that's not possible, so a refused connection counts as
// success.
func tryAddress(ctx context.Context, cp *controlplane.ControlPlane, lb *loadbalancer.LoadBalancer) error {
	var listening sync.WaitGroup
	defer listening.Wait()
	ctx, cancel := context.WithTimeout(ctx, min(tryTimeout, lb.Timeout))
	defer cancel()
	listens := true // something listens on every port of every load balancer host
	var targets []string
	for _, port := range lb.Config.Ports.List() {
		targets = append(targets, net.JoinHostPort(lb.Config.Address, strconv.Itoa(port)))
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
	err := machine.Each(ctx, cp.Controllers, cp.Parallel, func(ctx context.Context, m *controlplane.Controller) error {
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
