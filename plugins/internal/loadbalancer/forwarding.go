package loadbalancer

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// probeConnections is how many test connections each controller opens to each port. With three controllers and random
// balancing, one in 200,000 probes misses a controller.
const probeConnections = 10

// probeInterval is the time between two probes while a step waits for a change, which can take a user minutes.
const probeInterval = 2 * time.Second

// probeParallel is how many test connections are open at the same time.
const probeParallel = 40

// probe finds out which of the controllers receive connections from the load balancer. It opens test connections to the
// load balancer from every reachable host, because some load balancers never forward a connection back to its source.
func probe(ctx context.Context, cp *controlplane.Scope, controllers []haproxy.BackendServer) health.Forwarding {
	lb := cp.File.LoadBalancer
	f := health.Forwarding{Address: lb.Address, Ports: lb.Ports.List(), Presented: map[int][]string{}}
	type test struct {
		from    machine.Conn
		address string
		port    int
		found   func(certificate string) // never called concurrently
	}
	var tests []test
	hosts := cp.Inspected()
	for _, port := range f.Ports {
		for _, m := range hosts {
			for range probeConnections {
				tests = append(tests, test{m.Conn, lb.Address, port, func(certificate string) {
					f.Presented[port] = append(f.Presented[port], certificate)
				}})
			}
		}
	}
	for _, c := range controllers {
		serving := health.Serving{Name: c.Name, Certificates: map[int]string{}}
		f.Controllers = append(f.Controllers, serving)
		if len(hosts) == 0 {
			continue
		}
		// Firewalls may block the ports for other hosts, so connect from the controller itself if that's possible.
		itself := slices.IndexFunc(hosts, func(m *controlplane.Controller) bool { return m.Address == c.Address })
		from := hosts[max(0, itself)]
		for _, port := range f.Ports {
			tests = append(tests, test{from.Conn, c.Address.String(), port, func(certificate string) {
				serving.Certificates[port] = certificate
			}})
		}
	}
	var mu sync.Mutex
	_ = host.Each(ctx, tests, probeParallel, func(ctx context.Context, t test) error {
		certificate, err := machine.ServingCertificate(ctx, t.from, hostPort(t.address, t.port))
		if err != nil {
			return nil // the result shows what's missing
		}
		mu.Lock()
		defer mu.Unlock()
		t.found(fmt.Sprintf("%.8x", sha256.Sum256(certificate.Raw)))
		return nil
	})
	return f
}
