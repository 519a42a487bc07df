package plan

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

var recoverGoal = Recover{Began: time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC)}

// reboot leaves a controller whose etcd waits for a quorum, and doesn't respond until then.
func (d draft) reboot(n int) {
	d.crash(n)
	d.cp(n).AwaitsPeers = true
}

// renumber gives a controller a new address.
func (d draft) renumber(n int) {
	c := d.cp(n)
	c.Address = c.Address.Next()
	c.Addresses = []netip.Addr{c.Address}
}

// halt stops a controller like a recovery that has chosen a survivor.
func (d draft) halt(n, survivor int) {
	d.stop(n)
	c := d.cp(n)
	c.Unfinished.Checkpoint = &k0s.Checkpoint{
		EtcdCluster: 1, Member: c.Stored.Status.ID, Index: c.Stored.Status.Index, Members: c.Stored.Members,
		Survivor: draftMember(survivor).ID, Unchanged: true,
	}
}

// form makes a running controller the only member of its etcd, like a recovery that's interrupted right afterwards.
func (d draft) form(n int) {
	id := draftMember(n).ID
	d.cp(n).Unfinished.Checkpoint = &k0s.Checkpoint{Member: id, Survivor: id, Isolated: true, Members: d.Etcd.Views[id].Members}
	d.changeView(func(v *etcd.View) { v.Members = []etcd.Member{draftMember(n)} }, n)
}

// splitNetwork takes the quorum from controllers that keep running.
func (d draft) splitNetwork() {
	for id, view := range d.Etcd.Views {
		view.Status.Leader = 0
		d.Etcd.Views[id] = view
	}
}

