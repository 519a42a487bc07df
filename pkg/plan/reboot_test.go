package plan

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

var rebootGoal = Reboot{Request: "ours", BootTimeout: time.Hour}

// withServers returns a case with three members whose state has everything that ServersOf needs.
func withServers(change func(draft), want ...string) goalCase {
	return goalCase{members: 3, want: want, change: func(d draft) {
		d.addServerFacts()
		if change != nil {
			change(d)
		}
	}}
}

func (d draft) addServerFacts() {
	d.Taken = time.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC)
	for i, c := range d.Controllers {
		d.Controllers[i].BootID = "first"
		d.Objects.EtcdMembers = append(d.Objects.EtcdMembers,
			kube.EtcdMember{Name: c.Name, PeerAddress: c.Address, Joined: true})
	}
	d.Workers[0].BootID, d.Endpoint.Balancers[0].BootID = "first", "first"
}

// markAs takes a host out of service.
func (d draft) markAs(name, mark string) {
	server, err := ServersOf(d.Snapshot, false).Find(name)
	if err != nil {
		panic(err)
	}
	prediction{Snapshot: d.Snapshot}.markServer(server, mark)
}

// interruptReboot leaves the progress of rebootGoal. The first host was told to reboot, and the others are done.
func (d draft) interruptReboot(begun string, done ...string) {
	d.markAs(begun, health.RebootMark)
	d.Objects.Maintenance.Reboot = kube.Reboot{
		Request: rebootGoal.Request, Updated: d.Taken, Begun: map[string]string{begun: "first"}, Done: done,
	}
}

// splitManifests gives cp1 a manifest that the others lack.
func (d draft) splitManifests() {
	for n := 1; n <= 3; n++ {
		d.cp(n).Workloads.Manifests = &k0s.Manifests{Stacks: []string{"app"}, Files: map[string]string{}}
	}
	d.cp(1).Workloads.Manifests.Files["app/own.yaml"] = "digest"
}

func TestReboot(t *testing.T) {
	goalCases{
		"the leader comes last": withServers(nil,
			"reboot-controllers(cp2 cp3 cp1)", "reboot-load-balancers(lb1)", "reboot-workers(w1)", "verify", "finish-reboot"),
		"an interrupted host comes first": withServers(func(d draft) { d.interruptReboot("cp1", "cp2") },
			"reboot-controllers(cp1 cp3)", "affects(cp1 cp3)"),
		"a host doesn't reboot twice": withServers(func(d draft) {
			d.interruptReboot("cp3")
			d.cp(3).BootID = "second"
		}, "reboot-controllers(cp3 cp2 cp1)", "affects(cp2 cp1)"),
		"done, but not yet put back": withServers(func(d draft) { d.interruptReboot("cp2", "cp2", "cp3") },
			"reboot-controllers(cp2 cp1)", "affects(cp1)"),
		"an interrupted controller is off": withServers(func(d draft) {
			d.interruptReboot("cp2")
			d.powerOff(2)
		}, "refuse: cp2", "!reboot-"),
		"a worker is off": withServers(draft.powerOffWorker,
			"incomplete:", "w1", "reboot-controllers", "!reboot-workers", "!finish-reboot"),
		"a Node can't be drained": withServers(func(d draft) { d.Objects.Nodes[0].Ready = false },
			"incomplete:", "--skip-drain", "!reboot-workers"),
		"a worker is in maintenance": withServers(func(d draft) { d.markAs("w1", health.MaintenanceMark) },
			"warn: w1", "!incomplete", "!reboot-workers"),
		"a controller is in maintenance": withServers(func(d draft) { d.markAs("cp2", health.MaintenanceMark) },
			"refuse: cp2"),
		"another command has marked a host": withServers(func(d draft) { d.markAs("cp2", "kubectl ha eject") },
			"incomplete:", "cp2", "reboot-controllers(cp3 cp1)"),
		"an update is unfinished": withServers(func(d draft) { d.cp(2).Unfinished.Update = true }, "refuse:", "cp2"),
		"the manifests differ":    withServers(draft.splitManifests, "refuse:", "app/own.yaml"),
		"no boot ID":              withServers(func(d draft) { d.cp(2).BootID = "" }, "refuse: cp2"),
		"a member isn't in the file": withServers(func(d draft) { d.cp(3).Listed = false },
			"refuse:", "join", "10.10.3.2"),
		"the load balancer is the worker": withServers(func(d draft) { d.Endpoint.Balancers[0].Worker = "w1" },
			"reboot-load-balancers(lb1)", "!reboot-workers"),
	}.run(t, rebootGoal)

	goalCases{"two hosts": withServers(nil, "reboot-controllers(cp1)", "reboot-workers(w1)", "!reboot-load")}.
		run(t, Reboot{Hosts: []string{"W1", "10.10.1.2"}})
	goalCases{
		"an unknown host": withServers(nil, "refuse:", "nowhere"),
		"a host was removed during an interruption": withServers(func(d draft) {
			d.Objects.Maintenance.Reboot = kube.Reboot{Request: "ours", Updated: d.Taken}
		}, "incomplete:", "nowhere", "finish-reboot"),
	}.run(t, Reboot{Hosts: []string{"nowhere"}, Request: "ours"})
	goalCases{"a named worker is off": withServers(draft.powerOffWorker, "refuse: w1")}.
		run(t, Reboot{Hosts: []string{"w1"}})
	goalCases{
		"none needs it": withServers(nil, "!reboot", "!verify"),
		"one needs it":  withServers(func(d draft) { d.cp(2).NeedsReboot = true }, "reboot-controllers(cp2)", "!reboot-workers"),
		"one can't say": withServers(func(d draft) { d.cp(2).RebootUnknown = &health.Cause{Text: "no tool"} }, "refuse: no tool"),
	}.run(t, Reboot{IfNeeded: true})
	goalCases{"after the command, any host may need it": withServers(nil, "reboot-controllers(cp2 cp3 cp1)")}.
		run(t, Reboot{IfNeeded: true, RunsCommand: true})
}

