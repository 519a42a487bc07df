package controlplane

import (
	"cmp"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Connections are a command's connections to its controllers and workers, including those that have failed.
type Connections struct {
	Listed   []*Controller // in the cluster file
	Unlisted []*Controller // of members that aren't in the cluster file
	Workers  []*machine.Machine
	Gateway  *Gateway
}

// Scope joins a plan.Scope with the connections to its hosts, and with the state from which it was planned. Each stage
// gets a new one.
type Scope struct {
	*machine.Settings
	File  *config.File // with the address and the ports that clients really use; see health.Route
	State *health.Snapshot
	All   Connections
	// Seed is the controller whose etcd member and API server the stage uses. It's nil if none is reachable.
	Seed *Controller

	planned plan.Scope
	members membership
}

// NewScope returns the scope of a stage, and sends the command's API requests to its seed. It returns an error for each
// member that isn't among the controllers, if its address is unknown.
func NewScope(settings *machine.Settings, file *config.File, state *health.Snapshot, all Connections,
	planned plan.Scope) (*Scope, error) {
	own := *file
	own.LoadBalancer = Routed(*file.LoadBalancer, state.Route)
	cp := &Scope{Settings: settings, File: &own, State: state, All: all, planned: planned}
	if seed := cp.Find(planned.Seed.ID); seed != nil {
		cp.ConnectThrough(seed)
	}
	if cp.Seed != nil && own.LoadBalancer.None { // clients use the seed, too
		own.LoadBalancer.Address = cp.Seed.clientAddress()
	}
	return cp, cp.setMembers(planned.Members)
}

// Routed returns a copy of a LoadBalancer document that describes the observed route.
func Routed(lb config.LoadBalancer, route health.Route) *config.LoadBalancer {
	if route.Host != "" {
		lb.None, lb.Address = false, route.Host
	}
	lb.None = lb.None || route.Lost
	if route.WithoutKonnectivity {
		lb.Ports.Konnectivity = 0
	}
	if len(route.Removed) > 0 {
		lb.Hosts = machine.Filter(lb.Hosts, func(h *config.HAProxyEntry) bool {
			return !slices.Contains(route.Removed, h.Conn.ID())
		})
		lb.Syncer.Enabled = lb.Syncer.Enabled && len(lb.Hosts) > 0
	}
	return &lb
}

// Observed returns a controller's part of the state, which doesn't change during the stage.
func (cp *Scope) Observed(m *Controller) health.Controller {
	for _, c := range cp.State.Controllers {
		if c.ID == m.ID() {
			return c
		}
	}
	return health.Controller{Host: m.Observed(), Address: m.Address} // its member was removed, and SSH fails
}

// ObservedWorker returns the state of one of All.Workers, which doesn't change during the stage.
func (cp *Scope) ObservedWorker(m *machine.Machine) health.Worker {
	return cp.State.Workers[slices.IndexFunc(cp.State.Workers, func(w health.Worker) bool { return w.ID == m.ID() })]
}

// Find returns the controller with this health.Host.ID, or nil. It may be unreachable, or outside of the scope.
func (cp *Scope) Find(id string) *Controller {
	for _, m := range slices.Concat(cp.All.Listed, cp.All.Unlisted) {
		if m.ID() == id {
			return m
		}
	}
	return nil
}

// FindAll returns the controllers among the hosts of an action, in the same order.
func (cp *Scope) FindAll(hosts []plan.Host) []*Controller {
	var found []*Controller
	for _, h := range hosts {
		if m := cp.Find(h.ID); m != nil {
			found = append(found, m)
		}
	}
	return found
}

// staying returns the controllers in the cluster file that the stage neither leaves alone nor removes.
func (cp *Scope) staying() []*Controller {
	return machine.Filter(cp.All.Listed, func(m *Controller) bool {
		return !m.In(cp.planned.Ignored) && !m.In(cp.planned.Leaving)
	})
}

// Controllers returns a new list of the controllers that the stage works on.
func (cp *Scope) Controllers() []*Controller {
	return machine.Filter(cp.staying(), (*Controller).Works)
}

// Unreachable returns the controllers that the stage would work on if they could be inspected.
func (cp *Scope) Unreachable() []*Controller {
	return machine.Filter(cp.staying(), func(m *Controller) bool { return !m.Inspected })
}

// involved returns all controllers that the stage doesn't leave alone. That includes the one that it removes, and those
// that aren't in the cluster file.
func (cp *Scope) involved() []*Controller {
	return machine.Filter(slices.Concat(cp.All.Listed, cp.All.Unlisted), func(m *Controller) bool {
		return !m.In(cp.planned.Ignored) || m.In(cp.planned.Leaving)
	})
}

// Inspected is like Controllers, but includes the one that the stage removes, and those that aren't in the cluster file.
func (cp *Scope) Inspected() []*Controller { return machine.Filter(cp.involved(), (*Controller).Works) }

// Workers returns the workers that the stage works on.
func (cp *Scope) Workers() []*machine.Machine {
	return machine.Filter(cp.All.Workers, func(m *machine.Machine) bool { return m.Works() && !m.In(cp.planned.Ignored) })
}

// Hosts returns the controllers and workers that the stage works on, controllers first.
func (cp *Scope) Hosts() []*machine.Machine {
	return append(Machines(cp.Controllers()), cp.Workers()...)
}

// Tolerates reports whether the host was down before the stage, which doesn't depend on it.
func (cp *Scope) Tolerates(m *machine.Machine) bool { return m.In(cp.planned.Tolerated) }

// Problems returns why controllers are unreachable, except for those that the stage tolerates.
func (cp *Scope) Problems() []error {
	var problems []error
	for _, m := range cp.Unreachable() {
		if !cp.Tolerates(m.Machine) {
			problems = append(problems, machine.Problems(m.Problem)...)
		}
	}
	return problems
}

// Existed reports whether there was a control plane before the stage.
func (cp *Scope) Existed() bool { return cp.Seed != nil && cp.Observed(cp.Seed).CA != "" }

// Version returns the k0s version of the control plane. It's empty if there was no control plane before the stage.
func (cp *Scope) Version() string {
	if !cp.Existed() {
		return ""
	}
	seed := cp.Observed(cp.Seed)
	return cmp.Or(seed.RunningVersion, seed.Version) // its binary may have been replaced since it started
}