func survivorCases() goalCases {
	survivor := func(name string) []string { return []string{"isolate-member(" + name + ")"} }
	refusal := func(text string) []string { return []string{"refuse: ", text, "!stop-all"} }
	const otherHistory = "aren't members of the same etcd cluster"
	return goalCases{
		"only one responds": {3, 0, func(d draft) { d.reinstall(1); d.powerOff(3) }, survivor("cp2")},
		"most recent data":  {5, 0, func(d draft) { d.setIndex(2, 101); d.powerOff(3, 4, 5) }, survivor("cp2")},
		"equal data":        {5, 0, func(d draft) { d.powerOff(3, 4, 5) }, survivor("cp1")},
		"damaged data":      {5, 0, func(d draft) { d.crash(1); d.powerOff(3, 4, 5) }, survivor("cp2")},
		"network failure":   {3, 0, func(d draft) { d.powerOff(3); d.splitNetwork() }, refusal("2 of 3 etcd members")},
		"stopped":           {5, 0, func(d draft) { d.stop(2); d.powerOff(3, 4, 5) }, refusal("k0s is stopped on cp2.")},
		"no data":           {0, 1, nil, refusal("--from-backup")},
		"only damaged data": {1, 0, func(d draft) { d.crash(1) }, refusal("etcd doesn't start on cp1: see `journalctl")},
		"all are lost":      {2, 0, func(d draft) { d.powerOff(1, 2) }, refusal("cp2: no route")},

		"a restore hasn't finished": {1, 0, func(d draft) {
			d.reboot(1)
			d.moveTo(1, "10.10.9.9")
			d.cp(1).Unfinished.Checkpoint = &k0s.Checkpoint{Restoring: true, Backup: []byte{1}, Unchanged: true}
		}, refusal("--from-backup")},
		"only a removed member is left": {2, 0, func(d draft) {
			d.reboot(2)
			d.cp(2).Stored.Members = []etcd.Member{draftMember(1)}
			d.powerOff(1)
		}, refusal("--from-backup")},
		"all have moved": {3, 0, func(d draft) {
			d.setIndex(2, 101)
			d.renumber(1)
			d.renumber(2)
			d.splitNetwork()
		}, []string{"allow-syncer", "isolate-member(cp2)", "write-address(cp2)", "start-first", "add-survivor"}},
		"moved and rebooted": {3, 0, func(d draft) {
			d.setIndex(2, 101)
			d.renumber(1)
			d.renumber(2)
			d.crash(2)
			d.powerOff(3)
		}, survivor("cp2")},
		"rebooted":              {3, 0, func(d draft) { d.powerOff(2, 3); d.reboot(1) }, survivor("cp1")},
		"a quorum has rebooted": {3, 0, func(d draft) { d.powerOff(3); d.reboot(1) }, refusal("can't reach each other")},

		"interrupted":                  {5, 0, func(d draft) { d.halt(1, 2); d.halt(2, 2); d.powerOff(3, 4, 5) }, survivor("cp2")},
		"only the other one is halted": {5, 0, func(d draft) { d.setIndex(2, 101); d.halt(1, 2); d.powerOff(3, 4, 5) }, survivor("cp2")},
		"newer data has returned":      {5, 0, func(d draft) { d.setIndex(2, 101); d.halt(1, 1); d.powerOff(3, 4, 5) }, survivor("cp2")},
		"enough members have returned": {3, 0, func(d draft) { d.halt(1, 1); d.powerOff(3) }, refusal("k0s is stopped on cp1.")},
		"too late for them to return": {3, 0, func(d draft) {
			d.halt(2, 2)
			d.cp(2).Unfinished.Checkpoint.Isolated = true
			d.powerOff(3)
		}, survivor("cp2")},
		"the survivor has run since": {3, 0, func(d draft) {
			d.halt(1, 1)
			d.cp(1).Unfinished.Checkpoint.Unchanged = false
			d.powerOff(3)
		}, refusal("k0s is stopped on cp1.")},
		"the survivor is lost": {5, 0, func(d draft) { d.halt(1, 2); d.powerOff(2, 3, 4, 5) }, refusal("k0s is stopped on cp1.")},
		"the survivor doesn't start": {5, 0, func(d draft) {
			d.halt(1, 2)
			d.halt(2, 2)
			d.cp(2).Service, d.cp(2).Unfinished.Checkpoint.Unchanged = "active", false
			d.powerOff(3, 4, 5)
		}, refusal("etcd doesn't start on cp2")},
		"an old checkpoint says survivor": {5, 0, func(d draft) {
			d.cp(1).Unfinished.Checkpoint = &k0s.Checkpoint{Member: draftMember(1).ID, Survivor: draftMember(1).ID, Index: 999}
			d.setIndex(2, 101)
			d.powerOff(3, 4, 5)
		}, survivor("cp2")},
		"an old checkpoint says excluded": {3, 0, func(d draft) {
			d.cp(1).Unfinished.Checkpoint = &k0s.Checkpoint{Survivor: draftMember(2).ID}
			d.powerOff(2, 3)
		}, survivor("cp1")},
		"data from before a restore": {5, 0, func(d draft) {
			d.changeView(func(v *etcd.View) { v.Status.Cluster++ }, 2)
			d.powerOff(3, 4, 5)
		}, refusal(otherHistory)},
		"halted since before a restore": {5, 0, func(d draft) {
			d.halt(1, 1)
			d.cp(1).Unfinished.Checkpoint.EtcdCluster++
			d.powerOff(3, 4, 5)
		}, refusal(otherHistory)},
		"data from before a recovery": {5, 0, func(d draft) {
			d.changeView(func(v *etcd.View) { v.Members = v.Members[1:] }, 2)
			d.powerOff(3, 4, 5)
		}, refusal(otherHistory)},
		"a failed member has data from before a recovery": {5, 0, func(d draft) {
			d.changeView(func(v *etcd.View) { v.Members = v.Members[1:] }, 2)
			d.crash(1)
			d.powerOff(3, 4, 5)
		}, refusal(otherHistory)},
		"the chosen survivor is lost, and the user has started another controller": {3, 0, func(d draft) {
			d.halt(2, 1)
			d.powerOff(1, 3)
			d.cp(2).Service, d.cp(2).AwaitsPeers = "active", true
		}, []string{"isolate-member(cp2)"}},
		"the survivor has continued alone and failed, and a previous member is back": {3, 0, func(d draft) {
			d.powerOff(3)
			d.form(1)
			d.crash(1)
		}, []string{"refuse", "cp1", "!isolate-member"}},
		"the survivor has continued alone, and has a new address": {3, 0, func(d draft) {
			d.powerOff(2, 3)
			d.form(1)
			d.crash(1)
			d.renumber(1)
		}, []string{"isolate-member(cp1)", "write-address(cp1)"}},
		"two interrupted recoveries have different survivors": {3, 0, func(d draft) {
			d.powerOff(3)
			d.form(1)
			d.form(2)
		}, []string{"refuse", "cp1", "cp2"}},
	}
}

