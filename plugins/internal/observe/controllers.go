package observe

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// observation is a controller with its state in one snapshot.
type observation struct {
	*controller
	state health.Controller
}

// runs reports whether an etcd member is the controller's. It knows that from the member's ID or from its address.
func (m *observation) runs(member etcd.Member) bool {
	return m.state.Runs(member) || m.HasAddressOf(member)
}

// Observe returns a snapshot of the inspected controllers and etcd, including members that aren't in the cluster file.
// It asks all hosts at the same time, changes nothing on them, and never fails as a whole. Each response may take as
// long as Settings.RequestTimeout.
//
// It calls use with the first API server that's ready, without waiting for the others.
func (o *Controllers) Observe(ctx context.Context, use func(*kube.Cluster)) *health.Snapshot {
	s := &health.Snapshot{Taken: time.Now()}
	var first sync.Once
	ifReady := func(k *kube.Cluster) { first.Do(func() { use(k) }) }
	all, poll := o.observeEach(ctx, o.all, ifReady)
	o.locate(ctx, all)
	if unlisted := o.connectUnlistedMembers(ctx, all, poll.State); len(unlisted) > 0 {
		o.all = append(o.all, unlisted...)
		var more []*observation
		more, poll = o.observeEach(ctx, unlisted, ifReady)
		all = append(all, more...)
	}
	poll.ExplainSilence(connections(o.all))
	s.Etcd = poll.State

	witness, id := witnessAmong(all), o.Identity()
	_ = host.Each(ctx, all, 0, func(ctx context.Context, m *observation) error {
		if m.state.MemberID = poll.IDs[m.Controller]; m.state.MemberID != 0 {
			m.state.EtcdData = true // a join may have continued since the inspection
		}
		if m.state.SSH == nil {
			o.investigate(ctx, m, id)
		} else if witness != nil {
			o.observeFrom(ctx, witness, &m.state, s.Etcd.Members)
		}
		return nil
	})
	for _, m := range all {
		if m.listed || m.Inspected || slices.ContainsFunc(s.Etcd.Members, m.runs) { // otherwise, it was removed since
			s.Controllers = append(s.Controllers, m.state)
		}
	}
	return s
}

// observeEach observes these hosts. Meanwhile, it asks all etcd members.
func (o *Controllers) observeEach(ctx context.Context, hosts []*controller,
	ifReady func(*kube.Cluster)) ([]*observation, controlplane.Poll) {
	all := make([]*observation, len(hosts))
	cancelAPI := make([]context.CancelCauseFunc, len(hosts))
	id := o.Identity()
	var observing sync.WaitGroup
	for i, m := range hosts {
		all[i] = &observation{m, m.state()}
		var apiCtx context.Context
		apiCtx, cancelAPI[i] = context.WithCancelCause(ctx)
		observing.Go(func() {
			defer cancelAPI[i](nil)
			if m.Inspected && id.HasCA(m.found.CA) {
				o.observeK0s(ctx, all[i], func() *health.Cause { return o.observeAPI(apiCtx, m, ifReady) })
			}
		})
	}
	poll := o.ask(ctx)
	for i, m := range hosts {
		if view, responds := poll.Views[poll.IDs[m.Controller]]; responds && view.Status.Leader == 0 {
			cancelAPI[i](errors.New("its etcd has no leader")) // its API server would need seconds to say that
		}
	}
	observing.Wait()
	for _, m := range all {
		m.state.MemberID = poll.IDs[m.Controller]
	}
	return all, poll
}

// ask asks the etcd members on the reachable hosts of this cluster.
func (o *Controllers) ask(ctx context.Context) controlplane.Poll {
	id := o.Identity()
	ours := machine.Filter(o.all, func(m *controller) bool { return m.Inspected && id.HasCA(m.found.CA) })
	poll, _ := controlplane.Ask(ctx, o.settings, connections(ours)) // poll.Unreachable has the errors
	return poll
}

// Poll is like Observe, but only asks etcd.
func (o *Controllers) Poll(ctx context.Context) controlplane.Poll {
	poll := o.ask(ctx)
	poll.ExplainSilence(connections(o.all))
	return poll
}

// Clients returns the clients of the etcd members that have responded in the latest snapshot, by member ID.
func (o *Controllers) Clients(ctx context.Context, s *health.Snapshot) map[uint64]controlplane.Etcd {
	clients := map[uint64]controlplane.Etcd{}
	for _, c := range s.Controllers {
		if c.MemberID != 0 {
			m := o.all[slices.IndexFunc(o.all, func(m *controller) bool { return m.ID() == c.ID })]
			clients[c.MemberID], _ = m.Etcd(ctx) // it's already connected
		}
	}
	return clients
}

