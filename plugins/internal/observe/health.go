package observe

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcdclient"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Health connects to all hosts, and returns the snapshot that ha status diagnoses. It waits for nothing, and never fails
// as a whole. If the user has given a cluster file, it also compares the hosts with that.
func (o *Observer) Health(ctx context.Context) *health.Snapshot {
	o.inspect(ctx)
	o.state.Route = loadbalancer.FindRoute(ctx, o.withoutSeed(o.state))
	o.Balancers.FindCertificates(o.state)
	cp := o.withoutSeed(o.state)
	var d *drift.Drift
	var unknown error
	var comparing sync.WaitGroup
	if len(o.Options.Files) > 0 {
		comparing.Go(func() { d, unknown = drift.Compare(ctx, cp, nil) })
	}
	s := o.observeAll(ctx, cp)
	comparing.Wait()
	if d != nil {
		d.CompareNodes(s.Objects.Nodes)
		d.AddAwaitedRestarts(s.Objects.Nodes)
		s.Settings = settingsOf(d, unknown)
		s.Settings.Syncer = cp.File.LoadBalancer.Syncer.Enabled
	}
	return s
}

// withoutSeed is like Scope. Choosing a seed would need `k0s status`, which is slow.
func (o *Observer) withoutSeed(s *health.Snapshot) *controlplane.Scope {
	cp, _ := controlplane.NewScope(o.Settings, o.Options.Cluster, s, o.connections(), plan.Scope{}) // see Scope
	return cp
}

// observeAll asks the controllers, etcd, the load balancer and the API at the same time.
func (o *Observer) observeAll(ctx context.Context, cp *controlplane.Scope) *health.Snapshot {
	lb := o.LoadBalancer(cp)
	unknown := health.UnknownObjects()
	objects := unknown
	var measured map[string]*etcd.Performance
	var balancers []health.LoadBalancer
	var pending []string
	var checked map[string]checkup
	var probes map[string]health.Probes
	var configs map[string]loadbalancer.Checkup
	var pods []kube.SystemPod
	var detour *health.Detour
	var reach, podsUnknown error
	var asking sync.WaitGroup
	ask := func(question func(context.Context)) {
		asking.Go(func() {
			ctx, cancel := cp.WithRequestTimeout(ctx)
			defer cancel()
			question(ctx)
		})
	}
	ask(func(ctx context.Context) { measured = performance(ctx, cp.Settings, cp.Controllers()) })
	ask(func(ctx context.Context) { balancers = lb.Health(ctx) })
	ask(func(ctx context.Context) { pending = pendingReboots(ctx, cp.Hosts(), lb.Hosts) })
	ask(func(ctx context.Context) { checked = checkups(ctx, cp) })
	ask(func(ctx context.Context) { configs = lb.Checkups(ctx) })
	s := o.Controllers.Observe(ctx, func(ready *kube.Cluster) {
		ask(func(limited context.Context) {
			objects = Objects(limited, ready)
			AddKeyUsers(limited, ready, objects, cp.State.Rotation())
			probes = probeKubelets(ctx, cp, objects.Nodes)
		})
		ask(func(ctx context.Context) { pods, podsUnknown = ready.FailingSystemPods(ctx) })
		if !lb.Config.None {
			ask(func(ctx context.Context) { detour, reach = lb.Reach(ctx, ready, cp.Controllers()[0].Conn) })
		}
	})
	s.Route = cp.State.Route
	withUnlisted := o.withoutSeed(s)
	ask(func(ctx context.Context) {
		s.Endpoint = o.LoadBalancer(withUnlisted).Observe(ctx, loadbalancer.VotersOf(s.Etcd))
	})
	asking.Wait()
	if user := o.Options.UserAPI(); user != nil && objects == unknown { // SSH may be all that fails
		ask(func(ctx context.Context) { objects = Objects(ctx, user) })
		asking.Wait()
	} else if user != nil && detour != nil { // the kubeconfig may have a tunnel, or a proxy of its own
		ask(func(ctx context.Context) { detour.Unneeded = user.Ready(ctx) == nil })
		asking.Wait()
	}

	objects.FailingPods, objects.Unknown = pods, cmp.Or(objects.Unknown, machine.CauseOf(podsUnknown))
	s.Endpoint.Detour = detour
	s.Selection, s.Objects, s.Admins = o.Options.Selection(), objects, o.Options.Admins(s.PresentCA())
	s.Address, s.Endpoint.Balancers, s.Endpoint.Reach = o.Options.Address(lb.Config), balancers, machine.CauseOf(reach)
	for i, b := range balancers {
		stopped := func(h *loadbalancer.HAProxyMachine) bool {
			return h.Entry.Conn.Address() == b.Name && h.Facts.Services["keepalived"] != "active"
		}
		balancers[i].NeedsReboot = slices.Contains(pending, b.Target)
		c := configs[b.ID]
		balancers[i].Disk = cmp.Or(c.Disk, b.Disk)
		balancers[i].Invalid, balancers[i].Unchecked, balancers[i].NotIncluded = c.Invalid, c.Unchecked, c.NotIncluded
		balancers[i].KeepalivedStopped = s.Endpoint.VirtualAddress != nil && slices.ContainsFunc(lb.Hosts, stopped)
	}
	complete := func(h *health.Host) {
		h.NeedsReboot, h.Checkup, h.Unchecked = slices.Contains(pending, h.Target), checked[h.ID].result, checked[h.ID].unchecked
	}
	for i, c := range s.Controllers {
		s.Controllers[i].Performance, s.Controllers[i].Kubelets = measured[c.Name], probes[c.ID]
		complete(&s.Controllers[i].Host)
	}
	for _, m := range o.workers {
		w := m.ObservedWorker(objects.Nodes, lb.Config)
		complete(&w.Host)
		s.Workers = append(s.Workers, w)
	}
	s.DropRemoved()
	return s
}

