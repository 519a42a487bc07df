package haupdate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

type action = func(context.Context) error

// server is a controller, load balancer or worker that can be taken out of service. A load balancer that's also a worker
// is one server. Its functions use the operation's current connections, so they're void after Reconnect.
type server struct {
	entry    config.Connection
	name     string
	aliases  []string // other names and addresses that the user can call it
	conn     machine.Conn
	facts    *host.Facts
	problem  error    // why it can't be used; then conn and facts may be nil
	mark     string   // value of kube.DrainAnnotation
	services []string // that have to start at boot
	busy     bool     // it's etcd's leader, or has the virtual address
	optional bool     // a run can continue without it

	unsafe   []error // why k0s's leader must not change, for a controller
	check    action  // refuses if the cluster can't do without it now
	canStart action  // returns an error if its services would fail at their next start
	setMark  func(ctx context.Context, k *kube.Cluster, by string) error
	leave    []step.Step // move its clients and pods away; their Detail functions find what prevents that
	release  action      // runs last, right before a reboot or stop
	stop     action
	enter    []step.Step // start it if necessary, wait until it works, and give it work again
}

// key identifies the host in the progress of a reboot.
func (s *server) key() string { return s.entry.String() }

// At adds the host to an error that doesn't name it yet.
func (s *server) At(err error) error { return machine.At(s.entry, err) }

func (s *server) isCalled(name string) bool {
	same := func(own string) bool { return strings.EqualFold(own, name) }
	return same(s.name) || slices.ContainsFunc(s.aliases, same)
}

// noteMark keeps the mark that the host has. A host that someone else has marked is none of our business.
func (s *server) noteMark(mark string) {
	if s.mark = mark; mark != "" && !health.OutOfService(mark) {
		s.addProblem(fmt.Errorf("it has the annotation %s=%.64s: finish that command, or remove the annotation",
			kube.DrainAnnotation, mark))
	}
}

func (s *server) addProblem(err error) { s.problem = cmp.Or(s.problem, s.At(err)) }

// checkBoot returns an error if the host's services wouldn't start by themselves.
func (s *server) checkBoot(ctx context.Context) error {
	errs := []error{s.canStart(ctx)}
	for _, service := range s.services {
		if slices.Contains(s.facts.Disabled, service) {
			errs = append(errs, health.NotEnabled(health.Host{Name: s.name, InitSystem: s.facts.InitSystem}, service))
		}
	}
	return errors.Join(errs...)
}

func (s *server) isAmong(list []*server) bool {
	return slices.ContainsFunc(list, func(other *server) bool { return other.key() == s.key() })
}

func nothing(context.Context) error { return nil }

// takeOut marks the host, and moves its work to others. If that fails, putBack reverts it.
func (s *server) takeOut(ctx context.Context, cp *controlplane.ControlPlane, mark string) error {
	if err := s.markAs(ctx, cp, mark); err != nil {
		return err
	}
	if err := s.run(ctx, cp, s.leave); err != nil {
		return err
	}
	return machine.AwaitRun(ctx, s.conn)
}

// putBack gives the host its work again, once it's healthy.
func (s *server) putBack(ctx context.Context, cp *controlplane.ControlPlane) error {
	if s.problem != nil {
		return s.problem
	}
	if err := machine.AwaitRun(ctx, s.conn); err != nil {
		return err
	}
	if err := s.run(ctx, cp, s.enter); err != nil {
		return err
	}
	return s.markAs(ctx, cp, "")
}

func (s *server) markAs(ctx context.Context, cp *controlplane.ControlPlane, mark string) error {
	k, err := cp.API(ctx)
	if err == nil {
		err = s.setMark(ctx, k, mark)
	}
	if err == nil {
		s.mark = mark
	}
	return err
}

// run shows the titles of the steps on the host's line.
func (s *server) run(ctx context.Context, cp *controlplane.ControlPlane, steps []step.Step) error {
	for _, next := range steps {
		if next.Title != "" {
			cp.Report.Host(s.name).Update(next.Title)
		}
		if err := next.Run(ctx); err != nil {
			return err
		}
	}
	return nil
}

// checkLeave returns the reasons why the host's work can't move, such as pods that would lose data.
func (s *server) checkLeave(ctx context.Context) error {
	_, err := step.Plan(ctx, s.leave)
	return errors.Join(append(s.unsafe, errors.Unwrap(err))...)
}

func controllerServers(_ context.Context, op *operation.Operation, drain operation.DrainFlags) []*server {
	cp := op.ControlPlane
	var list []*server
	for _, m := range slices.Concat(cp.Controllers(), cp.Unreachable()) {
		member, _ := m.Seen.Member(op.Snapshot.Etcd.Members)
		s := &server{
			entry: m.Entry.Conn, name: m.Seen.Name, aliases: []string{member.Argument(), m.Entry.Address()}, conn: m.Conn,
			facts: m.Facts, problem: m.Problem, services: []string{m.ServiceName()},
			busy: member.ID == op.Snapshot.Etcd.Leader(), stop: m.Stop,
			setMark: func(ctx context.Context, k *kube.Cluster, by string) error {
				return k.MarkEtcdMember(ctx, strings.ToLower(member.Name), by)
			},
		}
		mark, found := op.Snapshot.MemberMark(m.Seen)
		if s.noteMark(mark); !found {
			s.addProblem(errors.New("it has no EtcdMember yet: wait until k0s has started there"))
		}
		if m.Inspected {
			s.addControllerSteps(op, m, drain)
		}
		list = append(list, s)
	}
	return list
}

