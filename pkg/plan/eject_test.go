package plan

import (
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// addObjects gives each member a Node and an EtcdMember.
func (d draft) addObjects() {
	for _, m := range d.Etcd.Members {
		d.Objects.Nodes = append(d.Objects.Nodes, kube.Node{Name: m.Name, Ready: true, ControlPlane: true})
		d.Objects.EtcdMembers = append(d.Objects.EtcdMembers, kube.EtcdMember{
			Name: m.Name, PeerAddress: netip.MustParseAddr(m.PeerHost()), MemberID: fmt.Sprintf("%x", m.ID), Joined: true,
		})
	}
}

// ejectGoal returns the goal that ha eject builds from its argument.
func ejectGoal(s *health.Snapshot, argument string, o EjectOptions) Eject {
	if argument == "w1" {
		return Eject{Target{Argument: "w1", Name: "w1", Worker: true, HostID: "w1", Listed: true, Node: "w1"}, o}
	}
	target, err := FindTarget(s, argument, netip.Addr{}, o.Replacement)
	if err != nil {
		panic(err)
	}
	return Eject{target, o}
}

// ejectCase is like goalCase. The cluster file also has one new controller, which can be the replacement.
type ejectCase struct {
	members  int
	argument string
	options  EjectOptions
	change   func(draft)
	want     []string
}

func (c ejectCase) goalCase() goalCase {
	return goalCase{members: c.members, newHosts: 1, want: c.want, change: func(d draft) {
		if d.addObjects(); c.change != nil {
			c.change(d)
		}
	}}
}

// interrupted returns a change that runs a part of ha eject cp3.
func interrupted(o EjectOptions, after string) func(draft) {
	return func(d draft) { d.runUntil(ejectGoal(d.Snapshot, "cp3", o), after) }
}

func haveOwnManifest(d draft) {
	d.cp(1).Workloads.Manifests = &k0s.Manifests{Stacks: []string{"app"}, Files: map[string]string{"app/a.yaml": "1"}}
}

func ejectCases() map[string]ejectCase {
	type want = []string
	none, single, unhealthy := EjectOptions{}, EjectOptions{AllowSingle: true}, EjectOptions{AllowUnhealthy: true}
	by := func(name string) EjectOptions { return EjectOptions{Replacement: name} }
	off := func(controllers ...int) func(draft) { return func(d draft) { d.powerOff(controllers...) } }
	stopped := func(controllers ...int) func(draft) { return func(d draft) { d.stop(controllers...) } }
	inMaintenance := func(d draft) { d.Objects.EtcdMembers[1].DrainedBy = health.MaintenanceMark }
	check := func(c Check) string { return "check: " + string(c) }
	return map[string]ejectCase{
		"the survivor keeps the previous members from running": {4, "cp1", single, func(d draft) {
			d.changeView(func(v *etcd.View) { v.Members = []etcd.Member{draftMember(1), draftMember(4)} }, 1, 4)
			d.changeView(func(v *etcd.View) { v.Members = v.Members[:3] }, 2, 3)
			d.crash(2, 3)
		}, want{"refuse: cp2: found the data", "refuse: cp3: found the data"}},
		"so does a survivor that a second recovery has removed": {5, "cp1", none, func(d draft) {
			d.changeView(func(v *etcd.View) { v.Members = []etcd.Member{draftMember(1), draftMember(5)} }, 1)
			d.changeView(func(v *etcd.View) { v.Members = v.Members[:4] }, 2, 3, 4)
			d.changeView(func(v *etcd.View) { v.Members = []etcd.Member{draftMember(5)} }, 5)
			d.crash(1, 2, 3, 4)
		}, want{"refuse: cp2: found the data", "refuse: cp4: found the data"}},
		"one of three stops first": {3, "cp3", none, nil, want{
			check(ControllerCanBeReset), check(BalancersCanDrain), check(SnapshotCanBeSaved), check(NodeCanBeDrained),
			check(EntryCanBeRemoved), "snapshot", "announce-removal", "drain-load-balancer", "move-leader", "drain-node",
			"await-quiet", "stop-controller(cp3)", "remove-member", "disable-controller(cp3)", "close-connections",
			"remove-backups(cp3)", "reset(cp3)", "remove-from-load-balancer", "update-configmap", "record-removal",
			"remove-from-file", "delete-objects", "verify-removal", "!stage 2", "!keep-data", "!save-address", "!update-peers",
		}},
		"one of two leaves etcd first": {2, "cp2", single, nil, want{
			"drain-node", "end-connections(cp2)", "remove-member", "stop-controller(cp2)", "disable-controller",
		}},
		"one of two needs a flag":       {2, "cp2", none, nil, want{"refuse", "--allow-single"}},
		"stopped one of two":            {2, "cp2", single, stopped(2), want{"refuse", "!remove-member"}},
		"the last controller":           {1, "cp1", single, nil, want{"refuse", "last voting member", "!remove-member"}},
		"the seed is another one":       {3, "cp1", none, nil, want{"seed(cp2)"}},
		"stopped":                       {3, "cp3", none, stopped(3), want{"warn", "reset(cp3)", "!drain-node", "!await-quiet"}},
		"another one is dead":           {3, "cp3", none, off(2), want{"refuse", "cp2", "lose its quorum"}},
		"another one is stopped":        {3, "cp3", unhealthy, stopped(2), want{"refuse", "cp2", "lose its quorum"}},
		"another one is a learner":      {3, "cp3", none, func(d draft) { d.addLearner(4) }, want{"refuse", "learner"}},
		"another one is out of service": {3, "cp3", none, inMaintenance, want{"refuse", "cp2 is out of service"}},
		"it's dead, and another one is out of service": {5, "cp3", none, func(d draft) { inMaintenance(d); d.powerOff(3) }, want{
			"ignored(cp2 cp6)", "remove-member",
		}},
		"the seed is in service": {5, "cp1", none, func(d draft) { inMaintenance(d); d.powerOff(1) }, want{"seed(cp3)"}},
		"HAProxy has no other server": {3, "cp3", none, func(d draft) {
			d.stop(3)
			d.forwardOnlyTo(3)
		}, want{"remove-from-load-balancer", "drain-load-balancer", "remove-member"}},
		"only working members get new peers": {5, "cp3", unhealthy, func(d draft) { d.Endpoint.Unicast = true; d.stop(3, 4) }, want{
			"ignored(cp4 cp6)", "update-peers(cp1 cp2 cp5)",
		}},
		"it's out of service":                {3, "cp2", none, inMaintenance, want{"announce-removal"}},
		"two are dead":                       {5, "cp3", none, off(3, 5), want{"refuse", "cp5", "--allow-unhealthy"}},
		"two are dead, with the flag":        {5, "cp3", unhealthy, off(3, 5), want{"tolerated(cp5)", "remove-member", "affects(cp5"}},
		"the flag isn't for healthy members": {5, "cp2", unhealthy, off(5), want{"refuse", "cp5"}},
		"a new host is unreachable":          {3, "cp3", none, off(4), want{"ignored(cp4)", "remove-member"}},
		"dead": {3, "cp3", none, off(3), want{
			check(TargetIsDown), "remove-member", "close-connections", "remove-from-file", "delete-objects",
			"!drain-node", "!stop-controller", "!reset(",
		}},
		"only SSH fails": {3, "cp3", EjectOptions{AllowUnreachable: true}, func(d draft) { d.loseSSH(3) }, want{
			"drain-node", "remove-member", "!" + check(TargetIsDown), "!stop-controller", "!reset(",
		}},
		"a learner":                      {2, "c3", none, func(d draft) { d.addLearner(3) }, want{"remove-member", "!end-connections"}},
		"another API server isn't ready": {3, "cp3", none, func(d draft) { d.cp(2).API = &health.Cause{Text: "broken"} }, want{"refuse", "cp2"}},
		"an upgrade":                     {3, "cp3", none, func(d draft) { d.Objects.Upgrade = &health.Upgrade{} }, want{"refuse", "upgrade"}},
		"an alarm": {3, "cp3", none, func(d draft) {
			d.changeView(func(v *etcd.View) { v.Status.Alarms = []etcd.Alarm{{Member: 0xc1, Type: etcd.NoSpace}} }, 1)
		}, want{"refuse", "!remove-member"}},
		"different manifests":                {3, "cp3", none, haveOwnManifest, want{"refuse", "app/a.yaml"}},
		"different manifests, but it's dead": {3, "cp3", none, func(d draft) { haveOwnManifest(d); d.powerOff(3) }, want{"warn", "app/a.yaml"}},
		"all flags that skip something": {3, "cp3", EjectOptions{KeepData: true, SkipDrain: true, SkipSnapshot: true}, nil, want{
			"disable-controller(cp3)", "!reset(", "!drain-node", "!snapshot",
		}},
		"unicast":             {3, "cp3", none, func(d draft) { d.Endpoint.Unicast = true }, want{"reset(cp3)", "update-peers(cp1 cp2"}},
		"someone else's mark": {3, "cp3", none, func(d draft) { d.Objects.EtcdMembers[2].DrainedBy = "anna" }, want{"!announce-removal"}},
		"not in the file": {3, "cp3", none, func(d draft) { d.cp(3).Listed = false }, want{
			"save-address", "remove-member", "reset(cp3)", "!remove-from-file",
		}},
		"interrupted after its member was removed": {3, "cp3", none, interrupted(none, "remove-member"), want{
			"stop-controller(cp3)", "reset(cp3)", "delete-objects", "!snapshot", "!remove-member", "!keep-data",
		}},
		"a recovery has removed two members": {5, "cp3", none, func(d draft) {
			d.stop(3, 4)
			d.changeView(func(v *etcd.View) { v.Members = []etcd.Member{draftMember(1), draftMember(2), draftMember(5)} }, 1, 2, 5)
			d.Objects.EtcdMembers = nil
		}, want{"ignored(cp4 cp6)", "keep-data(cp3)", "reset(cp3)", "!remove-member"}},
		"an interrupted recovery has left its objects": {3, "cp3", none, func(d draft) {
			d.stop(3)
			d.changeView(func(v *etcd.View) { v.Members = v.Members[:2] }, 1, 2)
		}, want{"keep-data(cp3)\n  affects(cp3)", "reset(cp3)", "!announce-removal"}},
		"it has the data of an abandoned recovery": {3, "cp3", none, func(d draft) {
			d.stop(3)
			d.cp(3).Stored.Status.ID = 0xd3
		}, want{"remove-member", "keep-data(cp3)", "reset(cp3)"}},
		"it's the survivor of an abandoned recovery": {3, "cp3", none, func(d draft) {
			d.stop(3)
			d.cp(3).Stored.Members = []etcd.Member{draftMember(3)}
		}, want{"remove-member", "keep-data(cp3)", "reset(cp3)"}},
		"it may run any member": {3, "renamed", none, func(d draft) {
			d.crash(3)
			c := d.cp(3)
			c.ID, c.Name, c.Stored, c.Address = "renamed", "renamed", nil, netip.MustParseAddr("10.10.9.9")
		}, want{"refuse", "which etcd member"}},

		"replace a healthy one": {3, "cp1", by("cp4"), nil, want{
			"stage 1", "seed(cp2)", check(RoutesAreOpen), check(NodeCanBeDrained), "join(cp4)", "stage 2", "seed(cp2)",
			"add-to-load-balancer", "add-to-file", "drain-load-balancer", "stop-controller(cp1)", "remove-member",
			"reset(cp1)", "remove-from-load-balancer", "remove-from-file", "delete-objects", "hooks-after(cp4)",
			"!stage 3",
		}},
		"replace a dead one": {3, "cp3", by("cp4"), off(3), want{
			"stage 1", check(TargetIsDown), check(RoutesAreOpen), "remove-member", "stage 2", "join(cp4)", "stage 3",
			"add-to-load-balancer", "add-to-file", "remove-from-file", "delete-objects",
		}},
		"replace a stopped one": {3, "cp3", by("cp4"), stopped(3), want{
			"remove-member", "disable-controller(cp3)", "stage 2", "join(cp4)", "stage 3", "reset(cp3)",
		}},
		"replace a dead one without an address": {3, "cp3", by("cp4"), func(d draft) {
			d.powerOff(3)
			d.cp(3).Address = netip.Addr{}
		}, want{"remove-member", "join(cp4)", "remove-from-file"}},
		"replace one that isn't in the file": {3, "cp3", by("cp4"), func(d draft) { d.cp(3).Listed = false }, want{
			"drain-node", "remove-member", "join(cp4)", "reset(cp3)",
		}},
		"replace one of two": {2, "cp2", by("cp3"), nil, want{"join(cp3)", "stop-controller(cp2)", "remove-member"}},
		"replace the only one": {1, "cp1", EjectOptions{Replacement: "cp2", AllowSingle: true}, nil, want{
			"seed(cp1)", "join(cp2)", "stage 2", "seed(cp2)", "remove-member", "stop-controller(cp1)",
		}},
		"the peers are updated at the end": {3, "cp3", by("cp4"), func(d draft) { d.Endpoint.Unicast = true }, want{
			"reset(cp3)", "update-peers(cp1 cp2 cp4)", "!update-peers(cp1 cp2 cp3",
		}},
		"the later removal needs a flag":    {1, "cp1", by("cp2"), nil, want{"refuse", "--allow-single", "!stage 2"}},
		"the later removal loses workloads": {3, "cp3", by("cp4"), haveOwnManifest, want{"refuse", "app/a.yaml", "!stage 2"}},
		"the later join finds two versions": {3, "cp3", by("cp4"), func(d draft) {
			d.powerOff(3)
			d.cp(2).Version = "v1.35.1+k0s.0"
		}, want{"refuse", "v1.35.1", "!stage 2"}},
		"the replacement is unreachable":         {3, "cp3", by("cp4"), off(4), want{"refuse: cp4", "!stage 2"}},
		"it's unreachable, and so is the target": {3, "cp3", by("cp4"), off(3, 4), want{"refuse: cp4", "!stage 2"}},
		"another one is dead, too":               {3, "cp3", by("cp4"), off(2), want{"refuse: cp2", "!stage 2"}},
		"the replacement is the target":          {3, "cp3", by("cp3"), nil, want{"refuse", "is the controller to remove"}},
		"the replacement has the same name": {3, "10.10.3.2", by("cp4"), func(d draft) { d.cp(4).Name = "cp3" }, want{
			"refuse", "same name",
		}},
		"the replacement has joined": {3, "cp3", by("cp4"), interrupted(by("cp4"), "join"), want{
			"add-to-load-balancer", "remove-member", "!stage 2",
		}},
		"nothing is left of the target": {3, "cp9", by("cp3"), nil, want{"add-to-file", "!remove-member", "!reset("}},

		"a worker": {3, "w1", none, nil, want{
			check(WorkerCanBeReset), "drain-node(w1)", "stop-worker(w1)", "reset(w1)", "record-removal", "remove-from-file",
			"delete-objects", "!remove-member",
		}},
		"a worker keeps its data":   {3, "w1", EjectOptions{KeepData: true}, nil, want{"stop-worker(w1)", "!reset("}},
		"a worker runs without SSH": {3, "w1", none, draft.powerOffWorker, want{"refuse", "--allow-unreachable"}},
		"the same, with the flag":   {3, "w1", EjectOptions{AllowUnreachable: true}, draft.powerOffWorker, want{"drain-node", "!stop-worker"}},
		"a worker is dead": {3, "w1", none, func(d draft) { d.powerOffWorker(); d.Objects.Nodes[0].Ready = false }, want{
			"delete-objects", "!drain-node", "!reset(",
		}},
	}
}

func TestEjectPlan(t *testing.T) {
	for name, c := range ejectCases() {
		goalCases{name: c.goalCase()}.run(t, ejectGoal(c.goalCase().state(), c.argument, c.options))
	}
}

func TestEjectIgnoresTheListOfARemovedMember(t *testing.T) {
	c := ejectCase{members: 4, want: []string{"remove-member"}, change: func(d draft) {
		d.changeView(func(v *etcd.View) { v.Members = v.Members[:3] }, 1, 2, 3)
		d.changeView(func(v *etcd.View) {
			v.Members = append(slices.Clone(v.Members), draftMember(6), draftMember(7), draftMember(8), draftMember(9))
		}, 4)
	}}.goalCase()
	goalCases{"it has no quorum": c}.run(t, ejectGoal(c.state(), "cp3", EjectOptions{}))
}

// The command is killed after any action. The next run finds its target again, and finishes without new consequences.
func TestEjectContinuesAfterAnyAction(t *testing.T) {
	for name, c := range ejectCases() {
		state := c.goalCase().state()
		goal := ejectGoal(state, c.argument, c.options)
		whole := Make(state, goal)
		if !reflect.DeepEqual(state, c.goalCase().state()) {
			t.Errorf("%s: planning has changed the state", name)
		}
		if len(whole[0].Problems) > 0 {
			continue
		}
		actions := whole.Actions()
		want := After(state, actions...)
		for i, a := range actions {
			now := After(state, actions[:i+1]...)
			if target, err := FindTarget(now, c.argument, netip.Addr{}, c.options.Replacement); err == nil && target.HostID != "" {
				goal.Target = target
			}
			rest := Make(now, goal)
			wrong := Differences(After(now, rest.Actions()...), want)
			if len(rest[0].Problems) > 0 || len(wrong) > 0 || len(rest.Unseen(whole)) > 0 {
				t.Errorf("%s, after %s: %v %v\n%s", name, a.Describe().ID, wrong, rest.Unseen(whole), outlinePlan(rest))
			}
		}
	}
}

// Something happens after the user has confirmed the plan.
func TestEjectNoticesChanges(t *testing.T) {
	for name, change := range map[string]func(draft){
		"another member fails": func(d draft) { d.powerOff(6) },
		"the host comes back":  func(d draft) { *d.cp(3) = *healthyDraft(7, 0).cp(3) },
		"another command has replaced the member": func(d draft) {
			for id, view := range d.Etcd.Views {
				view.Members = slices.Clone(view.Members)
				view.Members[2].ID = 0xd3
				d.Etcd.Views[id] = view
			}
			d.elect()
		},
	} {
		d := healthyDraft(7, 0)
		d.powerOff(3, 5)
		goal := ejectGoal(d.Snapshot, "cp3", EjectOptions{AllowUnhealthy: true})
		confirmed := Make(d.Snapshot, goal)
		change(d)
		if p := Make(d.Snapshot, goal); len(confirmed[0].Problems) > 0 || len(p[0].Problems)+len(p.Unseen(confirmed)) == 0 {
			t.Errorf("%s:\n%s", name, outlinePlan(p))
		}
	}
}

func TestStopTargetRefusesIfOnlyTwoVotersAreLeft(t *testing.T) {
	stop := StopTarget{Removal{Target: Target{Member: draftMember(2)}, EjectOptions: EjectOptions{AllowSingle: true}}}
	for voters, refuses := range map[int]bool{2: true, 3: false} {
		if problems := stop.CheckEtcd(healthyDraft(voters, 0).Etcd); (len(problems) > 0) != refuses {
			t.Errorf("%d voters: got %v", voters, problems)
		}
	}
}
