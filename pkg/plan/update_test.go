package plan

import (
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

const nextVersion = "v1.37.0+k0s.0"

// withDrift returns a case with three members that have the settings in the cluster file, until change is called.
func withDrift(change func(draft), want ...string) goalCase {
	return withServers(func(d draft) {
		d.eachDrift(func(drift *health.Drift) {
			drift.Version, drift.Running, drift.InstallsCharts = draftVersion, true, true
		})
		if change != nil {
			change(d)
		}
	}, want...)
}

func (d draft) eachDrift(change func(*health.Drift)) {
	for i := range d.Controllers {
		change(&d.Controllers[i].Drift)
	}
	change(&d.Workers[0].Drift)
}

var aSetting = []string{"a setting"}

func (d draft) changeSettings() {
	d.eachDrift(func(drift *health.Drift) { drift.Changes, drift.Repairable = aSetting, true })
}

func (d draft) changeVersion() {
	d.Objects.Nodes[0].Version = "v1.36.3+k0s"
	d.eachDrift(func(drift *health.Drift) { drift.Changes, drift.Upgrade = []string{"k0s"}, nextVersion })
}

func (d draft) failAPI(controllers ...int) {
	for _, n := range controllers {
		d.cp(n).API = &health.Cause{Kind: health.Failed, Text: "connection refused"}
	}
}

func (d draft) expire(controllers ...int) {
	for _, n := range controllers {
		d.cp(n).Certificates = []k0s.Certificate{{File: "etcd/peer.crt", Expires: d.Taken.Add(-time.Hour)}}
	}
	d.crash(controllers...)
}

func (d draft) fillEtcd(quota int64) {
	d.Drift.Quota = quota
	d.changeView(func(v *etcd.View) {
		v.Status.Alarms = []etcd.Alarm{{Member: draftMember(1).ID, Type: etcd.NoSpace}}
		v.Status.DBSize, v.Status.DBQuota = 64<<20-4096, 64<<20 // etcd has refused a write that wouldn't fit
	}, 1, 2, 3)
}

func (d draft) moveTo(n int, address string) {
	c := d.cp(n)
	c.Address = netip.MustParseAddr(address)
	c.Addresses = []netip.Addr{c.Address}
}

// both returns a function that calls the changes in this order.
func both(first, second func(draft)) func(draft) {
	return func(d draft) {
		first(d)
		second(d)
	}
}

// updating is Apply without the stages that add and remove hosts.
type updating struct{}

func (updating) next(s *health.Snapshot) Stage {
	if stage, needed := (Apply{}).repair(s); needed {
		return stage
	}
	stage := Apply{}.update(s)
	stage.Diffs = diffsOf(s)
	return stage
}

func updateCases() goalCases {
	failure := &health.Cause{Kind: health.Failed, Text: "the reason"}
	return goalCases{
		"nothing differs": withDrift(nil, "check:", "!update-", "!verify"),
		"settings": withDrift(draft.changeSettings,
			"update-controllers(cp2 cp3 cp1)", "update-workers(w1)", "verify", "!stage-k0s", "!save-backup"),
		"a new version": withDrift(draft.changeVersion,
			"stage-k0s(cp1 cp2 cp3 w1)", "save-backup", "update-controllers", "update-workers(w1)", "affects(w1)", "affects(w1)"),
		"the upgrade has begun": withDrift(both(draft.changeVersion, func(d draft) { applySettings(&d.cp(2).Host) }),
			"stage-k0s(cp1 cp3 w1)", "!save-backup"),
		"the upgrade was interrupted": withDrift(both(draft.changeVersion, func(d draft) { d.cp(2).Unfinished.Update = true }),
			"!save-backup"),
		"broken controllers come first": withDrift(both(draft.changeSettings, func(d draft) {
			d.cp(1).Unfinished.Update, d.cp(3).Running = true, false
		}), "update-controllers(cp1 cp3 cp2)"),
		"k0s's leader comes last": withDrift(both(draft.changeSettings, func(d draft) { d.cp(2).K0sLeader = true }),
			"update-controllers(cp3 cp1 cp2)"),
		"a setting for workers": withDrift(func(d draft) { d.Drift.Changes, d.Drift.WorkerConfig = aSetting, true },
			"mark-kubelets", "update-clusterconfig", "update-workers(w1)", "!update-controllers"),
		"a kubelet has missed its restart": withDrift(func(d draft) {
			d.Objects.Nodes[len(d.Objects.Nodes)-1].AwaitsRestart = true
		}, "update-workers(w1)", "!mark-kubelets", "!update-controllers"),
		"only labels": withDrift(func(d draft) { d.Workers[0].Drift.NodeChanges = aSetting }, "update-nodes(w1)", "!update-workers"),

		"a worker is off": withDrift(both(draft.changeSettings, draft.powerOffWorker),
			"warn: w1", "update-controllers", "!update-workers", "!incomplete"),
		"a worker is stopped": withDrift(both(draft.changeSettings, func(d draft) { d.Workers[0].Service = "inactive" }),
			"tolerated(w1)", "!update-workers"),
		"a worker was stopped by an update": withDrift(both(draft.changeSettings, func(d draft) {
			d.Workers[0].Service, d.Workers[0].Unfinished.Update = "inactive", true
		}), "update-workers(w1)"),
		"a worker is in maintenance": withDrift(both(draft.changeSettings, func(d draft) { d.markAs("w1", health.MaintenanceMark) }),
			"ignored(w1)", "!update-workers"),
		"a worker can't get the version": withDrift(both(draft.changeVersion, func(d draft) { d.Workers[0].Drift.BadVersion = failure }),
			"warn: the reason", "stage-k0s(cp1 cp2 cp3)", "!update-workers"),

		"a controller can't get the version": withDrift(both(draft.changeVersion, func(d draft) { d.cp(1).Drift.BadVersion = failure }),
			"refuse: the reason"),
		"an immutable setting": withDrift(both(draft.changeSettings, func(d draft) { d.Workers[0].Drift.Immutable = failure }),
			"refuse: the reason"),
		"a comparison has failed": withDrift(func(d draft) { d.cp(2).Drift = health.Drift{Unknown: failure} }, "refuse: the reason"),
		"a Node is too old": withDrift(both(draft.changeVersion, func(d draft) { d.Objects.Nodes[0].Version = "v1.35.0+k0s" }),
			"refuse:", "w1"),
		"the manifests differ":           withDrift(both(draft.changeSettings, draft.splitManifests), "refuse:", "app/own.yaml"),
		"a controller is off":            withDrift(func(d draft) { d.powerOff(3) }, "refuse:", "cp3"),
		"a controller is in maintenance": withDrift(func(d draft) { d.markAs("cp3", health.MaintenanceMark) }, "refuse: cp3"),
		"autopilot":                      withDrift(func(d draft) { d.Objects.Upgrade = &health.Upgrade{} }, "refuse:"),
		"no externalAddress":             withDrift(func(d draft) { d.cp(2).Bypasses = true }, "refuse: cp2", "ha apply"),

		"etcd is full": withDrift(func(d draft) { d.fillEtcd(128 << 20) },
			"raise-quota(cp2 cp3 cp1)", "disarm-alarm", "await-controllers", "!update-controllers"),
		"certificates come before the quota": withDrift(func(d draft) {
			d.fillEtcd(128 << 20)
			d.expire(3)
		}, "renew-certificates(cp3)", "stage 2", "raise-quota"),
		"etcd has no limit":      withDrift(func(d draft) { d.fillEtcd(-1) }, "raise-quota"),
		"the quota is too small": withDrift(func(d draft) { d.fillEtcd(64 << 20) }, "refuse:", "quota-backend-bytes"),
		"no repair starts an isolated member": withDrift(func(d draft) {
			d.fillEtcd(128 << 20)
			d.cp(1).Unfinished.Checkpoint = &k0s.Checkpoint{Isolated: true, Unchanged: true}
		}, "refuse:", "recover", "!raise-quota"),
		"failed controllers with other settings": withDrift(both(draft.changeSettings, func(d draft) {
			d.crash(3)
			d.failAPI(1)
		}), "restart-failed(cp3 cp1)", "stage 2", "update-controllers(cp2)", "update-workers"),
		"a failed controller gets no new version": withDrift(both(draft.changeVersion, func(d draft) { d.failAPI(2) }),
			"!restart-failed"),
		"a failed controller during an update": withDrift(both(draft.changeSettings, func(d draft) {
			d.failAPI(2)
			d.cp(3).Unfinished.Update = true
		}), "!restart-failed"),
		"the API is down after an interruption": withDrift(both(draft.changeSettings, func(d draft) {
			d.failAPI(1, 2, 3)
			d.cp(2).Unfinished.Update = true
		}), "revive-api(cp2)", "stage 2", "update-controllers"),

		"one has moved": withDrift(func(d draft) { d.moveTo(1, "10.10.9.9") },
			"seed(cp2)", "begin-move(cp1)", "restart-moved(cp1)", "verify-move", "finish-move(cp1)"),
		"it has moved while out of service": withDrift(func(d draft) {
			d.addObjects()
			d.markAs("cp1", health.MaintenanceMark)
			d.moveTo(1, "10.10.9.9")
		}, "refuse: cp1", "maintenance end", "!begin-move"),
		"another one is out of service": withDrift(func(d draft) {
			d.addObjects()
			d.markAs("cp2", health.MaintenanceMark)
			d.moveTo(1, "10.10.9.9")
			d.Endpoint.Unicast = true
		}, "seed(cp3)", "ignored(cp2)", "restart-moved(cp1)", "update-peers(cp1 cp3)"),
		"two have swapped": withDrift(func(d draft) {
			d.moveTo(1, "10.10.3.2")
			d.moveTo(3, "10.10.1.2")
		}, "restart-moved(cp1 cp3)"),
		"only etcd has the new address": withDrift(func(d draft) { d.cp(1).PeerAddress = netip.MustParseAddr("10.10.9.9") },
			"restart-moved(cp1)"),
		"the address of a lost member": withDrift(func(d draft) {
			d.powerOff(3)
			d.moveTo(1, "10.10.3.2")
		}, "refuse: cp1", "cp3"),
		"it has both addresses": withDrift(func(d draft) {
			d.moveTo(1, "10.10.9.9")
			d.cp(1).Addresses = append(d.cp(1).Addresses, d.cp(1).PeerAddress)
		}, "refuse:", "privateAddress"),
		"moved without a quorum": withDrift(func(d draft) {
			d.moveTo(1, "10.10.9.9")
			d.crash(1, 2)
		}, "refuse:", "recover"),
	}
}

func restartCases() goalCases {
	return goalCases{
		"nothing differs":   withDrift(nil, "restart-controllers(cp2 cp3 cp1)", "!update-workers"),
		"the settings stay": withDrift(draft.changeSettings, "restart-controllers(cp2 cp3 cp1)", "!update-"),
		"a kubeconfig":      withDrift(func(d draft) { d.Admins = []kube.Admin{{Expires: d.Taken}} }, "renew-kubeconfig"),
		"two have expired": withDrift(func(d draft) { d.expire(1, 2) },
			"renew-certificates(cp1 cp2)", "stage 2", "restart-controllers(cp3)"),
		"an interrupted renewal": withDrift(func(d draft) { d.stop(2) }, "renew-certificates(cp2)"),
		"two API servers have failed": withDrift(func(d draft) { d.failAPI(1, 2) },
			"restart-failed(cp2 cp1)", "stage 2", "restart-controllers(cp3)"),
	}
}

func TestUpdate(t *testing.T) {
	updateCases().run(t, updating{})
	goalCases{
		"a kubeconfig expires": withDrift(func(d draft) { d.Admins = []kube.Admin{{Expires: d.Taken}} },
			"renew-kubeconfig", "!update-controllers"),
		"a worker can't get the version": withDrift(
			both(draft.changeVersion, func(d draft) { d.Workers[0].Drift.BadVersion = &health.Cause{Text: "the reason"} }),
			"stage-k0s(cp1 cp2 cp3)", "incomplete:", "the reason", "!update-workers"),
	}.run(t, Apply{})
}

func TestRestart(t *testing.T) {
	restartCases().run(t, Restart{})
}

func TestUpdateConverges(t *testing.T) {
	for goal, cases := range map[Goal]goalCases{updating{}: updateCases(), Restart{}: restartCases()} {
		for name, c := range cases {
			state := c.state()
			p := Make(state, goal)
			if !reflect.DeepEqual(state, c.state()) {
				t.Errorf("%s: Make has changed the state", name)
			}
			if len(p[0].Problems) > 0 {
				continue
			}
			after := After(state, p.Actions()...)
			if again := Make(after, goal); len(again.Consequences()) > 0 {
				t.Errorf("%s: the next plan is:\n%s", name, outlinePlan(again))
			}
		}
	}
}

// The user can't see the objects while the API is down, but the update after a repair has to run anyway.
func TestUpdateAfterARepairIsForeseen(t *testing.T) {
	goal := Apply{}
	broken := withDrift(both(draft.changeVersion, func(d draft) { d.expire(1, 2) })).state()
	if unseen := Make(withDrift(draft.changeVersion).state(), goal).Unseen(Make(broken, goal)); len(unseen) > 0 {
		t.Errorf("got %v", unseen)
	}
}

// A restart has the same consequences, whatever it changes. So the loop also compares the settings.
func TestUnseenDiffs(t *testing.T) {
	another := []string{"another setting"}
	for name, c := range map[string]struct {
		before, after func(draft)
		want          string
	}{
		"the same":           {},
		"fewer changes":      {after: func(d draft) { d.cp(2).Drift.Changes = nil }},
		"another setting":    {after: func(d draft) { d.cp(2).Drift.Changes = another }, want: "cp2"},
		"a label":            {after: func(d draft) { d.Workers[0].Drift.NodeChanges = another }, want: "w1"},
		"a field in the API": {after: func(d draft) { d.Drift.Changes = another }, want: "the ClusterConfig object"},
		"k0s keeps ending there": {
			before: func(d draft) { d.cp(2).Unfinished.Update = true }, after: func(d draft) { d.cp(2).Drift.Changes = another },
		},
	} {
		stageWith := func(change func(draft)) Stage {
			d := draft{withDrift(draft.changeSettings).state()}
			if change != nil {
				change(d)
			}
			return Make(d.Snapshot, updating{})[0]
		}
		var got string
		for _, unseen := range stageWith(c.after).UnseenDiffs(stageWith(c.before)) {
			got += health.List(Names(unseen.Subjects))
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestCheckSkew(t *testing.T) {
	const v34, v35, v36 = "v1.34.9+k0s.0", "v1.35.6+k0s.0", "v1.36.3+k0s.2"
	for name, c := range map[string]struct {
		controllers []string
		worker, to  string
		refused     bool
	}{
		"one version behind afterwards":  {[]string{v35}, v35, v36, false},
		"two versions behind afterwards": {[]string{v35}, v34, v36, true},
		"too old already":                {[]string{v35}, "v1.30.1+k0s.0", v36, true},
		"the workers catch up":           {[]string{v35}, "v1.30.1+k0s.0", v35, false},
		"a patch release":                {[]string{v35}, "v1.30.1+k0s.0", "v1.35.7+k0s.0", false},
		"the upgrade has begun":          {[]string{v35, v36}, v34, v36, false},
	} {
		d := healthyDraft(len(c.controllers), 0)
		for i, version := range c.controllers {
			d.Controllers[i].Drift.Version = version
		}
		d.Objects.Nodes[0].Version = c.worker
		to, _ := k0s.ParseVersion(c.to)
		err := CheckSkew(d.Snapshot, to)
		if (err != nil) != c.refused || c.refused && !strings.Contains(err.Error(), v35) { // the version that's allowed
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestLosses(t *testing.T) {
	with := []k0s.Chart{{Name: "app"}}
	for name, c := range map[string]struct {
		controllers health.Drift
		object      health.ClusterDrift
		lost        bool
	}{
		"k0s.yaml keeps it":   {health.Drift{Changes: aSetting, Charts: with}, health.ClusterDrift{}, false},
		"k0s.yaml lacks it":   {health.Drift{Changes: aSetting}, health.ClusterDrift{}, true},
		"only workers change": {health.Drift{}, health.ClusterDrift{}, false},
		"the object keeps it": {health.Drift{Changes: aSetting, Dynamic: true}, health.ClusterDrift{Exists: true, Charts: with}, false},
		"the object loses it": {health.Drift{Dynamic: true, Charts: with}, health.ClusterDrift{Exists: true, Changes: aSetting}, true},
		"an outdated object returns": {
			health.Drift{Changes: aSetting, Dynamic: true, Charts: with}, health.ClusterDrift{Exists: true}, true,
		},
		"k0s creates the object": {health.Drift{Changes: aSetting, Dynamic: true}, health.ClusterDrift{}, true},
		"a repair loses it":      {health.Drift{Changes: aSetting, Repairable: true}, health.ClusterDrift{}, true},
	} {
		for _, helm := range []bool{true, false} {
			d := draft{withServers(nil).state()}
			d.Drift, d.Objects.Releases, c.controllers.InstallsCharts = c.object, []k0s.Release{{Chart: with[0]}}, helm
			d.eachDrift(func(drift *health.Drift) { *drift = c.controllers })
			if d.Workers[0].Drift.Changes = aSetting; c.controllers.Repairable {
				d.failAPI(1)
			}
			first := Make(d.Snapshot, updating{})[:1]
			shown := slices.ContainsFunc(first.Consequences(), func(c Consequence) bool { return c.Risk == DeletesData })
			if want := c.lost && helm; (len(first.Losses()) == 1) != want || shown != want {
				t.Errorf("%s, Helm=%t: got %v, and %v", name, helm, first.Losses(), first.Consequences())
			}
		}
	}
}

func TestRemovedMemberDoesNotHideAnOutage(t *testing.T) {
	d := draft{goalCase{2, 1, nil, nil}.state()}
	c := d.cp(3)
	c.CA, c.EtcdData, c.Stored = draftCA, true, &etcd.View{Status: etcd.Status{ID: 0xd3}}
	if got := controllerOutage(d.Snapshot); !strings.Contains(got, "API is down") {
		t.Errorf("got %q", got)
	}
}
