package plan

import (
	"fmt"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// divergeManifests gives each member another version of a manifest. The cluster file has the first one.
func (d draft) divergeManifests() {
	for i, c := range d.Controllers {
		if hasCA(c) {
			d.Controllers[i].Workloads = health.Workloads{
				Manifests: &k0s.Manifests{Stacks: []string{"app"}, Files: map[string]string{"app/a.yaml": fmt.Sprint(i)}},
				Planned:   map[string]string{"app/a.yaml": "0"},
			}
		}
	}
}

func (d draft) raiseAlarm() {
	d.changeView(func(v *etcd.View) { v.Status.Alarms = []etcd.Alarm{{Member: v.Status.ID, Type: etcd.NoSpace}} }, 1)
}

func initCases() goalCases {
	return goalCases{
		// Join tokens and kubeconfigs contain the load balancer's address, so HAProxy has to work first.
		"new hosts": {0, 3, nil, []string{
			string(KubeconfigIsOurs), "install-k0s(cp1 cp2 cp3 w1)", "start-first(cp1)", "configure-load-balancer", "await-api",
			"join(cp2 cp3)", "add-to-load-balancer", "join-workers(w1)", "verify", "hooks-after(cp1 cp2 cp3 w1)",
			"!repair-kubernetes-default", "!affects",
		}},
		"healthy":        {3, 0, nil, []string{"repair-kubernetes-default", "!start-first", "!join", "!hooks-after", "!affects"}},
		"pending hooks":  {3, 0, func(d draft) { d.cp(2).Unfinished.Hooks = true }, []string{"hooks-after(cp2)", "!hooks-before"}},
		"one controller": {1, 2, nil, []string{"copy-files(cp2 cp3)", "join(cp2 cp3)", "!start-first"}},
		"all are stopped": {3, 0, func(d draft) { d.stop(1, 2, 3) },
			[]string{"start-first(cp1 cp2 cp3)", "await-api", "!stage 2", "!" + string(NoDataWasMovedAside)}},
		"the first one is stopped":     {3, 0, func(d draft) { d.stop(1) }, []string{"seed(cp2)", "start-first(cp1)"}},
		"a failed join isn't the seed": {2, 0, func(d draft) { d.cp(1).Token = true }, []string{"seed(cp2)"}},
		"a learner isn't the seed": {2, 0, func(d draft) { d.stop(1, 2); d.cp(1).Stored.Status.Learner = true },
			[]string{"seed(cp2)"}},
		"the only voter still has its token": {1, 1, func(d draft) {
			d.cp(1).Token, d.cp(2).CA = true, draftCA
			d.Controllers[0], d.Controllers[1] = d.Controllers[1], d.Controllers[0]
		}, []string{"seed(cp1)"}},
		"only a CA is left": {0, 1, func(d draft) { d.cp(1).CA, d.cp(1).Service = draftCA, "inactive" },
			[]string{string(NoDataWasMovedAside)}},
		"an interrupted restore": {3, 0, func(d draft) { d.runUntil(restoreGoal, "restore-backup") }, []string{"refuse", "--from-backup"}},

		"a member's host has the data of an abandoned recovery": {3, 0, func(d draft) {
			d.stop(3)
			d.cp(3).Stored.Status.ID = 0xd3
		}, []string{"refuse", "eject", "!start-first"}},

		"no quorum":                 {3, 0, func(d draft) { d.splitNetwork() }, []string{"refuse"}},
		"an unreachable controller": {0, 2, func(d draft) { d.powerOff(2) }, []string{"refuse: cp2: no route"}},
		"nothing is reachable": {0, 1, func(d draft) {
			d.powerOff(1)
			d.powerOffWorker()
			d.Endpoint.Balancers[0].SSH = noRoute("lb1")
		}, []string{"refuse: cp1: no route", "refuse: lb1: no route", "refuse: w1: no route"}},
		"interrupted join":                {1, 2, func(d draft) { d.addLearner(2) }, []string{"join(cp2 cp3)"}},
		"learner that isn't in the file":  {1, 2, func(d draft) { d.addLearner(9) }, []string{"refuse", "still a learner"}},
		"alarm":                           {1, 2, draft.raiseAlarm, []string{"refuse", "full"}},
		"an upgrade by k0s":               {1, 2, func(d draft) { d.Objects.Upgrade = &health.Upgrade{} }, []string{"refuse", "upgrade"}},
		"an upgrade, but nothing to join": {3, 0, func(d draft) { d.Objects.Upgrade = &health.Upgrade{} }, nil},
		"a member that isn't in the file": {3, 0, func(d draft) { d.loseSSH(3); d.cp(3).Listed = false },
			[]string{"warn: controller cp3 (10.10.3.2)"}},
		"only that member runs": {3, 0, func(d draft) { d.stop(1, 2); d.cp(3).Listed = false },
			[]string{"start-first(cp1 cp2)", "await-api", "stage 2", "warn: controller cp3", "verify"}},
		"that member is down": {3, 0, func(d draft) { d.powerOff(3); d.cp(3).Listed = false }, []string{"refuse", "cp3"}},

		"a conversion": {2, 0, func(d draft) { d.cp(2).Bypasses, d.Workers[0].Bypasses = true, true },
			[]string{"configure-load-balancer", "add-external-address(cp2)\n  affects(cp2)", "repoint-workers(w1)\n  affects(w1)"}},
		"a conversion of a stopped controller": {1, 0, func(d draft) { d.stop(1); d.cp(1).Bypasses = true },
			[]string{"start-first(cp1)", "add-external-address(cp1)", "!affects"}},
		"different manifests": {2, 0, draft.divergeManifests, []string{"warn: "}},
		// ha apply refuses until the conversion is done, so it can't be the fix.
		"a conversion with different manifests": {2, 0, func(d draft) { d.divergeManifests(); d.cp(2).Bypasses = true },
			[]string{"refuse", "!ha apply"}},

		"unicast in a new cluster": {0, 3, func(d draft) { d.Endpoint.Unicast = true }, []string{"!update-peers"}},
		"an old k0s.yaml with other peers": {0, 2, func(d draft) { d.Endpoint.Unicast, d.cp(1).StalePeers = true, true },
			[]string{"join(cp2)", "update-peers(cp1 cp2)"}},
		"a new unicast peer": {1, 1, func(d draft) { d.Endpoint.Unicast = true }, []string{"join(cp2)", "update-peers(cp1 cp2)"}},

		"a worker is stopped":           {3, 0, func(d draft) { d.Workers[0].Service = "failed" }, []string{"join-workers(w1)"}},
		"a worker isn't ready":          {3, 0, func(d draft) { d.Objects.Nodes[0].Ready = false }, []string{"tolerated(w1)"}},
		"a worker is down":              {3, 0, draft.powerOffWorker, []string{"warn: w1: no route", "tolerated(w1)", "!join-workers"}},
		"a new worker is down":          {3, 0, func(d draft) { d.powerOffWorker(); d.Objects.Nodes = nil }, []string{"refuse: w1: no route"}},
		"a worker and the API are down": {1, 0, func(d draft) { d.stop(1); d.powerOffWorker() }, []string{"tolerated(w1)"}},
		"a worker is out of service": {3, 0, func(d draft) {
			d.Workers[0].Service, d.Objects.Nodes[0].DrainedBy = "inactive", health.MaintenanceMark
		}, []string{"ignored(w1)", "!join-workers"}},
		"a new worker": {3, 0, draft.addWorker, []string{"join-workers(w2)", "!incomplete"}},
		"a new worker would be newer than a controller": {3, 0, func(d draft) {
			d.addWorker()
			d.cp(3).RunningVersion = "v1.35.6+k0s.0"
		}, []string{"incomplete: w2", "ignored(w2)", "!join-workers"}},
		"k0s fails on a controller whose data a restore has moved aside": {3, 0, func(d draft) {
			d.stop(1, 2, 3)
			for n := 1; n <= 3; n++ {
				dropData(d.cp(n))
			}
			d.cp(3).Service = "active"
		}, []string{string(NoDataWasMovedAside)}},
		"a stopped worker may be out of service while the API is down": {3, 0, func(d draft) {
			d.stop(1, 2, 3)
			d.Workers[0].Service = "inactive"
		}, []string{"start-first(cp1 cp2 cp3)", "await-api", "stage 2", "join-workers(w1)"}},
	}
}

func TestInitPlan(t *testing.T) { initCases().run(t, Init{}) }

// This plan doesn't reach the goal, so it isn't among initCases.
func TestInitSetsUpHAProxyBeforeARepair(t *testing.T) {
	withNewHAProxy := func(change func(draft)) func(draft) {
		return func(d draft) { change(d); d.Endpoint.Balancers[0].Setup = &health.BalancerSetup{} }
	}
	goalCases{
		"a dead controller": {3, 0, withNewHAProxy(func(d draft) { d.powerOff(3) }),
			[]string{"ignored(cp3 w1)", "install-haproxy", "configure-load-balancer", "issue-certificate", "!stage 2"}},
		"no quorum": {3, 0, withNewHAProxy(func(d draft) { d.powerOff(2, 3) }),
			[]string{"configure-load-balancer", "!issue-certificate"}},
		"no controller needs a repair": {3, 0, withNewHAProxy(func(d draft) { d.powerOffWorker(); d.Objects.Nodes = nil }),
			[]string{"refuse: w1", "!install-haproxy"}},
	}.run(t, Init{})
}
