package plan

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// Role says what kind of host a Server is.
type Role int

// Roles, in the order of their reboots.
const (
	ControllerRole Role = iota
	BalancerRole
	WorkerRole
)

// Server is a controller, load balancer or worker that can be taken out of service. A load balancer that's also a
// worker is one server.
type Server struct {
	Host
	Role    Role
	Problem error  // why a command can't work on the server
	Mark    string // its value of kube.DrainAnnotation
	BootID  string // empty if it's unknown

	Member  string // name of a controller's EtcdMember
	Worker  Host   // the worker that runs on this host; zero if there's none, or if it has no Node
	Node    string // empty if it has none
	Drain   bool   // its Node is drained when it leaves
	Taint   Taint  // for the drain
	Repoint bool   // its kubelet has missed a new address of the load balancer

	leftCordoned bool // it's back in service, but a command couldn't uncordon its Node

	observed health.Host
	aliases  []string // other names and addresses that the user can call it
	leads    bool     // it's etcd's leader, or has the virtual address
}

// Servers is a list of servers.
type Servers []Server

// ServersOf returns the servers in the cluster file, except for controllers that are neither members nor out of service.
func ServersOf(s *health.Snapshot, skipDrain bool) Servers {
	var all Servers
	for _, c := range s.Controllers {
		if c.Listed && (c.SSH != nil || !s.Etcd.HasQuorum() || isVoter(c, s.Etcd.Members) || s.ControllerOutOfService(c)) {
			all = append(all, controllerServer(s, c, skipDrain))
		}
	}
	for _, b := range s.Endpoint.Balancers {
		all = append(all, balancerServer(s, b, skipDrain))
	}
	for _, w := range s.Workers {
		if !slices.ContainsFunc(s.Endpoint.Balancers, func(b health.LoadBalancer) bool { return b.Worker == w.ID }) {
			all = append(all, workerServer(s, w, skipDrain))
		}
	}
	return all
}

func newServer(h health.Host, role Role) Server {
	server := Server{Host: HostOf(h), Role: role, BootID: h.BootID, observed: h, aliases: slices.Clone(h.KnownAs)}
	if h.SSH != nil {
		server.Problem = h.SSH.Err()
	}
	return server
}

func controllerServer(s *health.Snapshot, c controller, skipDrain bool) Server {
	server := newServer(c.Host, ControllerRole)
	if member, found := c.Member(s.Etcd.Members); found {
		server.Member, server.leads = strings.ToLower(member.Name), member.ID == s.Etcd.Leader()
		server.aliases = append(server.aliases, member.Argument())
	}
	mark, found := s.MemberMark(c)
	if server.setMark(mark); !found {
		server.addProblem(errors.New("it has no EtcdMember yet: wait until k0s has started there"))
	}
	if n, found := s.NodeOf(c.Host); found {
		server.setNode(s, n, skipDrain)
	}
	return server
}

func balancerServer(s *health.Snapshot, b health.LoadBalancer, skipDrain bool) Server {
	server := newServer(b.Host, BalancerRole)
	server.Mark, server.leads = s.Objects.Maintenance.Balancers[b.Target], b.Active
	for _, w := range filter(s.Workers, func(w worker) bool { return w.ID == b.Worker }) {
		if w.SSH != nil {
			server.Problem = cmp.Or(server.Problem, w.SSH.Err())
		}
		if n, found := s.NodeOf(w.Host); found { // otherwise, it has no pods
			server.Worker, server.aliases = HostOf(w.Host), append(server.aliases, w.Target)
			server.setMark(cmp.Or(server.Mark, n.DrainedBy))
			server.setNode(s, n, skipDrain)
		}
	}
	return server
}

func workerServer(s *health.Snapshot, w worker, skipDrain bool) Server {
	server := newServer(w.Host, WorkerRole)
	n, found := s.NodeOf(w.Host)
	if !found {
		server.addProblem(fmt.Errorf("it has no Node: to add it, run `%s`", s.Selection.Suggest("kubectl ha apply")))
		return server
	}
	server.Worker, server.Repoint = server.Host, n.DrainedBy == health.MaintenanceMark && w.Bypasses
	server.setMark(n.DrainedBy)
	server.setNode(s, n, skipDrain)
	return server
}

// setMark sets Mark. A command leaves a host alone that another command has marked.
func (server *Server) setMark(mark string) {
	if server.Mark = mark; mark != "" && !health.OutOfService(mark) {
		server.addProblem(fmt.Errorf("it has the annotation %s=%.64s: finish that command, or remove the annotation",
			kube.DrainAnnotation, mark))
	}
}

