package simulator

import (
	"cmp"
	"errors"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// This file builds snapshots like package observe. It only shows what a run can reach.

const (
	version = "v1.36.3+k0s.0"
	backend = "kubeapi"
	apiPort = 6443
)

var errNoLeader = errors.New("it has no leader")

// observeForPlan is like Observer.complete.
func (r *run) observeForPlan() *health.Snapshot {
	s := r.observe()
	s.Endpoint.Unicast = r.file.kind == unicast
	for i, h := range r.file.controllers {
		if c := &s.Controllers[i]; c.SSH == nil {
			c.Running, c.Bypasses, c.StalePeers = h.ready, r.bypasses(h), r.hasStalePeers(h, r.reachable(r.file.controllers))
			c.RunningVersion, c.Unused = version, !h.used
			c.Uncertified = c.Bypasses && (!h.config.accepts(r.file.address) || h.ready && !h.loaded.accepts(r.file.address))
		}
	}
	if r.complete != nil {
		r.complete(s)
	}
	s.DropRemoved()
	return s
}

// observeForStatus is like ha status.
func (r *run) observeForStatus() *health.Snapshot {
	s := r.observe()
	e, f := s.Endpoint, r.file
	if api := r.route(usersNetwork, f.address); s.Objects.Unknown == nil && f.kind != none && (api == nil || !api.serves()) {
		e.Reach = &health.Cause{Kind: health.Unreachable, Text: "no response"}
	}
	switch f.kind {
	case twoHAProxies:
		e.VirtualAddress = r.observeAddress(f.balancers, health.BalancersKeepalived)
	case multicast, unicast:
		e.VirtualAddress = r.observeAddress(f.controllers, health.K0sKeepalived)
	case kubeVIP:
		e.VirtualAddress = r.observeAddress(f.controllers, health.UsersKeepalived)
	case external, manual:
		e.Forwarding = r.observeForwarding(s.Etcd.Members)
	}
	s.Settings = &health.Settings{Syncer: f.syncer}
	for _, h := range filter(r.reachable(f.staying(f.controllers)), func(h *host) bool { return s.Identity().HasCA(h.signs()) }) {
		s.Settings.Versions = append(s.Settings.Versions, version)
		if h.outdated || r.bypasses(h) || h.config.address != h.address {
			s.Settings.Changes, s.Settings.Hosts = "k0s.yaml", append(s.Settings.Hosts, h.name)
		}
	}
	s.DropRemoved()
	return s
}

// observe returns what plans and ha status have in common.
func (r *run) observe() *health.Snapshot {
	s := &health.Snapshot{
		Taken: r.now, Selection: health.Selection{File: r.cluster.name + ".yaml"},
		Objects: health.UnknownObjects(), Endpoint: &health.Endpoint{},
	}
	r.dropRemovedBalancers()
	s.Address = r.observeFile()
	controllers := r.file.controllers
	ca := mainCA(r.reachable(controllers))
	ours := func(h *host) bool { return r.reaches(h) && h.ca == ca }
	s.Etcd = viewsOf(filter(controllers, ours))
	unlisted := r.unlisted(s.Etcd)
	if controllers = slices.Concat(controllers, unlisted); len(unlisted) > 0 {
		s.Etcd = viewsOf(filter(controllers, ours))
	}
	for _, h := range controllers {
		s.Controllers = append(s.Controllers, r.observeController(h, ca))
	}
	if api := first(filter(controllers, ours), (*host).serves); api != nil {
		s.Objects = r.observeObjects(api)
	}
	for _, h := range r.file.workers {
		s.Workers = append(s.Workers, r.observeWorker(h, s.Objects.Nodes))
	}
	if r.file.kind != none {
		s.Endpoint.URL = urlOf(r.file.address)
	}
	for _, h := range r.file.balancers {
		s.Endpoint.Balancers = append(s.Endpoint.Balancers, r.observeBalancer(h))
	}
	return s
}

// observeFile is like Options.Address.
func (r *run) observeFile() health.Address {
	a := health.Address{Host: textOf(r.file.address), Internal: r.file.kind.isInternal()}
	if r.file.kind.isK0s() {
		a.Virtual = []string{a.Host}
	}
	for _, lb := range r.file.balancers {
		a.Balancers = append(a.Balancers, lb.address.String())
	}
	for _, address := range r.kept() {
		a.Kept = append(a.Kept, address.String())
	}
	return a
}

func textOf(address netip.Addr) string {
	if !address.IsValid() {
		return ""
	}
	return address.String()
}

// mainCA returns the CA that most of the controllers have.
func mainCA(controllers []*host) string {
	best, count := "", map[string]int{}
	for _, h := range filter(controllers, hasCA) {
		if count[h.ca]++; count[h.ca] > count[best] {
			best = h.ca
		}
	}
	return best
}

func hasCA(h *host) bool { return h.ca != "" }

// unlisted connects to the members that aren't in the file.
func (r *run) unlisted(known etcd.State) []*host {
	var hosts []*host
	for _, m := range known.Members {
		address := netip.MustParseAddr(m.PeerHost())
		_, responds := known.Views[m.ID]
		isListed := slices.ContainsFunc(r.file.controllers, func(h *host) bool {
			resembles := h.name == m.Name || h.data != nil && h.config.address == address
			return h.address == address || r.reaches(h) && !h.etcdResponds && resembles
		})
		if responds || isListed {
			continue
		}
		h := cmp.Or(r.at(address), &host{name: address.String(), address: address, off: true})
		if r.connect(h); !slices.Contains(hosts, h) {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

// viewsOf asks the etcd members on these hosts.
func viewsOf(hosts []*host) etcd.State {
	var views []etcd.View
	for _, h := range filter(hosts, func(h *host) bool { return h.etcdResponds }) {
		views = append(views, viewOf(h))
	}
	return etcd.NewState(views)
}

func viewOf(h *host) etcd.View {
	d := h.data
	view := etcd.View{
		Status:  etcd.Status{ID: d.id, Cluster: d.cluster, Index: d.index, Applied: d.index, Learner: d.member(d.id).learner},
		ReadErr: errNoLeader,
	}
	if h.leader != nil {
		view.Status.Leader, view.ReadErr = h.leader.data.id, nil
	}
	if !view.Status.Learner || !h.etcdResponds {
		view.Members = membersOf(d)
	}
	return view
}

func membersOf(d *data) []etcd.Member {
	members := make([]etcd.Member, len(d.members))
	for i, m := range d.members {
		members[i] = etcd.Member{
			ID: m.id, Name: m.name, Learner: m.learner, PeerURLs: []string{"https://" + etcd.PeerAt(m.address)},
		}
	}
	return members
}

// observeHost uses the host's name as its ID, so that stories are easier to read.
func (r *run) observeHost(h *host) health.Host {
	target := h.address.String()
	seen := health.Host{ID: h.name, Name: target, Target: target, Leaving: r.file.leaves(h)}
	if !r.reaches(h) {
		_, connected := r.connections[h]
		seen.SSH = &health.Cause{Kind: health.Unreachable, Text: noResponse(h), Connected: connected}
		return seen
	}
	seen.Addresses, seen.InitSystem, seen.Version = []netip.Addr{h.address}, "systemd", version
	if h.installed {
		seen.Service, seen.Disabled = serviceState(h.running), !h.enabled
	}
	return seen
}

func noResponse(h *host) string { return h.name + ": no response" }

func serviceState(running bool) string {
	if running {
		return "active"
	}
	return "inactive"
}

func (r *run) observeController(h *host, ca string) health.Controller {
	c := health.Controller{Host: r.observeHost(h), Listed: slices.Contains(r.file.controllers, h), Address: h.address}
	if c.SSH != nil {
		c.Serves = len(r.reachable(r.file.controllers)) > 0 && h.isIn(usersNetwork) && h.ready
		if c.Serves && !h.serves() {
			c.Doubt = &health.Cause{Kind: health.Failed, Text: "it isn't ready"}
		}
		return c
	}
	if c.Name = h.name; h.kubelet {
		c.Node = h.name
	}
	observeKeys(h, &c)
	c.EtcdData, c.Token, c.PeerAddress = h.data != nil, h.data != nil && h.token != nil, h.config.address
	c.Unfinished.Update = h.previous != nil
	c.Configured, c.ExternalAddress = h.config.exists(), textOf(h.config.external)
	c.VirtualAddresses, c.Balances = strings.Fields(textOf(h.config.virtual)), h.config.balances
	if h.ca == "" || h.ca != ca {
		return c
	}
	if !h.serves() {
		c.API = &health.Cause{Kind: health.Failed, Text: "it isn't ready"}
	}
	if h.running { // no process is about to finish starting
		c.Uptime, c.Crashing = time.Hour, !h.etcdRuns
	}
	if h.lockedBy != nil && h.lockedBy != r {
		c.LockedBy = h.lockedBy.line[0]
	}
	switch {
	case h.data == nil:
		return c
	case h.etcdResponds:
		c.MemberID = h.data.id
	default:
		c.Stored, c.AwaitsPeers = new(viewOf(h)), h.etcdRuns
	}
	if h.data.checkpoint != nil && slices.Contains(c.Keys.With(c.CA).CAs, h.data.checkpoint.Cluster) {
		c.Unfinished.Checkpoint = new(*h.data.checkpoint)
		c.Unfinished.Checkpoint.Unchanged = h.data.stamp == h.data.index
	}
	return c
}

func (r *run) observeWorker(h *host, nodes []kube.Node) health.Worker {
	w := health.Worker{Host: r.observeHost(h)}
	if w.SSH == nil && h.ca != "" {
		w.Server, w.CA, w.Bypasses = urlOf(h.server), cmp.Or(h.keys.kubeletCA, h.ca), r.bypasses(h)
		w.OtherIssuer = h.hasOtherIssuer()
		if len(h.keys.issuer) > 0 && !w.OtherIssuer {
			w.Kubelet = kube.NodeCertificate{Node: h.name, Expires: r.now.AddDate(1, 0, 0)}
		}
	}
	if slices.ContainsFunc(nodes, func(n kube.Node) bool { return n.Name == h.name }) {
		w.Name, w.Node = h.name, h.name
	}
	return w
}

func urlOf(address netip.Addr) string {
	return "https://" + netip.AddrPortFrom(address, apiPort).String()
}

// bypasses reports whether k0s has been set up on a host, but not with the address of the load balancer.
func (r *run) bypasses(h *host) bool {
	switch {
	case h.ca == "" || r.file.kind.isInternal():
		return false
	case h.role == worker:
		return h.server != r.file.address
	}
	return h.config.external != r.file.address || h.ready && h.loaded.external != r.file.address
}

// hasStalePeers reports whether a controller's k0s.yaml lists other unicast peers than these controllers, or
// its running k0s lacks one.
func (r *run) hasStalePeers(h *host, controllers []*host) bool {
	if r.file.kind != unicast || !h.config.unicast {
		return false
	}
	peers := r.peersOf(h, controllers)
	return !slices.Equal(h.config.peers, peers) || h.lacksPeer(peers)
}

// lacksPeer is like ControlPlane.lacksPeer.
func (h *host) lacksPeer(peers []netip.Addr) bool {
	return !h.config.balances || slices.ContainsFunc(peers, func(p netip.Addr) bool {
		knows := func(c config) bool { return c.balances && slices.Contains(c.peers, p) }
		return !knows(h.config) || h.ready && !knows(h.loaded)
	})
}

func (r *run) observeObjects(api *host) *health.Objects {
	o, d := &health.Objects{Maintenance: api.data.maintenance}, api.data
	for _, n := range d.nodes {
		o.Nodes = append(o.Nodes, kube.Node{
			Name: n.host.name, Addresses: []netip.Addr{n.address}, Ready: r.isReady(n.host, api),
			ControlPlane: n.host.role == controller, DrainedBy: n.mark, Cordoned: n.cordoned, AwaitsRestart: n.awaitsRestart,
		})
	}
	for _, m := range d.etcdMembers {
		o.EtcdMembers = append(o.EtcdMembers, kube.EtcdMember{
			Name: m.host.name, PeerAddress: m.address, MemberID: strconv.FormatUint(m.member, 16), Joined: true,
			DrainedBy: m.mark,
		})
	}
	o.OwnSyncer = len(d.syncer) > 0
	for _, lb := range d.syncer {
		o.Syncer = append(o.Syncer, kube.SyncerStatus{LoadBalancer: lb.address.String(), Result: kube.SyncerSuccess})
	}
	if len(d.syncer) > 0 && r.syncerHost(api) == nil {
		o.SyncerRenewed = r.now.Add(-time.Hour)
	}
	switch {
	case d.lease == nil || d.lease == r:
	case d.lease.ended:
		o.Interrupted = d.lease.line[0]
	default:
		o.Held = &kube.OperationHeldError{Holder: d.lease.line[0]}
	}
	return o
}

func (r *run) observeBalancer(lb *host) health.LoadBalancer {
	b := health.LoadBalancer{Host: r.observeHost(lb)}
	if b.SSH != nil {
		return b
	}
	if b.Setup = new(health.BalancerSetup); lb.proxy.configured {
		b.Setup.Block = &health.ManagedBlock{}
		for _, server := range lb.proxy.servers {
			b.Setup.Block.Servers = append(b.Setup.Block.Servers, server.address)
		}
	}
	if b.Service, b.Running = "absent", lb.proxy.running; lb.proxy.installed {
		b.Service = serviceState(b.Running)
	}
	if !b.Running || !lb.proxy.configured {
		return b
	}
	b.Backends, b.KeepalivedStopped = []string{backend}, r.file.kind == twoHAProxies && !lb.proxy.virtual.IsValid()
	for _, s := range lb.proxy.servers {
		seen := haproxy.ServerState{Backend: backend, Address: s.address, Port: apiPort, Admin: haproxy.Ready, Status: "DOWN"}
		if !s.enabled {
			seen.Admin, seen.Status = haproxy.Maint, "MAINT"
		} else if r.passesCheck(lb, s.address) {
			seen.Status, seen.Check = "UP", "L7OK"
		}
		b.Servers = append(b.Servers, seen)
	}
	return b
}

func (r *run) observeAddress(hosts []*host, by health.Assigner) *health.VirtualAddress {
	v := &health.VirtualAddress{Address: r.file.address.String(), By: by}
	holders := r.holders(usersNetwork, r.file.address)
	for _, h := range hosts {
		if !r.reaches(h) {
			v.Unreachable = append(v.Unreachable, h.name)
		} else if slices.Contains(holders, h) {
			v.Holders = append(v.Holders, h.name)
		}
	}
	return v
}

// observeForwarding uses a controller's name as the checksum of its certificate.
func (r *run) observeForwarding(members []etcd.Member) *health.Forwarding {
	f := &health.Forwarding{Address: r.file.address.String(), Ports: []int{apiPort}, Presented: map[int][]string{}}
	for _, h := range filter(r.backends(r.at(r.file.address)), func(h *host) bool { return h.ready }) {
		f.Presented[apiPort] = append(f.Presented[apiPort], h.name)
	}
	for _, m := range filter(members, func(m etcd.Member) bool { return !m.Idle() }) {
		c := health.Serving{Name: m.Name}
		if h := r.at(netip.MustParseAddr(m.PeerHost())); h != nil && h.isIn(usersNetwork) && h.ready {
			c.Certificates = map[int]string{apiPort: h.name}
		}
		f.Controllers = append(f.Controllers, c)
	}
	return f
}
