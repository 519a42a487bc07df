package observe

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/k0sconfig"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// This file makes the state from which commands plan.

// settleInterval is the time between two observations. Each one keeps the hosts busy for a moment.
const settleInterval = time.Second

// settle observes the inspected control plane until nothing is about to change by itself, such as a k0s that's still
// starting. Then it completes the state.
func (o *Observer) settle(ctx context.Context) error {
	if err := cmp.Or(ctx.Err(), cli.Preflight(o.Controllers.Identity().CheckOneCluster())); err != nil {
		return err
	}
	var reading sync.WaitGroup
	if cp := o.withoutSeed(o.state); o.Options.ComparesHosts {
		reading.Go(func() { o.Installed = drift.ReadAhead(ctx, cp) })
	}
	o.observeControlPlane(ctx)
	reading.Wait()
	if o.awaitSettled(ctx); ctx.Err() != nil {
		return ctx.Err()
	}
	o.addStatuses()
	cp := o.Scope()
	o.state.Route = loadbalancer.FindRoute(ctx, cp)
	if k0sconfig.Disables(cp, controlplane.Konnectivity) {
		o.state.Route.WithoutKonnectivity = true
	}
	lb := o.routedBalancer()
	lb.FindCertificates(o.state)
	lb.FindDown(ctx)
	o.complete()
	lb.FindSections(ctx, cp.ControllerAddresses())
	return o.Options.CheckKubeconfig(ctx, o.state)
}

func (o *Observer) awaitSettled(ctx context.Context) {
	deadline := time.Now().Add(o.Settings.Timeout)
	began := map[string]time.Time{} // of each wait
	for {
		what, limit := health.Unsettled(o.state, o.Options.NotAwaited)
		if slices.Contains(o.expired, what) {
			return
		}
		if _, announced := began[what]; limit > 0 && !announced {
			o.Settings.Report.Info("waiting until " + what)
			began[what] = time.Now()
		}
		if time.Since(began[what]) >= limit || !time.Now().Before(deadline) {
			o.expired = append(o.expired, what)
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(min(settleInterval, o.Settings.Timeout)):
			o.Installed = nil
			o.Controllers.reinspect(ctx)
			o.observeControlPlane(ctx)
		}
	}
}

// ResetWaits makes Observe wait again for what it has given up on. Call it after hosts have changed.
func (o *Observer) ResetWaits() { o.expired = nil }

// observeControlPlane begins a new state, with the controllers, the objects and the HAProxy hosts.
func (o *Observer) observeControlPlane(ctx context.Context) {
	for _, m := range machine.Filter(o.Controllers.all, isReachable) {
		m.PrefetchStatus()
	}
	objects, endpoint, lb := health.UnknownObjects(), &health.Endpoint{}, o.routedBalancer()
	var asking sync.WaitGroup
	asking.Go(func() { endpoint.Balancers = lb.Health(ctx) })
	s := o.Controllers.Observe(ctx, func(ready *kube.Cluster) { objects = Objects(ctx, ready) })
	asking.Wait()
	s.Selection, s.Route, s.Objects, s.Endpoint = o.Options.Selection(), o.state.Route, objects, endpoint
	s.DropRemoved()
	o.state = s
}

// eachController calls a function for each controller in the state.
func (o *Observer) eachController(f func(*health.Controller, *controller)) {
	for i, c := range o.state.Controllers {
		all := o.Controllers.all
		f(&o.state.Controllers[i], all[slices.IndexFunc(all, func(m *controller) bool { return m.ID() == c.ID })])
	}
}

// addStatuses waits for `k0s status`. The choice of the seed depends on it.
func (o *Observer) addStatuses() {
	o.eachController(func(c *health.Controller, m *controller) {
		if isReachable(m) && m.Running() {
			c.Running, c.RunningVersion = true, m.Status().Version
		}
	})
}

// complete adds the workers, the cluster's address, and the facts about controllers that only plans need.
func (o *Observer) complete() {
	s, cp := o.state, o.Scope()
	lb, stalePeers := o.LoadBalancer(cp), k0sconfig.WithOldPeers(cp)
	s.Address, s.Options = o.Options.Address(lb.Config), o.Options.PlanOptions()
	for _, address := range lb.Kept {
		s.Address.Kept = append(s.Address.Kept, address.String())
	}
	s.Endpoint.URL, s.Endpoint.RestartEffect = lb.Config.APIServer(), lb.RestartEffect()
	s.Endpoint.Unicast = lb.Config.CPLB && k0sconfig.Shared(cp).Unicast()
	for _, m := range o.workers {
		s.Workers = append(s.Workers, m.ObservedWorker(s.Objects.Nodes, lb.Config))
	}
	o.eachController(func(c *health.Controller, m *controller) {
		m.addNames(c)
		if isReachable(m) {
			c.Bypasses, c.StalePeers = k0sconfig.Bypasses(cp, m.Controller), slices.Contains(stalePeers, m.Controller)
			c.Uncertified = k0sconfig.Uncertified(cp, m.Controller)
		}
		if !m.Restarted.IsZero() {
			c.Restarted = m.Restarted.Add(-m.Facts.ClockOffset)
		}
	})
	s.DropRemoved()
}

// addNames adds the other names and the address by which users can refer to the controller.
func (m *controller) addNames(c *health.Controller) {
	address, _ := netip.ParseAddr(m.Entry.Address()) // a name becomes an invalid address
	c.FileAddress, c.Aliases = address.Unmap(), []string{m.Entry.NodeName(), m.Entry.Conn.String()}
	if m.Inspected {
		service := config.HostEntry{InstallFlags: m.Facts.K0sArgs}
		c.NodeOverride, c.Aliases = service.NodeName(), append(c.Aliases, m.Facts.Hostname, m.KubeletName())
	}
}
