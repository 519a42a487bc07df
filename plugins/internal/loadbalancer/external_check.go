package loadbalancer

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// CheckPorts returns an error for each new host that can't use all ports. As long as no controller is running, some
// load balancers refuse all connections. Then a port is only a problem if others accept connections.
func (k external) CheckPorts(ctx context.Context, hosts []*machine.Machine, running bool) []error {
	cp, lb := k.cp, k.lb
	if problems := checkForgotten(ctx, cp); len(problems) > 0 {
		return problems
	}
	return machine.Problems(machine.Each(ctx, machine.FilterNew(hosts), cp.Parallel,
		func(ctx context.Context, m *machine.Machine) error {
			needed := lb.Ports.List()
			if !m.Entry.IsController() {
				needed = lb.Ports.ForWorkers()
			}
			open := make([]bool, len(needed))
			var trying sync.WaitGroup
			for i, port := range needed {
				trying.Go(func() { open[i] = opens(ctx, m.Conn, lb, port, running) })
			}
			trying.Wait()
			isOpen := func(port int) bool { return open[slices.Index(needed, port)] }
			closed := slices.DeleteFunc(slices.Clone(needed), isOpen)
			if len(closed) == 0 || len(closed) == len(needed) && !running {
				return nil
			}
			return fmt.Errorf("the load balancer %s doesn't forward %s to the controllers: add the port to it, "+
				"and check the firewalls between it and this host", lb.Address, health.PortList(closed))
		}))
}

// opens reports whether the load balancer accepts a connection from a host. If served is set, a controller has to
// respond, too.
func opens(ctx context.Context, from machine.Conn, lb *config.LoadBalancer, port int, served bool) bool {
	to := hostPort(lb.Address, port)
	ctx, cancel := context.WithTimeout(ctx, machine.DialTimeout)
	defer cancel()
	if served { // without health checks, the load balancer may try a controller that's down
		return kube.Wait(ctx, machine.PollInterval, func(ctx context.Context) error {
			_, err := machine.ServingCertificate(ctx, from, to)
			return err
		}) == nil
	}
	conn, err := from.DialContext(ctx, "tcp", to)
	if err != nil {
		return false
	}
	return conn.Close() == nil
}

// CheckRemoval returns an error unless the load balancer forwards every port to one of the remaining controllers.
func (k external) CheckRemoval(ctx context.Context, _ Target, remaining []haproxy.BackendServer) []error {
	cp, lb := k.cp, k.lb
	if problems := checkForgotten(ctx, cp); len(problems) > 0 {
		return problems
	}
	if unforwarded := probe(ctx, cp, remaining).Unforwarded(); len(unforwarded) > 0 {
		return []error{fmt.Errorf("the load balancer %s doesn't forward %s to any of the other controllers: "+
			"add them to it first", lb.Address, health.PortList(unforwarded))}
	}
	return nil
}

func (k external) Observe(ctx context.Context, voters []haproxy.BackendServer) *health.Endpoint {
	return &health.Endpoint{URL: k.lb.APIServer(), Forwarding: new(probe(ctx, k.cp, voters))}
}

func (k external) Verification(servers Servers, _ health.Selection) (string, Check) {
	return "forwarding", func(ctx context.Context) (string, error) {
		list, _ := servers()
		return outcome(probe(ctx, k.cp, list).Row())
	}
}