func TestNextBatch(t *testing.T) {
	for name, c := range map[string]struct {
		workers string // ! is out of service
		size    int
		proven  bool
		want    string
	}{
		"the command isn't proven":   {"a b c", 2, false, "a"},
		"a batch":                    {"a b c", 2, true, "a b"},
		"no more while some are out": {"a! b! c", 3, true, "a b"},
		"those that are out go on":   {"a! b! c", 3, false, "a b"},
		"two marks are too many":     {"a! b!", 1, true, "a"},
	} {
		d := healthyDraft(1, 0)
		d.Workers, d.Objects.Nodes = nil, nil
		for word := range strings.FieldsSeq(c.workers) {
			n := kube.Node{Name: word[:1], Ready: true}
			if strings.Contains(word, "!") {
				n.DrainedBy = health.RebootMark
			}
			d.Workers = append(d.Workers, worker{Host: health.Host{ID: n.Name, Name: n.Name, Node: n.Name}})
			d.Objects.Nodes = append(d.Objects.Nodes, n)
		}
		batch := RebootHosts{BatchSize: c.size}.NextBatch(d.Snapshot, on(nil, d.Workers...).Hosts, c.proven)
		if got := strings.Join(Names(batch.Hosts()), " "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestARebootLeavesAHostAloneThatWasTakenOutOfServiceMeanwhile(t *testing.T) {
	for mark, leftAlone := range map[string]bool{health.MaintenanceMark: true, health.RebootMark: false} {
		s := withServers(func(d draft) { d.markAs("w1", mark) }).state()
		if w1 := (RebootHosts{BatchSize: 1}).NextBatch(s, []Host{{ID: "w1"}}, true)[0]; w1.Problem != nil != leftAlone {
			t.Errorf("%s: got %v", mark, w1.Problem)
		}
	}
}

func TestOnlyTheSameRebootContinues(t *testing.T) {
	for name, c := range map[string]struct {
		request   string
		age       time.Duration
		continues bool
	}{
		"the same":        {rebootGoal.Request, time.Hour, true},
		"other arguments": {"theirs", 0, false},
		"weeks later":     {rebootGoal.Request, 30 * 24 * time.Hour, false},
	} {
		s := withServers(func(d draft) { d.interruptReboot("cp2", "cp3") }).state()
		s.Taken = s.Taken.Add(c.age)
		goal := Reboot{Request: c.request}
		if got := goal.Progress(s); len(got.Done) > 0 != c.continues || len(goal.Booting(s)) > 0 != c.continues {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

func TestMaintenance(t *testing.T) {
	inMaintenance := func(name string) func(draft) {
		return func(d draft) { d.runUntil(StartMaintenance{Host: name}, "take-out") }
	}
	goalCases{
		"healthy":                  withServers(nil, "check: "+string(HostsCanLeave), "take-out(cp2)", "affects(cp2)"),
		"again":                    withServers(inMaintenance("cp2"), "take-out(cp2)"),
		"a worker is out":          withServers(inMaintenance("w1"), "ignored(w1)", "take-out(cp2)"),
		"a controller is out":      withServers(inMaintenance("cp3"), "refuse: cp3"),
		"the load balancer is out": withServers(inMaintenance("lb1"), "refuse: 10.10.4.10"),
		"the manifests differ":     withServers(draft.splitManifests, "refuse:", "app/own.yaml"),
	}.run(t, StartMaintenance{Host: "cp2"})

	single := func(change func(draft), want ...string) goalCase {
		return goalCase{members: 1, want: want, change: func(d draft) {
			d.addServerFacts()
			d.stop(1)
			change(d)
		}}
	}
	goalCases{
		"in service":     withServers(nil, "nothing"),
		"out of service": withServers(inMaintenance("cp1"), "seed(cp2)", "put-back(cp1)", "!stage 2"),
		"another is off": withServers(func(d draft) {
			d.markAs("cp1", health.RebootMark)
			d.powerOff(3)
		}, "put-back(cp1)"),
		"another has a new address": withServers(func(d draft) {
			d.markAs("cp1", health.MaintenanceMark)
			d.cp(3).Address = netip.MustParseAddr("10.10.9.9")
		}, "put-back(cp1)"),
		"it has a new address": withServers(func(d draft) {
			inMaintenance("cp1")(d)
			d.cp(1).Address = netip.MustParseAddr("10.10.9.9")
		}, "incomplete: cp1", "another address", "unmark", "!put-back"),
		"it has lost its data": withServers(func(d draft) { inMaintenance("cp1")(d); dropData(d.cp(1)) },
			"incomplete: cp1", "data is missing", "unmark", "!put-back"),
		"its data is damaged": withServers(func(d draft) { d.markAs("cp1", health.RebootMark); d.damage(1) },
			"incomplete: cp1", "data is damaged", "unmark", "!put-back"),
		"the API needs it": single(func(draft) {}, "start-first(cp1)", "await-api"),
		"during a recovery": single(func(d draft) { d.cp(1).Unfinished.Checkpoint = &k0s.Checkpoint{Unchanged: true} },
			"refuse:", "!start-first"),
		"its data is missing": single(func(d draft) { dropData(d.cp(1)) }, "refuse:", "!start-first"),
	}.run(t, EndMaintenance{Host: "cp1"})

	goalCases{
		"it runs, but bypasses the load balancer": withServers(func(d draft) {
			d.markAs("w1", health.MaintenanceMark)
			d.Workers[0].Bypasses = true
		}, "put-back(w1)", "affects(w1)"),
		"it has lost its certificate": withServers(func(d draft) { inMaintenance("w1")(d); d.Workers[0].LostCertificate = true },
			"incomplete: w1", "unmark", "!put-back"),
		"it was reset": withServers(func(d draft) { inMaintenance("w1")(d); d.Workers[0].Service = "absent" },
			"incomplete: w1", "unmark", "!put-back"),
	}.run(t, EndMaintenance{Host: "w1"})
}

func TestPuttingAWorkerBackFinishesItsJoin(t *testing.T) {
	d := healthyDraft(1, 0)
	d.addWorker()
	last := len(d.Workers) - 1
	if s := After(d.Snapshot, PutBack{Server{Worker: HostOf(d.Workers[last].Host)}}); !s.Workers[last].Joined() {
		t.Errorf("got %v", summarize(s))
	}
}

func TestAStartedMemberGivesAWaitingOneItsQuorum(t *testing.T) {
	d := healthyDraft(2, 0)
	d.stop(1)
	d.crash(2)
	d.cp(2).AwaitsPeers = true
	if s := After(d.Snapshot, StartControllers{one(*d.cp(1))}); !s.Controllers[0].Serving() || !s.Controllers[1].Serving() {
		t.Errorf("got %v", summarize(s))
	}
}

func TestAStartedMemberCatchesUpWithoutAQuorum(t *testing.T) {
	d := healthyDraft(4, 0)
	d.stop(1)
	d.powerOff(3, 4)
	d.changeView(func(v *etcd.View) { v.Members, v.Status.Index = v.Members[:3], 200 }, 2)
	if s := After(d.Snapshot, StartControllers{one(*d.cp(1))}); len(s.Etcd.Members) != 3 || !s.Controllers[0].Serving() {
		t.Errorf("got %v", summarize(s))
	}
}

func TestEndMaintenanceUndoesStartMaintenance(t *testing.T) {
	for _, name := range []string{"cp2", "lb1", "w1"} {
		before := withServers(nil).state()
		out := After(before, Make(before, StartMaintenance{Host: name}).Actions()...)
		back := After(out, Make(out, EndMaintenance{Host: name}).Actions()...)
		isMarked := func(server Server) bool { return server.Mark != "" }
		marked := func(s *health.Snapshot) bool { return slices.ContainsFunc(ServersOf(s, false), isMarked) }
		if marked(before) || !marked(out) || marked(back) || len(Differences(before, back)) > 0 {
			t.Errorf("%s: marked: %t, %t, %t; %q", name, marked(before), marked(out), marked(back), Differences(before, back))
		}
	}
}
