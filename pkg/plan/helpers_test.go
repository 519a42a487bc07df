package plan

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

const draftCA, draftVersion = "our CA", "v1.36.3+k0s.0"

// draft is a state that a test builds. Its methods take the numbers in the controllers' names, and keep the rest of the
// state consistent.
type draft struct{ *health.Snapshot }

// healthyDraft returns a cluster file with the controllers cp1, cp2, ..., the worker w1 and the load balancer lb1. The
// first controllers are members of a healthy cluster, and the others are new. Without members, w1 is new, too.
func healthyDraft(members, newHosts int) draft {
	d := draft{&health.Snapshot{Etcd: etcd.NewState(nil), Objects: health.UnknownObjects(), Endpoint: &health.Endpoint{
		Balancers: []health.LoadBalancer{{Host: draftHost("lb1", "10.10.4.10")}},
	}}}
	d.Workers = []worker{{Host: draftHost("w1", "10.10.20.2")}}
	var list []etcd.Member
	for n := 1; n <= members+newHosts; n++ {
		h := draftHost(fmt.Sprint("cp", n), fmt.Sprintf("10.10.%d.2", n))
		d.Controllers = append(d.Controllers, controller{Host: h, Listed: true, Address: h.Addresses[0]})
		list = append(list, draftMember(n))
	}
	for n := 1; n <= members; n++ {
		c := d.cp(n)
		c.Service, c.Version, c.Running, c.RunningVersion = "active", draftVersion, true, draftVersion
		c.CA, c.EtcdData, c.MemberID, c.PeerAddress = draftCA, true, draftMember(n).ID, c.Address
		c.Workloads.Manifests = &k0s.Manifests{}
		d.Etcd.Views[c.MemberID] = etcd.View{
			Status: etcd.Status{ID: c.MemberID, Cluster: 1, Index: 100}, Members: slices.Clone(list[:members]),
		}
	}
	if members > 0 {
		w := &d.Workers[0]
		w.Service, w.Server, w.CA, w.Node = "active", "https://10.10.4.10:6443", draftCA, "w1"
		d.Objects = &health.Objects{Nodes: []kube.Node{{Name: "w1", Ready: true}}}
	}
	d.elect()
	return d
}

func draftHost(name, address string) health.Host {
	return health.Host{
		ID: name, Name: name, Target: address, Addresses: []netip.Addr{netip.MustParseAddr(address)},
		InitSystem: "systemd", Service: "absent",
	}
}

// draftMember returns the etcd member of a controller, whether or not the controller has joined.
func draftMember(n int) etcd.Member {
	return etcdtest.Member(uint64(0xc0+n), fmt.Sprint("cp", n), fmt.Sprintf("10.10.%d.2", n))
}

// noRoute returns why SSH fails if a host is powered off.
func noRoute(name string) *health.Cause {
	return &health.Cause{Kind: health.Unreachable, Text: name + ": no route to host"}
}

func (d draft) cp(n int) *controller { return &d.Controllers[n-1] }

// elect lets etcd keep its quorum if enough voters run. Otherwise, the API fails.
func (d draft) elect() {
	running := filter(d.Controllers, func(c controller) bool { return c.MemberID != 0 || c.Serves })
	var views []etcd.View
	for _, view := range d.Etcd.Views {
		view.Status.Leader, view.ReadErr = 0, errors.New("it has no leader")
		if len(running) >= etcd.Quorum(etcd.Voters(view.Members)) {
			view.Status.Leader, view.ReadErr = view.Members[0].ID, nil
		}
		views = append(views, view)
	}
	d.Etcd = etcd.NewState(views)
	for i, c := range d.Controllers {
		if d.Controllers[i].API = nil; hasCA(c) && !d.Etcd.Views[c.MemberID].HasQuorum() {
			d.Controllers[i].API = &health.Cause{Kind: health.Failed, Text: "connection refused"}
		}
	}
	if !d.Etcd.HasQuorum() {
		d.Objects, d.Workers[0].Node = health.UnknownObjects(), ""
	}
}

// changeView changes what the etcd members of controllers report.
func (d draft) changeView(change func(*etcd.View), controllers ...int) {
	for _, n := range controllers {
		view := d.Etcd.Views[d.cp(n).MemberID]
		change(&view)
		d.Etcd.Views[view.Status.ID] = view
	}
	d.elect()
}

// setIndex says how recent a running controller's data is. All begin with 100.
func (d draft) setIndex(n int, index uint64) {
	d.changeView(func(v *etcd.View) { v.Status.Index = index }, n)
}

// addLearner adds a member that has never started.
func (d draft) addLearner(n int) {
	learner := draftMember(n)
	learner.Name, learner.Learner = "", true
	for id, view := range d.Etcd.Views {
		view.Members = append(slices.Clone(view.Members), learner)
		d.Etcd.Views[id] = view
	}
	d.elect()
}

// crash ends etcd on controllers whose k0s keeps running.
func (d draft) crash(controllers ...int) {
	for _, n := range controllers {
		c := d.cp(n)
		if view, responds := d.Etcd.Views[c.MemberID]; responds {
			c.Stored = &view
		}
		delete(d.Etcd.Views, c.MemberID)
		c.MemberID, c.Running, c.RunningVersion = 0, false, ""
	}
	d.elect()
}

