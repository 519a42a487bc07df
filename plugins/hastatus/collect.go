package hastatus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// state is everything that one check of the control plane has found out.
type state struct {
	file      string // the cluster file, for suggested commands
	flags     string // that select the cluster, for suggested commands
	balancers []health.LoadBalancer
	balancer  *health.Row // the health of the load balancer if it isn't HAProxy; nil if it is
	servers   []health.APIServer
	machines  []health.MachineState
	hosts     health.Membership
	etcd      etcd.State
	holder    *health.Row // the health of the virtual address; nil if there's none
	settings  *health.Row // nil without a cluster file
	address   string      // URL of the API for clients
	reach     error       // why this machine can't reach it

	apiErr     error // why the fields below are unknown
	objects    []kube.EtcdMember
	objectsErr error
	nodes      []kube.Node
	nodesErr   error
	syncer     []kube.SyncerStatus
	renewed    time.Time // the syncer's Lease
	syncerErr  error
	upgrade    error              // a *kube.UpgradeError during an upgrade
	versions   []kube.ControlNode // only known during an upgrade
}

// collect connects to all hosts and the API. If the hosts can't be found through the API, it only returns what the API knows.
func (o *Options) collect(ctx context.Context) (*state, error) {
	s := &state{file: o.File, flags: o.Discovery.Selection(o.File)}
	finding, cancel := context.WithTimeoutCause(ctx, o.Timeout, fmt.Errorf("no response within %s", o.Timeout))
	defer cancel()
	err := o.Discover(finding)
	if err != nil && (o.File != "" || o.UserAPI() == nil) {
		return nil, err
	}
	if err != nil {
		s.servers = []health.APIServer{{Err: err}}
		s.askAPI(finding, o.UserAPI())
		return s, nil
	}
	if err := o.Complete(); err != nil {
		return nil, err
	}
	reporter := o.Reporter(report.ModePlain)
	connector := o.Connector(reporter)
	connector.Timeout = o.Timeout / 2 // the other half is for questions to the hosts
	settings := &machine.Settings{Parallel: o.Parallel, Timeout: o.Timeout, Report: reporter}
	connect := controlplane.ConnectThrough(controlplane.Prefetch(machine.ConnectBy(connector), o.Cluster, o.Timeout))
	cp, lb := o.NewControlPlane(settings, connect), o.NewLoadBalancer(settings)
	defer cp.Close()
	defer lb.Close()

	entries := o.Cluster.Cluster.Workers() // inspecting a controller can set its role
	var connecting sync.WaitGroup
	connecting.Go(func() { cp.Connect(ctx) })
	connecting.Go(func() { lb.Inspect(ctx, connect.Host) })
	var workers, unreachable []*machine.Machine
	connecting.Go(func() {
		workers, unreachable = machine.InspectWorkers(ctx, connect.Host, entries, parallelWorkers)
	})
	connecting.Wait()
	defer machine.Close(workers, unreachable)
	o.VerifyDiscovered(ctx, cp, lb)
	lb.Locate(ctx, cp)
	asking, cancel := context.WithTimeoutCause(ctx, o.Timeout/2, fmt.Errorf("no response within %s", o.Timeout/2))
	defer cancel()
	s.ask(asking, cp, lb, o.UserAPI())
	if o.File != "" {
		s.compare(ctx, cp, workers, unreachable)
	}
	return s, ctx.Err()
}

// parallelWorkers is how many workers are checked at the same time.
const parallelWorkers = 30

// compare compares the hosts with the cluster file.
func (s *state) compare(ctx context.Context, cp *controlplane.ControlPlane, workers, unreachable []*machine.Machine) {
	d, err := drift.Compare(ctx, cp, workers, parallelWorkers)
	errs := machine.Problems(err)
	for _, m := range unreachable {
		errs = append(errs, m.Problem)
	}
	var versions []string
	for _, u := range d.Hosts() {
		versions = append(versions, u.Service.Version)
	}
	row := health.Settings(d.String(), versions, errs, s.file)
	s.settings = &row
}

// ask asks all hosts and the API at the same time. If there's no kubeconfig from the user, it uses one from a controller.
func (s *state) ask(ctx context.Context, cp *controlplane.ControlPlane, lb *loadbalancer.LoadBalancer, api *kube.Cluster) {
	others := cp.ExcludeOthers()
	for _, m := range cp.Controllers {
		s.machines = append(s.machines, machine.Health(m.Name(), m.Facts))
	}
	for _, h := range lb.Hosts {
		s.machines = append(s.machines, machine.Health(h.Conn.Name(), h.Facts))
	}
	var asking sync.WaitGroup
	asking.Go(func() {
		s.etcd, _ = cp.Poll(ctx)
		if lb.Config.External() {
			row := loadbalancer.Probe(ctx, cp, s.controllers(nil)).Row()
			s.balancer = &row
		}
	})
	asking.Go(func() { s.balancers = lb.Health(ctx) })
	if lb.Config.None {
		s.balancer = &health.Row{ID: "load-balancers", Title: "Load balancers", Summary: "none; kubectl connects to a single controller"}
	}
	if lb.Config.CPLB || lb.Config.OnControllers {
		asking.Go(func() {
			row := cp.AddressHealth(ctx)
			s.balancer = &row
		})
	}
	asking.Go(func() {
		if row, virtual := lb.AddressHealth(ctx); virtual {
			s.holder = &row
		}
	})
	if api != nil {
		asking.Go(func() { s.askAPI(ctx, api) })
	} else {
		s.apiErr = errors.New("no API server is ready")
	}
	asking.Go(func() {
		s.servers = cp.Health(ctx, func(ready *kube.Cluster) {
			if !lb.Config.None {
				asking.Go(func() { _, s.reach = lb.Reach(ctx, ready, cp.Controllers[0].Conn) })
			}
			if api == nil {
				s.askAPI(ctx, ready)
			}
		})
	})
	s.address = lb.Config.APIServer()
	asking.Wait()
	s.hosts = cp.Membership(ctx, s.etcd, others)
	s.hosts.File, s.hosts.Flags, s.hosts.Objects = s.file, s.flags, s.objects
	s.servers = slices.DeleteFunc(s.servers, func(server health.APIServer) bool {
		return slices.ContainsFunc(s.hosts.Hosts, func(h health.ControllerState) bool { return h.Name == server.Name && !h.Joined })
	})
}