// setNode sets Node, Drain and Taint. Call setMark first.
func (server *Server) setNode(s *health.Snapshot, n kube.Node, skipDrain bool) {
	server.Node, server.leftCordoned = n.Name, n.CordonedByUs && server.Mark == ""
	server.aliases = append(server.aliases, n.Name)
	switch {
	case skipDrain:
	case n.Ready || n.NoNetwork:
		server.Drain, server.Taint = true, taintFor(s, server.Role == ControllerRole)
	case !health.OutOfService(server.Mark): // its kubelet can't stop pods
		server.addProblem(fmt.Errorf("can't drain the Node %s, because it isn't ready: %s: repair it, or use --skip-drain",
			n.Name, n.Problem))
	}
}

func (server *Server) addProblem(err error) {
	server.Problem = cmp.Or(server.Problem, fmt.Errorf("%s: %w", server.ID, err))
}

func (server Server) isCalled(name string) bool {
	same := func(own string) bool { return strings.EqualFold(own, name) }
	return same(server.Name) || slices.ContainsFunc(server.aliases, same)
}

// Find returns the server with a name or address. The cluster file's addresses come first, because a host can claim any
// name.
func (all Servers) Find(name string) (Server, error) {
	found := filter(all, func(server Server) bool { return server.observed.Target == name })
	if len(found) == 0 {
		found = filter(all, func(server Server) bool { return server.isCalled(name) })
	}
	switch len(found) {
	case 0:
		return Server{}, fmt.Errorf("the cluster file has no host %q: use one of %s", name, health.List(Names(all.Hosts())))
	case 1:
		return found[0], nil
	}
	return Server{}, fmt.Errorf("both %s and %s are called %q: use another name or address", found[0].ID, found[1].ID,
		name)
}

// Of returns the server for a host of an earlier state.
func (all Servers) Of(h Host) Server {
	if i := slices.IndexFunc(all, func(server Server) bool { return server.ID == h.ID }); i >= 0 {
		return all[i]
	}
	return Server{Host: h, Problem: fmt.Errorf("%s: its role in the cluster has changed since the command began", h.ID)}
}

// Hosts returns how plans refer to the servers.
func (all Servers) Hosts() []Host {
	var hosts []Host
	for _, server := range all {
		hosts = append(hosts, server.Host)
	}
	return hosts
}

func (all Servers) withRole(role Role) Servers {
	return filter(all, func(server Server) bool { return server.Role == role })
}

// risk returns the risk of taking the servers out of service.
func (all Servers) risk() Risk {
	if slices.ContainsFunc(all, func(server Server) bool { return server.Drain }) {
		return EvictsPods
	}
	return Restarts
}

// evictions returns the consequences of the taints that the servers' Nodes get.
func (all Servers) evictions() []Consequence {
	var consequences []Consequence
	for _, server := range filter(all, func(server Server) bool { return server.Drain }) {
		consequences = append(consequences, server.Taint.evictions(server.Host)...)
	}
	return consequences
}

// TakeOutStage returns a stage without actions. It has the conditions under which any host can be taken out of service.
// A reboot checks them again before each batch.
func TakeOutStage(s *health.Snapshot) Stage {
	stage, _ := interruptingStage(s, health.Obstacles(s, "reboot").Errors())
	return stage
}

// interruptingStage is like rolloutStage, for a command that keeps the hosts' settings. So it can't finish an update.
func interruptingStage(s *health.Snapshot, obstacles []error) (stage Stage, voters []controller) {
	stage, voters = rolloutStage(s, obstacles)
	for _, c := range voters {
		if command := c.Unfinished.Command(); command != "" && len(obstacles) == 0 {
			stage.refuse(fmt.Errorf("kubectl ha %s hasn't finished on %s: run it again first", command, c.Name))
		}
	}
	return stage, voters
}

// checkAlone returns an error for each controller or load balancer that's out of service, except for these servers.
func checkAlone(s *health.Snapshot, own Servers) []error {
	isOwn := func(f health.Finding) bool {
		return slices.ContainsFunc(own, func(server Server) bool { return slices.ContainsFunc(f.Hosts, server.isCalled) })
	}
	return slices.DeleteFunc(append(health.InMaintenance(s), balancersInMaintenance(s)...), isOwn).Errors()
}

// checkLeaderChange returns the reasons against stopping a controller: k0s's next leader could delete workloads.
func checkLeaderChange(s *health.Snapshot, server Server) []error {
	serves := func(c controller) bool { return c.ID == server.ID && c.Serving() }
	if server.Role != ControllerRole || !slices.ContainsFunc(s.Controllers, serves) {
		return nil
	}
	return health.LeaderChange(s).Errors()
}

// outage says what clients notice while one server with this role is down. It's empty if they just use the others.
func outage(s *health.Snapshot, role Role) string {
	switch {
	case role == ControllerRole:
		return controllerOutage(s)
	case role == WorkerRole:
	case len(s.Endpoint.Balancers) == 1:
		return "With only one load balancer, the API is down until it's back."
	case !s.Endpoint.FailsOver:
		return "Without a virtual address, the API is down for the clients of a load balancer until it's back."
	}
	return ""
}