func (d draft) stop(controllers ...int) {
	d.crash(controllers...)
	for _, n := range controllers {
		d.cp(n).Service = "inactive"
	}
}

func (d draft) powerOff(controllers ...int) {
	d.crash(controllers...)
	for _, n := range controllers {
		c := d.cp(n)
		*c = controller{Host: health.Host{ID: c.ID, Name: c.Name, Target: c.Target, SSH: noRoute(c.Name)},
			Listed: c.Listed, Address: c.Address, Serves: c.Serves}
	}
}

// loseSSH makes a controller unreachable, although it still serves clients.
func (d draft) loseSSH(n int) {
	d.cp(n).Serves = true
	d.powerOff(n)
}

// reinstall makes a controller a new host. Its member stays in etcd.
func (d draft) reinstall(n int) {
	d.crash(n)
	c := d.cp(n)
	*c = controller{Host: draftHost(c.Name, c.Target), Listed: true, Address: c.Address}
}

// powerOffWorker makes w1 unreachable.
func (d draft) powerOffWorker() {
	w := &d.Workers[0]
	*w = worker{Host: health.Host{ID: w.ID, Name: w.Name, Target: w.Target, Node: w.Node, SSH: noRoute(w.Name)}}
}

// addWorker adds the new worker w2.
func (d draft) addWorker() {
	d.Workers = append(d.Workers, worker{Host: draftHost("w2", "10.10.21.2")})
}

// runUntil applies the effects of a goal's plan, up to and including the first action with this ID.
func (d draft) runUntil(goal Goal, id string) {
	actions := Make(d.Snapshot, goal).Actions()
	last := slices.IndexFunc(actions, func(a Action) bool { return a.Describe().ID == id })
	if last < 0 {
		panic("the plan has no action " + id)
	}
	*d.Snapshot = *After(d.Snapshot, actions[:last+1]...)
}

// goalCase is a state, and what a goal's plan has to look like in that state.
type goalCase struct {
	members, newHosts int // see healthyDraft
	change            func(draft)
	// want has texts that outlinePlan has in this order, or doesn't have if they begin with "!". Unless one of them
	// begins with "refuse", the plan must have no problems.
	want []string
}

func (c goalCase) state() *health.Snapshot {
	d := healthyDraft(c.members, c.newHosts)
	if c.change != nil {
		c.change(d)
	}
	return d.Snapshot
}

// goalCases are test cases by their names.
type goalCases map[string]goalCase

func (cases goalCases) run(t *testing.T, goal Goal) {
	t.Helper()
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			outline := outlinePlan(Make(c.state(), goal))
			want, rest := c.want, outline
			if !slices.ContainsFunc(want, func(text string) bool { return strings.HasPrefix(text, "refuse") }) {
				want = append(slices.Clone(want), "!refuse")
			}
			for _, text := range want {
				var ok bool
				if unwanted, negated := strings.CutPrefix(text, "!"); negated {
					ok = !strings.Contains(outline, unwanted)
				} else {
					_, rest, ok = strings.Cut(rest, text)
				}
				if !ok {
					t.Fatalf("want %q, but the plan is:\n%s", text, outline)
				}
			}
		})
	}
}

// outlinePlan describes a plan with lines such as "stage 1", "refuse: ...", "seed(cp1)" and "join(cp2 cp3)". An empty
// plan is "nothing".
func outlinePlan(p Plan) string {
	if len(p) == 0 {
		return "nothing"
	}
	var out strings.Builder
	line := func(name string, hosts ...Host) { fmt.Fprintf(&out, "%s(%s)\n", name, strings.Join(Names(hosts), " ")) }
	for i, stage := range p {
		fmt.Fprintln(&out, "stage", i+1)
		for _, problem := range stage.Problems {
			fmt.Fprintln(&out, "refuse:", problem)
		}
		for _, text := range stage.Warnings {
			fmt.Fprintln(&out, "warn:", text)
		}
		for _, reason := range stage.Incomplete {
			fmt.Fprintln(&out, "incomplete:", reason)
		}
		line("seed", stage.Scope.Seed)
		line("ignored", stage.Scope.Ignored...)
		line("tolerated", stage.Scope.Tolerated...)
		for _, c := range stage.Checks {
			fmt.Fprintln(&out, "check:", c)
		}
		for _, a := range stage.Actions {
			line(a.Describe().ID, a.Describe().Hosts...)
			for _, c := range (Plan{{Actions: []Action{a}}}).Consequences() {
				line("  affects", c.Subjects...)
			}
		}
	}
	return out.String()
}

// forwardOnlyTo makes a controller HAProxy's only server.
func (d draft) forwardOnlyTo(n int) {
	b := &d.Endpoint.Balancers[0]
	b.Backends = []string{"api"}
	b.Servers = []haproxy.ServerState{{Backend: "api", Address: d.cp(n).Address, Admin: haproxy.Ready}}
}