func (s *server) addControllerSteps(op *operation.Operation, m *controlplane.Controller, flags operation.DrainFlags) {
	cp, lb := op.ControlPlane, op.LoadBalancer
	if m.Seen.Serving() {
		s.unsafe = health.LeaderChange(op.Snapshot).Errors()
	}
	s.check = func(ctx context.Context) error { return cp.CheckOthers(ctx, m) }
	s.canStart = m.CheckCanStart
	if lb.Config.OnControllers && m.Facts.Services["keepalived"] == "active" {
		s.services = append(s.services, "keepalived")
	}
	handOver := func(ctx context.Context) error { return cp.HandOver(ctx, m) }
	s.leave = []step.Step{lb.Pause("draining its traffic", cp, m), {Run: handOver}}
	s.release = func(ctx context.Context) error { // a command may have run for a long time since
		if err := handOver(ctx); err != nil {
			return err
		}
		return m.At(m.ReleaseAddress(ctx))
	}
	s.enter = []step.Step{startK0s(m.Machine), cp.AwaitRestart(m), cp.AwaitComponents(m), cp.ReclaimAddress(m)}
	if n := m.OwnNode(op.Snapshot.Objects.Nodes); n != nil && m.Entry.RunsKubelet() {
		s.addNodeSteps(cp, m.Machine, *n, flags)
	}
	s.enter = append(s.enter, step.Step{Title: "sending traffic to it", Run: func(ctx context.Context) error {
		if err := lb.Resume(ctx, cp, m); err != nil {
			return err
		}
		return op.AwaitTraffic(ctx, m)
	}})
}

// startK0s starts k0s, unless it's running.
func startK0s(m *machine.Machine) step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		running, err := m.Conn.Service(m.ServiceName()).Running(ctx)
		if err != nil || running {
			return m.At(err)
		}
		return m.StartK0s(ctx)
	}}
}

func (s *server) addNodeSteps(cp *controlplane.ControlPlane, m *machine.Machine, n kube.Node,
	flags operation.DrainFlags) {
	drain := controlplane.DrainNode("draining its Node", cp, n.Name, flags.Drain)
	switch {
	case flags.SkipDrain:
	case n.Ready || n.NoNetwork:
		s.leave = append(s.leave, drain)
	case !health.OutOfService(s.mark): // its kubelet can't stop pods
		s.addProblem(fmt.Errorf("can't drain the Node %s, because it isn't ready: %s: repair it, or use --skip-drain",
			n.Name, n.Problem))
	}
	await := func(ctx context.Context) error {
		nodes, err := cp.Nodes(ctx)
		if err != nil {
			return err
		}
		others := machine.Filter(nodes, func(other kube.Node) bool { return other.Ready && other.Name != n.Name })
		return awaitNode(ctx, cp, m, n.Name, func(now kube.Node) bool {
			return now.Ready || cp.NeedsNetwork(append(others, now))
		})
	}
	s.enter = append(s.enter, step.Step{Title: "waiting for its Node", Run: await}, step.Step{Run: drain.Undo})
}

func workerServers(_ context.Context, op *operation.Operation, drain operation.DrainFlags) []*server {
	var list []*server
	balancers := slices.Concat(op.LoadBalancer.Hosts, op.LoadBalancer.Unreachable)
	for _, m := range op.Workers {
		if slices.ContainsFunc(balancers, func(h *loadbalancer.HAProxyMachine) bool { return isSameHost(h, m) }) {
			continue // balancerServers lists it
		}
		s := &server{
			entry: m.Entry.Conn, name: m.Entry.Conn.Address(), aliases: []string{m.Entry.Address()}, conn: m.Conn,
			facts: m.Facts, problem: m.Problem, services: []string{m.ServiceName()},
			optional: true, check: nothing, canStart: nothing, release: nothing, stop: m.Stop,
			enter: []step.Step{startK0s(m)},
		}
		list = append(list, s)
		n := m.OwnNode(op.Snapshot.Objects.Nodes)
		if n == nil {
			s.addProblem(fmt.Errorf("it has no Node: to add it, run `%s`", op.Options.WithClusterFlags("kubectl ha-init")))
			continue
		}
		s.name = n.Name
		s.noteMark(n.DrainedBy)
		if lb := op.LoadBalancer.Config; s.mark == health.MaintenanceMark && m.Bypasses(lb) { // it has missed a new address
			repoint := func(ctx context.Context) error { return m.At(m.Repoint(ctx, lb.APIServer())) }
			s.enter = []step.Step{{Title: "changing its API server", Run: repoint}}
		}
		s.setMark = func(ctx context.Context, k *kube.Cluster, by string) error { return k.MarkNode(ctx, n.Name, by) }
		s.addNodeSteps(op.ControlPlane, m, *n, drain)
	}
	return list
}

