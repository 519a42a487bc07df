package plan

import (
	"slices"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// withNew is like withDrift, with the new controller cp4.
func withNew(change func(draft), want ...string) goalCase {
	return withDrift(func(d draft) {
		h := draftHost("cp4", "10.10.4.2")
		d.Controllers = append(d.Controllers, controller{Host: h, Listed: true, Address: h.Addresses[0]})
		change(d)
		d.DropRemoved()
	}, want...)
}

// editEverything changes the version, replaces cp1 with cp4, and w1 with w2.
func (d draft) editEverything() {
	d.changeVersion()
	d.eachDrift(func(drift *health.Drift) { drift.Inherited = drift.Changes })
	d.cp(4).Drift = health.Drift{}
	d.addWorker()
	d.cp(1).Leaving, d.Workers[0].Leaving = true, true
}

func TestApplyAddsAndRemovesHosts(t *testing.T) {
	goalCases{
		"a new cluster": {0, 3, nil, []string{"start-first(cp1)", "join(cp2 cp3)", "join-workers(w1)", "!stage 2"}},
		"no edit":       withDrift(nil, "verify()", "!stage 2", "!affects", "!incomplete"),
		"everything at once": withNew(draft.editEverything,
			"join(cp4)", "remove-member", "reset(cp1)", "update-controllers(cp3 cp4 cp2)", "join-workers(w2)", "reset(w1)",
			"install-syncer()", "!update-workers", "!remove-from-file", "!incomplete"),
		"without a new worker, the old one leaves before the update": withNew(func(d draft) {
			d.editEverything()
			d.Workers = d.Workers[:1]
		}, "reset(w1)", "update-controllers"),
		"without a new version, workers join at once": withNew(func(d draft) {
			d.addWorker()
			d.cp(1).Leaving = true
		}, "join(cp4)", "join-workers(w2)", "reset(cp1)"),
		"a dead controller leaves first": withNew(func(d draft) {
			d.powerOff(3)
			d.cp(3).Leaving = true
		}, "remove-member", "join(cp4)", "!reset(cp3)"),
		"a dead controller that stays": withNew(func(d draft) { d.powerOff(3) }, "refuse", "!remove-member"),
		"a controller that's missing from the file": withNew(func(d draft) { d.cp(2).Listed = false },
			"refuse", "reset: true", `address: "10.10.2.2"`, "!join("),
		"an entry whose host has left": withNew(func(d draft) { d.cp(4).Leaving = true }, "!cp4", "!stage 2"),
		"an entry whose host is off": withNew(func(d draft) {
			d.powerOff(4)
			d.cp(4).Leaving = true
		}, "!cp4"),
		"a worker that another cluster uses now": withNew(func(d draft) {
			w := &d.Workers[0]
			w.Leaving, w.CA = true, "another CA"
		}, "!reset("),
		"an old entry with the name of its replacement": withNew(func(d draft) {
			d.addWorker()
			d.Workers[1].Leaving, d.Workers[1].Node = true, "w1"
		}, "!delete-objects"),
		"a failed controller that leaves isn't repaired": withNew(func(d draft) {
			d.changeSettings()
			d.failAPI(3)
			d.cp(3).Leaving = true
		}, "reset(cp3)", "!restart-failed"),
		"stopped controllers start before the objects are compared": withDrift(func(d draft) {
			d.stop(1, 2, 3)
			for i := range d.Controllers {
				d.Controllers[i].Certificates = []k0s.Certificate{{File: "etcd/peer.crt", Expires: d.Taken.AddDate(1, 0, 0)}}
			}
		}, "start-first(cp1 cp2 cp3)", "stage 2"),
		"a Node that isn't in the file": withDrift(func(d draft) {
			d.Objects.Nodes = append(d.Objects.Nodes, kube.Node{Name: "stranger"})
		}, "warn", "stranger", "!delete-objects"),
		"HAProxy is set up before an update that can't wait": withDrift(func(d draft) {
			d.changeSettings()
			d.cp(2).Unfinished.Update, d.cp(2).Config = true, &health.Cause{Text: "invalid"}
			d.Endpoint.Balancers[0].Setup = &health.BalancerSetup{}
		}, "setting up only the load balancer", "stage 2", "update-controllers"),
		"a worker is down": withDrift(draft.powerOffWorker, "incomplete"),
		"a load balancer is down": withNew(func(d draft) {
			d.Endpoint.Balancers = append(d.Endpoint.Balancers, health.LoadBalancer{Host: health.Host{SSH: noRoute("lb2")}})
			d.cp(1).Leaving = true
		}, "join(cp4)", "reset(cp1)", "incomplete"),
	}.run(t, Apply{})
}

func TestApplyChecksLaterStagesFirst(t *testing.T) {
	state := withNew(draft.editEverything).state()
	var checks []Check
	for _, stage := range Make(state, Apply{}).Ahead() {
		checks = append(checks, stage.Checks...)
	}
	for _, want := range []Check{ControllerCanBeReset, SettingsAreValid, RoutesAreOpen, NodeCanBeDrained} {
		if !slices.Contains(checks, want) {
			t.Errorf("the check %q only runs after the first change", want)
		}
	}
	state.Controllers[1].Drift.Immutable = &health.Cause{Text: "podCIDR can't change"}
	if !slices.ContainsFunc(Make(state, Apply{}).Ahead(), func(stage Stage) bool { return len(stage.Problems) > 0 }) {
		t.Error("cp4 would join, although the update can't run")
	}
}

func TestApplyFailsIfAnUpdateHasNoEffect(t *testing.T) {
	state := withDrift(func(d draft) { d.cp(2).Drift.Changes = aSetting }).state()
	first := Make(state, Apply{})
	if rest := Make(state, Apply{}, first[:len(first)-1]...); len(rest[len(rest)-1].Incomplete) == 0 {
		t.Errorf("got this plan:\n%s", outlinePlan(rest))
	}
}

func TestApplyKeepsAWorkerIfItsReplacementFails(t *testing.T) {
	state := withDrift(func(d draft) {
		d.addWorker()
		d.Workers[0].Leaving = true
	}).state()
	rest := Make(state, Apply{}, Make(state, Apply{})[0]) // the first stage has run, but w2 hasn't joined
	if _, resets := Find[ResetTarget](rest); resets || len(rest[len(rest)-1].Incomplete) == 0 {
		t.Errorf("got this plan:\n%s", outlinePlan(rest))
	}
}
