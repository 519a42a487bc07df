package operation

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Observe returns a snapshot of the hosts, etcd, the load balancer and the objects in the cluster. It changes nothing,
// and never fails as a whole.
func (op *Operation) Observe(ctx context.Context) *health.Snapshot {
	cp, lb := op.ControlPlane, op.LoadBalancer
	listed := cp.Controllers()
	unknown := health.UnknownObjects()
	objects := unknown
	var performance map[string]*etcd.Performance
	var balancers []health.LoadBalancer
	var reach error
	var asking sync.WaitGroup
	ask := func(question func(context.Context)) {
		asking.Go(func() {
			ctx, cancel := cp.WithRequestTimeout(ctx)
			defer cancel()
			question(ctx)
		})
	}
	ask(func(ctx context.Context) { performance = cp.Performance(ctx) })
	ask(func(ctx context.Context) { balancers = lb.Health(ctx) })
	var pending []string
	hosts := op.Hosts()
	ask(func(ctx context.Context) { pending = pendingReboots(ctx, hosts, lb.Hosts) })
	s := cp.Observe(ctx, func(ready *kube.Cluster) {
		ask(func(ctx context.Context) { objects = ObserveObjects(ctx, ready) })
		if !lb.Config.None {
			ask(func(ctx context.Context) { _, reach = lb.Reach(ctx, ready, listed[0].Conn) })
		}
	})
	ask(func(ctx context.Context) { s.Endpoint = lb.Observe(ctx, votersOf(s.Etcd)) })
	asking.Wait()
	if user := op.Options.userAPI; user != nil && objects == unknown { // SSH may be all that fails
		ask(func(ctx context.Context) { objects = ObserveObjects(ctx, user) })
		asking.Wait()
	}

	s.Selection, s.Objects, s.Admins = op.Options.Selection(), objects, op.admins(s.CA())
	s.Address, s.Endpoint.Balancers, s.Endpoint.Reach = op.address(), balancers, machine.CauseOf(reach)
	for i, b := range balancers {
		stopped := func(h *loadbalancer.HAProxyMachine) bool {
			return h.Entry.Conn.Address() == b.Name && h.Facts.Services["keepalived"] != "active"
		}
		balancers[i].NeedsReboot = slices.Contains(pending, b.Target)
		balancers[i].KeepalivedStopped = s.Endpoint.VirtualAddress != nil && slices.ContainsFunc(lb.Hosts, stopped)
	}
	for i, c := range s.Controllers {
		s.Controllers[i].Performance = performance[c.Name]
		s.Controllers[i].NeedsReboot = slices.Contains(pending, c.Target)
	}
	for _, m := range op.Workers {
		w := m.ObservedWorker(objects.Nodes, lb.Config)
		w.NeedsReboot = slices.Contains(pending, w.Target)
		s.Workers = append(s.Workers, w)
	}
	return s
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

func votersOf(s etcd.State) []haproxy.BackendServer {
	var voters []haproxy.BackendServer
	for _, m := range s.Members {
		if address, err := ipaddr.Parse(m.PeerHost()); err == nil && !m.Idle() {
			voters = append(voters, haproxy.BackendServer{Name: m.Name, Address: address.Unmap(), Active: true})
		}
	}
	return voters
}

// ObserveObjects reads the objects that matter for the health of the control plane.
func ObserveObjects(ctx context.Context, api *kube.Cluster) *health.Objects {
	o := &health.Objects{}
	questions := []func() error{
		func() (err error) { o.EtcdMembers, err = api.EtcdMembers(ctx); return err },
		func() (err error) { o.Nodes, err = api.Nodes(ctx); return err },
		func() (err error) { o.Maintenance, err = api.Maintenance(ctx); return err },
		func() (err error) { o.Leaders, err = api.LeaderRenewals(ctx); return err },
		func() (err error) { o.Releases, err = api.Releases(ctx); return err },
		func() (err error) { o.Syncer, err = api.SyncerStatuses(ctx); return err },
		func() (err error) { o.SyncerRenewed, err = api.SyncerRenewal(ctx); return err },
		func() error {
			lease, err := api.Operation(ctx, cli.Abandoned)
			_, o.Interrupted, _ = strings.Cut(lease.Interrupted, ": kubectl ")
			o.Held = lease.Held
			return err
		},
		func() error {
			err := api.CheckUpgrade(ctx)
			if upgrade, planned := errors.AsType[*kube.UpgradeError](err); planned {
				o.Upgrade = &health.Upgrade{Version: upgrade.Version, State: upgrade.State}
				o.Upgrade.Controllers, err = api.ControlNodes(ctx)
			}
			return err
		},
	}
	errs := make([]error, len(questions))
	var asking sync.WaitGroup
	for i, ask := range questions {
		asking.Go(func() { errs[i] = ask() })
	}
	asking.Wait()
	o.Unknown = machine.CauseOf(cmp.Or(errs...))
	return o
}