func balancerServers(ctx context.Context, op *operation.Operation, drain operation.DrainFlags) []*server {
	lb := op.LoadBalancer
	var list []*server
	for _, h := range slices.Concat(lb.Hosts, lb.Unreachable) {
		address := h.Entry.Conn.Address()
		s := &server{
			entry: h.Entry.Conn, name: address, aliases: []string{h.Entry.Address()}, conn: h.Conn, facts: h.Facts,
			problem: h.Problem, mark: op.Snapshot.Objects.Maintenance.Balancers[address], services: lb.Services(),
			release: nothing, stop: nothing,
			setMark: func(ctx context.Context, k *kube.Cluster, by string) error { return k.MarkBalancer(ctx, address, by) },
		}
		if h.Problem == nil {
			s.aliases, s.busy = append(s.aliases, h.Facts.Hostname), lb.Active(ctx, h)
			s.addBalancerSteps(lb, h, op.ControlPlane.MemberServers)
		}
		for _, m := range op.Workers {
			if isSameHost(h, m) {
				s.addWorkerSteps(op, m, drain)
			}
		}
		list = append(list, s)
	}
	return list
}

// isSameHost reports whether a load balancer is also a worker. If their entries have different connections, the boot ID
// shows that. Unlike a name or an address, another host can't guess it. Only containers share it.
func isSameHost(h *loadbalancer.HAProxyMachine, m *machine.Machine) bool {
	return h.Entry.Conn.LeadsTo(m.Entry.Conn) || h.Facts != nil && m.Facts != nil && h.Facts.BootID != "" &&
		h.Facts.BootID == m.Facts.BootID && h.Facts.Hostname == m.Facts.Hostname
}

// addWorkerSteps adds the steps of a worker to those of a load balancer. HAProxy starts before k0s, which may need it.
func (s *server) addWorkerSteps(op *operation.Operation, m *machine.Machine, drain operation.DrainFlags) {
	s.addProblem(m.Problem)
	n := m.OwnNode(op.Snapshot.Objects.Nodes)
	if n == nil { // so it has no pods
		return
	}
	s.aliases, s.services = append(s.aliases, n.Name, m.Entry.Conn.Address()), append(s.services, m.ServiceName())
	s.noteMark(cmp.Or(s.mark, n.DrainedBy))
	markBalancer := s.setMark
	s.setMark = func(ctx context.Context, k *kube.Cluster, by string) error {
		return errors.Join(markBalancer(ctx, k, by), k.MarkNode(ctx, n.Name, by))
	}
	s.stop, s.enter = m.Stop, append(s.enter, startK0s(m))
	s.addNodeSteps(op.ControlPlane, m, *n, drain)
}

func (s *server) addBalancerSteps(lb *loadbalancer.LoadBalancer, h *loadbalancer.HAProxyMachine,
	servers loadbalancer.Servers) {
	s.check = func(ctx context.Context) error { return lb.CheckOthers(ctx, h, servers) }
	s.canStart = func(ctx context.Context) error { return lb.CheckCanStart(ctx, h) }
	handOver := func(ctx context.Context) error { return lb.HandOver(ctx, h) }
	s.leave = []step.Step{{Title: "moving its clients", Run: handOver}}
	s.release = handOver // an upgrade of its package may have started keepalived again
	s.enter = []step.Step{{Title: "waiting for HAProxy", Run: func(ctx context.Context) error {
		return lb.StartServices(ctx, h, servers)
	}}}
}

// role lists the controllers, the load balancers or the workers.
type role func(context.Context, *operation.Operation, operation.DrainFlags) []*server

func allServers(ctx context.Context, op *operation.Operation, drain operation.DrainFlags) []*server {
	return slices.Concat(controllerServers(ctx, op, drain), workerServers(ctx, op, drain), balancerServers(ctx, op, drain))
}

// find returns the host with a name or address. The cluster file's addresses come first, because a host can claim any
// name.
func find(all []*server, name string) (*server, error) {
	found := machine.Filter(all, func(s *server) bool { return s.entry.Address() == name })
	if len(found) == 0 {
		found = machine.Filter(all, func(s *server) bool { return s.isCalled(name) })
	}
	switch len(found) {
	case 0:
		return nil, fmt.Errorf("the cluster file has no host %q: use one of %s", name, namesOf(all))
	case 1:
		return found[0], nil
	}
	return nil, fmt.Errorf("both %s and %s are called %q: use another name or address", found[0].entry, found[1].entry, name)
}

func namesOf(list []*server) string {
	names := make([]string, len(list))
	for i, s := range list {
		names[i] = s.name
	}
	return health.List(names)
}