// performance reads what etcd has measured on each controller, by the controller's name.
func performance(ctx context.Context, s *machine.Settings, hosts []*controlplane.Controller) map[string]*etcd.Performance {
	var mu sync.Mutex
	measured := map[string]*etcd.Performance{}
	_ = host.Each(ctx, hosts, s.Parallel, func(ctx context.Context, m *controlplane.Controller) error {
		p, err := etcdclient.ReadPerformance(ctx, m.Conn, m.Entry.DataDirOrDefault())
		mu.Lock()
		defer mu.Unlock()
		measured[m.Name()] = p
		return err // it only matters for warnings
	})
	return measured
}

// pendingReboots returns the addresses for SSH of the hosts that need a reboot.
func pendingReboots(ctx context.Context, hosts []*machine.Machine, balancers []*loadbalancer.HAProxyMachine) []string {
	var mu sync.Mutex
	var pending []string
	var asking sync.WaitGroup
	ask := func(address string, conn machine.Conn, facts *host.Facts) {
		asking.Go(func() {
			if needed, _ := machine.NeedsReboot(ctx, conn, facts); needed { // it's only for a warning
				mu.Lock()
				defer mu.Unlock()
				pending = append(pending, address)
			}
		})
	}
	for _, m := range hosts {
		ask(m.Entry.Conn.Address(), m.Conn, m.Facts)
	}
	for _, h := range balancers {
		ask(h.Entry.Conn.Address(), h.Conn, h.Facts)
	}
	asking.Wait()
	return pending
}

// settingsOf converts the result of comparing the hosts with the cluster file.
func settingsOf(d *drift.Drift, err error) *health.Settings {
	settings := &health.Settings{Changes: d.String(), Newer: d.Newer()}
	for _, err := range machine.Problems(err) {
		settings.Unknown = append(settings.Unknown, err.Error())
	}
	for _, u := range d.Hosts() {
		settings.Versions = append(settings.Versions, u.Service.Version)
	}
	for _, u := range drift.Changed(d.Hosts()) {
		settings.Hosts = append(settings.Hosts, u.Observed().Name)
	}
	for _, n := range d.Nodes {
		if name := n.Host.Observed().Name; !slices.Contains(settings.Hosts, name) {
			settings.Hosts = append(settings.Hosts, name)
		}
	}
	return settings
}