// askAPI lists the objects that matter for the health of the control plane.
func (s *state) askAPI(ctx context.Context, api *kube.Cluster) {
	s.apiErr = nil
	var asking errgroup.Group
	asking.Go(func() (err error) { s.objects, s.objectsErr = api.EtcdMembers(ctx); return nil })
	asking.Go(func() (err error) { s.nodes, s.nodesErr = api.Nodes(ctx); return nil })
	asking.Go(func() (err error) {
		if s.syncer, s.syncerErr = api.SyncerStatuses(ctx); len(s.syncer) > 0 {
			s.renewed, s.syncerErr = api.SyncerRenewal(ctx)
		}
		return nil
	})
	asking.Go(func() (err error) {
		if s.upgrade = api.CheckUpgrade(ctx); s.upgrade != nil {
			s.versions, _ = api.ControlNodes(ctx) // without them, the progress is unknown
		}
		return nil
	})
	_ = asking.Wait()
}

// upgrading lists the controllers on which autopilot is upgrading k0s.
func (s *state) upgrading() []string {
	var names []string
	for _, n := range s.versions {
		if n.Upgrading {
			names = append(names, n.Name)
		}
	}
	return names
}

// failed lists the controllers whose etcd member or API server doesn't work. Their own rows report that, so the load balancers and the
// syncer aren't to blame.
func (s *state) failed() []string {
	var names []string
	for _, m := range s.etcd.Members {
		notReady := func(server health.APIServer) bool {
			return strings.EqualFold(server.Name, m.Name) && server.Ready != nil
		}
		if !s.etcd.Healthy(m) || slices.ContainsFunc(s.servers, notReady) {
			names = append(names, strings.ToLower(m.Name))
		}
	}
	return names
}

// controllers returns the servers that the load balancer should have: one for each etcd voter. Those in mayBeDown can be inactive. Those that
// aren't in the file can be missing, because ha-join adds both.
func (s *state) controllers(mayBeDown []string) []haproxy.BackendServer {
	var servers []haproxy.BackendServer
	for _, m := range s.etcd.Members {
		if address, err := ipaddr.Parse(m.PeerHost()); err == nil && !m.Idle() {
			active := !slices.Contains(mayBeDown, strings.ToLower(m.Name)) && !m.In(s.hosts.Unlisted)
			servers = append(servers, haproxy.BackendServer{Name: m.Name, Address: address.Unmap(), Active: active})
		}
	}
	return servers
}

// rows returns the health of each part of the control plane. To add a check, add its rule to pkg/health, and its row here.
func (s *state) rows(now time.Time) []health.Row {
	var upgrade *kube.UpgradeError
	planned, upgrading, failed := errors.As(s.upgrade, &upgrade), s.upgrading(), s.failed()
	var names []string
	for _, m := range s.etcd.Members {
		names = append(names, m.Name)
	}
	nodes := slices.Clone(names)
	for _, o := range s.objects {
		if slices.Contains(names, o.Name) {
			nodes = append(nodes, o.Node())
		}
	}
	for i := range s.servers {
		s.servers[i].Upgrading = slices.Contains(upgrading, s.servers[i].Name)
		if kube.NoNetwork(s.nodes) { // konnectivity's agents need one, too, and the row of the Nodes says that it's missing
			s.servers[i].Nodes = nil
		}
	}
	members := health.Members{
		State: s.etcd, Objects: s.objects, ObjectsErr: errors.Join(s.apiErr, s.objectsErr), Upgrading: upgrading, Flags: s.flags,
	}
	rows := []health.Row{
		health.LoadBalancers(s.balancers, s.controllers(slices.Concat(upgrading, failed)), now, s.file),
		health.APIServers(s.servers, s.address, s.reach, planned, now, s.file),
		health.Etcd(members),
		health.Nodes(s.nodes, nodes).Unless(s.apiErr, s.nodesErr),
		health.Machines(s.machines, s.hosts.Problems()...),
		health.Syncer(s.syncer, s.renewed, failed, health.ClusterTime(s.machines, now)).Unless(s.apiErr, s.syncerErr),
	}
	if s.balancer != nil {
		rows[0] = *s.balancer
	}
	if s.holder != nil {
		rows = slices.Insert(rows, 1, *s.holder)
	}
	if s.settings != nil && !planned {
		rows = append(rows, *s.settings)
	}
	if row, scheduled := health.Backups(s.objects, now, s.flags); scheduled {
		rows = append(rows, row)
	}
	if planned {
		rows = append(rows, health.Upgrade(upgrade.Version, s.versions))
	}
	return rows
}
