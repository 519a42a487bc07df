// Package observe connects to the hosts in a cluster file, and turns what it finds into a health.Snapshot. It changes
// nothing on them.
package observe

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

// Observer has a command's connections to its hosts, and finds out their state.
type Observer struct {
	Options     *options.Options
	Settings    *machine.Settings
	Controllers *Controllers
	Balancers   *loadbalancer.LoadBalancer // has no Kind: see LoadBalancer

	// Connect connects to another host, with the command's settings.
	Connect machine.ConnectFunc

	// Installed belongs to the latest state. It's nil without Options.ComparesHosts, or if the hosts were still changing.
	Installed drift.Known

	connectors controlplane.Connectors
	retry      machine.ConnectFunc // for hosts that were unreachable before
	workers    []*machine.Machine  // including unreachable ones
	gateway    *controlplane.Gateway
	state      *health.Snapshot // the latest one
	expired    []string         // what settle has waited for in vain
}

// New returns an observer for the hosts in o.Cluster, which isn't connected yet.
func New(o *options.Options, settings *machine.Settings, connect controlplane.Connectors) *Observer {
	return &Observer{
		Options: o, Settings: settings, Connect: connect.Host, connectors: connect, retry: connect.Host,
		state: new(health.Snapshot),
	}
}

// retryTimeout limits a second attempt to connect to a host. It only has to notice one that has booted meanwhile.
const retryTimeout = time.Second

// Connect connects to all hosts in o.Cluster, and observes them until the control plane has settled. It changes nothing.
// Unreachable hosts aren't an error. The caller closes the observer.
func Connect(ctx context.Context, o *options.Options) (*Observer, error) {
	reporter := o.Reporter(o.Progress)
	observer := New(o, o.NewSettings(reporter), controlplane.ConnectThrough(machine.ConnectBy(o.Connector(reporter))))
	quick := o.Connector(reporter)
	quick.Timeout = retryTimeout
	observer.retry = machine.ConnectBy(quick)
	if err := observer.Reconnect(ctx, ctx); err != nil {
		observer.Close()
		return nil, err
	}
	return observer, nil
}

// Reconnect replaces all connections, and observes the hosts until the control plane has settled. Call it after hosts
// have rebooted, because one of them may be the bastion of all others. Earlier scopes no longer work.
//
// Only waiting ends with the context limited. `k0s status` runs later, and needs a context that lasts.
func (o *Observer) Reconnect(ctx, limited context.Context) error {
	o.inspect(ctx)
	o.ResetWaits()
	return o.settle(limited)
}

// inspect connects to all hosts, and finds out who they are. It accepts any state.
func (o *Observer) inspect(ctx context.Context) {
	o.disconnect()
	file := o.Options.Cluster
	o.Controllers = NewControllers(o.Settings, file, o.connectors, o.Options.Override)
	o.Balancers, o.gateway = loadbalancer.New(o.Settings, file.LoadBalancer), new(controlplane.Gateway)
	workers := file.Cluster.Workers() // inspecting a controller can set its role
	var inspecting sync.WaitGroup
	inspecting.Go(func() { o.Controllers.Inspect(ctx) })
	inspecting.Go(func() { o.Balancers.Inspect(ctx, o.Connect) })
	inspecting.Go(func() { o.workers = machine.InspectWorkers(ctx, o.Connect, workers, o.Settings.Parallel) })
	inspecting.Wait()
	route := o.state.Route
	o.state = o.Controllers.inspected()
	o.state.Route = route
	o.findRemovedBalancers(ctx)
}

// findRemovedBalancers adds the load balancers to the route that no longer count.
func (o *Observer) findRemovedBalancers(ctx context.Context) {
	s := o.Controllers.inspected()
	s.Address = o.Options.Address(o.Options.Cluster.LoadBalancer)
	reachable := connections(machine.Filter(o.Controllers.all, isReachable))
	o.state.Route.Removed = o.Balancers.Removed(ctx, o.state.Route.Removed, s.Identity(), reachable)
}