func TestRecoverChoosesTheSurvivor(t *testing.T) { survivorCases().run(t, recoverGoal) }

func recoverCases() goalCases {
	twoOfFive := func(d draft) { d.powerOff(3, 4, 5) }
	failSSH := func(cause health.Cause) func(draft) {
		return func(d draft) { d.powerOff(2, 3); d.cp(2).SSH = &cause }
	}
	return goalCases{
		"healthy":         {3, 0, nil, []string{"nothing"}},
		"one has failed":  {3, 0, func(d draft) { d.powerOff(3) }, []string{"nothing"}},
		"another cluster": {3, 0, func(d draft) { d.cp(3).CA = "other" }, []string{"refuse: cp3: it belongs to a different"}},
		"the survivor of an earlier recovery is back": {2, 0, func(d draft) {
			d.halt(1, 1)
			d.cp(1).Unfinished.Checkpoint.Isolated = true
			d.form(2)
		}, []string{"incomplete: ", "ha eject cp1", "delete-checkpoints(cp2)", "!reset"}},
		"one survivor": {3, 0, func(d draft) { d.powerOff(2, 3) }, []string{
			"ignored(cp2 cp3)", string(SurvivorCanTakeOver), string(RolesMatch), "stop-all(cp1)", "route-to-survivor",
			"copy-data(cp1)", "isolate-member(cp1)", "affects(cp2 cp3)", "start-first(cp1)", "await-api", "delete-objects",
			"verify", "delete-checkpoints(cp1)", "!reset", "!write-address", "!stage 2",
		}},
		"two survivors": {5, 0, twoOfFive, []string{
			"stop-all(cp2 cp1)", "isolate-member(cp1)", "affects(cp3 cp4 cp5)", "keep-data(cp2)", "reset(cp2)",
			"write-checkpoint(cp1)", "stage 2", "ignored(cp3 cp4 cp5)", "join(cp2)", "delete-checkpoints(cp1)",
		}},
		"a new host joins without a reset": {3, 0, func(d draft) { d.reinstall(2); d.powerOff(3) },
			[]string{"stop-all(cp1)", "stage 2", "join(cp2)", "!reset"}},

		"a host refuses the login": {3, 0, failSSH(health.Cause{Kind: health.Failed, Text: "cp2: wrong key"}),
			[]string{"refuse: cp2: wrong key"}},
		"only a host's API server responds": {3, 0, func(d draft) { d.powerOff(2, 3); d.cp(2).Serves = true },
			[]string{"refuse: cp2", "it isn't lost"}},
		"a host has just stopped responding": {3, 0, failSSH(health.Cause{Kind: health.Unreachable, Text: "cp2", Connected: true}),
			[]string{"refuse: cp2"}},
		"a survivor isn't in the file": {5, 0, func(d draft) { twoOfFive(d); d.cp(2).Listed = false },
			[]string{"refuse: the member cp2"}},

		"the survivor already works": {5, 0, func(d draft) { twoOfFive(d); d.halt(1, 2); d.form(2) },
			[]string{"seed(cp2)", "keep-data(cp1)", "reset(cp1)", "join(cp1)", "!stop-all", "!isolate-member"}},
		"a host has returned since": {5, 0, func(d draft) { twoOfFive(d); d.stop(2); d.form(1) },
			[]string{"delete-objects", "!keep-data", "!reset", "!join"}},
		"others have joined since": {3, 0, func(d draft) {
			d.form(1)
			d.changeView(func(v *etcd.View) { v.Members = d.cp(1).Unfinished.Checkpoint.Members }, 1)
		}, []string{"nothing"}},
		"the checkpoint is about another member": {3, 0, func(d draft) { d.powerOff(2, 3); d.form(1); d.cp(1).Unfinished.Checkpoint.Member++ },
			[]string{"nothing"}},
		"the quorum has returned": {3, 0, func(d draft) { d.halt(1, 1) }, []string{"nothing"}},
		"it has returned too late": {3, 0, func(d draft) { d.halt(1, 1); d.cp(1).Unfinished.Checkpoint.Isolated = true },
			[]string{"refuse", "eject", "cp1"}},
		"two control planes": {3, 0, func(d draft) { d.form(1) }, []string{"refuse", "a quorum of their own on cp2"}},
		"the connection to a reset host is lost": {5, 0, func(d draft) {
			twoOfFive(d)
			d.runUntil(recoverGoal, "write-checkpoint")
			d.powerOff(2)
			d.cp(2).SSH.Connected = true
		}, []string{"refuse: cp2"}},
		"a reset host is lost for good": {5, 0, func(d draft) {
			twoOfFive(d)
			d.runUntil(recoverGoal, "write-checkpoint")
			d.powerOff(2)
		}, []string{"nothing"}},
		"the next run only adds the other survivors": {5, 0, func(d draft) {
			twoOfFive(d)
			d.runUntil(recoverGoal, "write-checkpoint")
			*d.cp(3) = *healthyDraft(0, 3).cp(3)
		}, []string{"ignored(cp3 cp4 cp5)", "join(cp2)", "!stop-all", "!stage 2"}},
		"interrupted after the survivor has got its new address": {3, 0, func(d draft) {
			d.powerOff(2, 3)
			d.form(1)
			d.renumber(1)
			c := d.cp(1)
			c.PeerAddress = c.Address
			d.changeView(func(v *etcd.View) { v.Members[0].PeerURLs = []string{"https://" + etcd.PeerAt(c.Address)} }, 1)
		}, []string{"add-survivor", "verify", "!write-address"}},
	}
}