// witnessAmong returns a reachable controller in the cluster file, if possible one whose API server is ready. It's nil
// if there's none.
func witnessAmong(all []*observation) *observation {
	reachable := machine.Filter(all, func(m *observation) bool { return isReachable(m.controller) })
	if len(reachable) == 0 {
		return nil
	}
	return reachable[max(0, slices.IndexFunc(reachable, func(m *observation) bool { return m.state.Serving() }))]
}

// observeK0s adds the state of k0s on a reachable controller, except for what etcd knows.
func (o *Controllers) observeK0s(ctx context.Context, m *observation, observeAPI func() *health.Cause) {
	c := &m.state
	c.Components, c.Missing = m.Components(m.Facts)
	ctx, cancel := o.settings.WithRequestTimeout(ctx)
	defer cancel()
	var asking sync.WaitGroup
	asking.Go(func() { c.API = observeAPI() })
	asking.Go(func() { c.Workloads = m.observeWorkloads(ctx) })
	state, err := m.K0s.State(ctx, cli.LockPath)
	asking.Wait()
	c.SSH = machine.CauseOf(m.At(err))
	c.Uptime, c.LockedBy, c.Certificates = state.Uptime, state.LockedBy, state.Certificates
	c.Disk, c.Unfinished.Update = cmp.Or(state.Disk, c.Disk), state.Updating
}

// observeWorkloads returns what k0s deploys while the controller is its leader.
func (m *controller) observeWorkloads(ctx context.Context) health.Workloads {
	w := health.Workloads{Charts: k0s.Charts(m.Config)}
	w.Static = m.Config != nil && len(m.Facts.K0sArgs) > 0 &&
		!m.ServiceFlags().DynamicConfig() && m.ServiceFlags().InstallsCharts()
	if m.ServiceFlags().Disables("applier-manager") {
		return w
	}
	manifests, err := m.K0s.Manifests(ctx)
	if w.Unknown = machine.CauseOf(err); err == nil {
		w.Manifests, w.Planned = &manifests, m.PlannedManifests(manifests)
	}
	return w
}

// observeAPI returns why the controller's API server isn't ready.
func (o *Controllers) observeAPI(ctx context.Context, m *controller, ifReady func(*kube.Cluster)) *health.Cause {
	ctx, cancel := o.settings.WithRequestTimeout(ctx)
	defer cancel()
	k, err := m.API(ctx)
	if err == nil {
		err = m.Ready(ctx)
	}
	if err == nil {
		ifReady(k)
	}
	return machine.CauseOf(err)
}

// observeFrom checks the API server of a controller that SSH can't reach, from another one.
func (o *Controllers) observeFrom(ctx context.Context, from *observation, c *health.Controller,
	members []etcd.Member) {
	ctx, cancel := o.settings.WithRequestTimeout(ctx)
	defer cancel()
	address := c.Address
	if member, found := c.Member(members); found {
		address, _ = controlplane.PeerAddress(member)
	}
	server := controlplane.APIServerAt(address, o.file.LoadBalancer)
	if c.Serves = address.IsValid() && machine.CompletesHandshake(ctx, from.Conn, server); c.Serves {
		c.Doubt = machine.CauseOf(from.CheckAPIServer(ctx, server))
	}
}

// storedTimeout limits how long reading etcd's files may take. That needs about 20 round trips.
const storedTimeout = 30 * time.Second

// investigate looks for more evidence about a reachable controller that doesn't work.
func (o *Controllers) investigate(ctx context.Context, m *observation, id health.Identity) {
	c := &m.state
	limited, cancel := o.settings.WithRequestTimeout(ctx)
	defer cancel()
	var asking sync.WaitGroup
	defer asking.Wait()
	if c.EtcdData && c.MemberID == 0 && (c.CA == "" || id.HasCA(c.CA)) {
		asking.Go(func() { c.AwaitsPeers = machine.CompletesHandshake(limited, m.Conn, etcd.PeerAt(m.Address)) })
		asking.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, storedTimeout)
			defer cancel()
			if view, err := etcd.StoredView(ctx, m.K0s.EtcdFiles()); err == nil { // otherwise, k0s's log says what's wrong with them
				c.Stored = &view
			}
		})
	}
	if !c.Starts() || c.API == nil && c.MemberID != 0 && len(c.Missing) == 0 {
		return
	}
	asking.Go(func() {
		crashing, _ := m.K0s.Crashing(limited, k0s.ControllerService) // without an answer, it may be starting
		c.Crashing = len(crashing) > 0
	})
	if c.API == nil && len(c.Missing) > 0 {
		c.LastError = m.K0s.ComponentError(limited, c.Missing[0])
	} else {
		c.LastError = m.K0s.StartError(limited, k0s.ControllerService)
	}
}