// Observe observes all hosts again, over the same connections, until the control plane has settled.
func (o *Observer) Observe(ctx context.Context) error {
	var inspecting sync.WaitGroup
	inspecting.Go(func() { machine.ReinspectWorkers(ctx, o.workers, o.Settings.Parallel) })
	inspecting.Go(func() { _ = o.Balancers.Reinspect(ctx) }) // the checks and steps that need a host report its error
	o.Controllers.retry(ctx, o.retry)
	o.Controllers.reinspect(ctx)
	inspecting.Wait()
	o.findRemovedBalancers(ctx)
	return o.settle(ctx)
}

// Refresh is like Observe, but only inspects the controllers again, and waits for nothing.
func (o *Observer) Refresh(ctx context.Context) {
	o.Installed = nil
	o.Controllers.reinspect(ctx)
	o.observeControlPlane(ctx)
	o.addStatuses()
	o.complete()
}

// AddController adds a host that isn't in the cluster file to the state. The caller has to verify who it is.
func (o *Observer) AddController(ctx context.Context, address netip.Addr) {
	o.Controllers.addUnlisted(ctx, address)
	o.Refresh(ctx)
}

// AddWorker adds an inspected worker to the state. The observer closes its connection.
func (o *Observer) AddWorker(m *machine.Machine) {
	o.workers = append(o.workers, m)
	o.state.Workers = append(o.state.Workers, m.ObservedWorker(o.state.Objects.Nodes, o.routedBalancer().Config))
}

// State returns the latest state.
func (o *Observer) State() *health.Snapshot { return o.state }

// Scope returns all hosts, with the latest state. It's for code outside of a stage.
func (o *Observer) Scope() *controlplane.Scope {
	cp, _ := o.ScopeOf(plan.Scope{}) // only members can cause an error
	return cp
}

// ScopeOf returns the hosts of a stage, with the latest state. For the error, see controlplane.NewScope.
func (o *Observer) ScopeOf(planned plan.Scope) (*controlplane.Scope, error) {
	if planned.Seed.ID == "" {
		var present plan.Host
		if via := o.gateway.Via(); via != nil { // otherwise, the Lease's client could move to a controller that's about to stop
			present.ID = via.ID()
		}
		planned.Seed = plan.Seed(o.state, present)
	}
	return controlplane.NewScope(o.Settings, o.Options.Cluster, o.state, o.connections(), planned)
}

func (o *Observer) connections() controlplane.Connections {
	hosts := o.state.Hosts()
	belongs := func(m *machine.Machine) bool { // see health.Snapshot.DropRemoved
		return !m.Entry.Reset || slices.ContainsFunc(hosts, func(h health.Host) bool { return h.Leaving && h.ID == m.ID() })
	}
	all := machine.Filter(o.Controllers.all, func(m *controller) bool { return belongs(m.Machine) })
	return controlplane.Connections{
		Listed:   connections(machine.Filter(all, isListed)),
		Unlisted: connections(machine.Filter(all, func(m *controller) bool { return !m.listed })),
		Workers:  machine.Filter(o.workers, belongs), Gateway: o.gateway,
	}
}

// LoadBalancer returns what's in front of the controllers in a scope.
func (o *Observer) LoadBalancer(cp *controlplane.Scope) *loadbalancer.LoadBalancer {
	return o.Balancers.For(cp)
}

// routedBalancer returns the load balancer with the latest route, and chooses no seed.
func (o *Observer) routedBalancer() *loadbalancer.LoadBalancer {
	return o.LoadBalancer(o.withoutSeed(o.state))
}

// Close ends the progress output and closes all connections.
func (o *Observer) Close() {
	_ = o.Settings.Report.Close() // a command that has succeeded has already closed it, and returned the error
	o.disconnect()
}

func (o *Observer) disconnect() {
	if o.Controllers != nil {
		o.Controllers.Close()
		o.Balancers.Close()
		machine.Close(o.workers...)
	}
}

// ErrNotRebooted means that a host responds, but still has the same boot ID.
var ErrNotRebooted = errors.New("it hasn't shut down")

// CheckRebooted connects to a host, and returns an error unless it has another boot ID than before.
func (o *Observer) CheckRebooted(ctx context.Context, to config.Connection, before string) error {
	conn, err := o.Connect(ctx, to)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // the host may be shutting down
	facts, err := conn.Facts(ctx)
	if err == nil && facts.BootID == before {
		err = fmt.Errorf("%s: %w", to, ErrNotRebooted)
	}
	return err
}