func TestRecoverPlan(t *testing.T) { recoverCases().run(t, recoverGoal) }

// The lost members may be back, so starting the previous members again could start a second control plane.
func TestRecoverOnlyRollsBackItsFirstRun(t *testing.T) {
	d := healthyDraft(5, 0)
	d.powerOff(3, 4, 5)
	for _, want := range [][]string{{"cp2", "cp1"}, {}} {
		stop, found := Find[StopControllers](Make(d.Snapshot, recoverGoal))
		if got := Names(stop.Rollback); !found || !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		d.runUntil(recoverGoal, "stop-all")
	}
}

func TestLostMayHaveQuorum(t *testing.T) {
	for _, c := range []struct {
		voters, lost int
		want         bool
	}{{3, 2, true}, {3, 1, false}, {5, 3, true}, {5, 2, false}, {1, 0, false}} {
		a := ForceNewCluster{Checkpoint: k0s.Checkpoint{Members: make([]etcd.Member, c.voters)}, Lost: make([]etcd.Member, c.lost)}
		if got := a.LostMayHaveQuorum(); got != c.want {
			t.Errorf("%d of %d lost: got %v", c.lost, c.voters, got)
		}
	}
}

// The time names the copy of the survivor's data, which the next run must not replace.
func TestRecoverKeepsTheTimeOfItsFirstRun(t *testing.T) {
	d := healthyDraft(3, 0)
	d.powerOff(2, 3)
	d.runUntil(recoverGoal, "isolate-member")
	copyData, _ := Find[CopyData](Make(d.Snapshot, Recover{Began: recoverGoal.Began.Add(time.Hour)}))
	if !copyData.Began.Equal(recoverGoal.Began) {
		t.Errorf("got %s", copyData.Began)
	}
}

func TestRecoverDoesntRollBackAControllerWithoutData(t *testing.T) {
	d := healthyDraft(3, 0)
	d.powerOff(3)
	d.stop(2)
	dropData(d.cp(2))
	if stop, _ := Find[StopControllers](Make(d.Snapshot, recoverGoal)); len(stop.Hosts) != 2 || len(stop.Rollback) != 1 {
		t.Errorf("it stops %v, and starts %v again", stop.Hosts, stop.Rollback)
	}
}
