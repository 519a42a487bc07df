package plan

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

func joinCases() goalCases {
	withUnicast := func(change func(draft)) func(draft) {
		return func(d draft) { d.Endpoint.Unicast = true; change(d) }
	}
	return goalCases{
		// Controllers receive traffic once they have joined.
		"healthy": {1, 2, draft.addWorker, []string{
			string(NodeNamesAreFree), "install-k0s(cp2 cp3 w2)", "join(cp2 cp3)", "add-to-load-balancer", "join-workers(w2)",
			"clear-tokens", "await-workers", "verify", "!affects",
		}},
		"no cluster":        {0, 3, nil, []string{"refuse", "kubectl ha apply"}},
		"k0s is stopped":    {1, 2, func(d draft) { d.stop(1) }, []string{"refuse", "systemctl start k0scontroller"}},
		"k0s is starting":   {1, 2, func(d draft) { d.cp(1).Running = false }, []string{"refuse: cp1: `k0s status`"}},
		"only new hosts":    {1, 2, func(d draft) { d.powerOff(1) }, []string{"refuse", "cp1: no route"}},
		"a new host is off": {1, 2, func(d draft) { d.powerOff(3) }, []string{"refuse: cp3: no route"}},

		"interrupted join":               {1, 2, func(d draft) { d.addLearner(2) }, []string{"join(cp2 cp3)"}},
		"learner that isn't in the file": {1, 2, func(d draft) { d.addLearner(9) }, []string{"refuse", "still a learner"}},
		"alarm":                          {1, 2, draft.raiseAlarm, []string{"refuse", "full"}},
		"member with an error": {1, 2, func(d draft) {
			d.changeView(func(v *etcd.View) { v.Status.Errors = []string{"disk failed"} }, 1)
		}, []string{"refuse", "disk failed"}},
		"API server that isn't ready": {1, 2, func(d draft) { d.cp(1).API = &health.Cause{Text: "500"} },
			[]string{"refuse: the API server isn't ready on cp1"}},
		"another operation": {1, 2, func(d draft) { d.Objects.Held = &kube.OperationHeldError{Holder: "anna@elsewhere"} },
			[]string{"refuse", "anna@elsewhere"}},
		"upgrade":                         {1, 2, func(d draft) { d.Objects.Upgrade = &health.Upgrade{} }, []string{"refuse", "upgrade"}},
		"unreadable objects":              {1, 2, func(d draft) { d.Objects.Unknown = &health.Cause{Text: "forbidden"} }, []string{"refuse", "forbidden"}},
		"no externalAddress":              {1, 2, func(d draft) { d.cp(1).Bypasses = true }, []string{"refuse: cp1: its externalAddress"}},
		"another version":                 {2, 1, func(d draft) { d.cp(2).Version = "v1.35.0+k0s.0" }, []string{"refuse: cp2: it runs k0s v1.35.0"}},
		"a new host gets another version": {2, 1, func(d draft) { d.cp(3).Version = "v1.30.0+k0s.0" }, []string{"join(cp3)"}},
		"data of a removed member": {1, 1, func(d draft) { d.cp(2).CA, d.cp(2).EtcdData = draftCA, true },
			[]string{"refuse", "eject"}},

		"HAProxy only forwards to a host that was reset": {1, 1, func(d draft) { d.forwardOnlyTo(2) },
			[]string{"configure-load-balancer", "join(cp2)"}},
		"HAProxy forwards to a member": {1, 1, func(d draft) { d.forwardOnlyTo(1) }, []string{"!configure-load-balancer"}},

		"HAProxy isn't running": {1, 1, func(d draft) { d.Endpoint.Balancers[0].Servers = nil },
			[]string{"configure-load-balancer", "join(cp2)"}},
		"a learner has a new address": {2, 0, func(d draft) {
			d.changeView(func(v *etcd.View) {
				v.Members = slices.Clone(v.Members)
				v.Members[1].Learner = true
			}, 1, 2)
			d.crash(2)
			d.renumber(2)
		}, []string{"refuse", "ha eject cp2"}},
		"a recovery has isolated a controller": {3, 0, func(d draft) { d.halt(3, 3); d.cp(3).Unfinished.Checkpoint.Isolated = true },
			[]string{"refuse", "recover"}},

		"its previous member was out of service": {1, 1, func(d draft) {
			d.Objects.EtcdMembers = []kube.EtcdMember{{Name: "cp2", DrainedBy: health.MaintenanceMark}}
		}, []string{"unmark(cp2)", "join(cp2)"}},

		"only SSH fails":  {2, 1, func(d draft) { d.loseSSH(2) }, []string{"warn: cp2: no route", "tolerated(cp2)", "join(cp3)"}},
		"a member is off": {3, 1, func(d draft) { d.powerOff(2) }, []string{"refuse: cp2: no route"}},
		"its API server isn't ready": {2, 1, func(d draft) { d.loseSSH(2); d.cp(2).Doubt = &health.Cause{Text: "/readyz"} },
			[]string{"refuse: cp2: no route", "/readyz"}},
		"it has left": {2, 1, func(d draft) {
			d.loseSSH(2)
			d.Objects.EtcdMembers = []kube.EtcdMember{{Name: "cp2", PeerAddress: d.cp(2).Address}}
		}, []string{"refuse: cp2: no route", "isn't Joined"}},
		"it's a learner": {1, 2, func(d draft) { d.addLearner(2); d.loseSSH(2) }, []string{"refuse: cp2: no route"}},

		"a unicast peer can't be updated":   {2, 1, withUnicast(func(d draft) { d.loseSSH(2) }), []string{"refuse: cp2", "unicast peers"}},
		"restarts with different manifests": {3, 1, withUnicast(draft.divergeManifests), []string{"refuse"}},
		// The new peer may replace a dead controller.
		"restarts of a fragile control plane": {2, 1, withUnicast(draft.divergeManifests), []string{"update-peers(cp1 cp2 cp3)"}},
		"a recovery has removed a controller that was joining": {1, 1, func(d draft) {
			c := d.cp(2)
			c.CA, c.EtcdData, c.Token = draftCA, true, true
		}, []string{"join(cp2)", "affects(cp2)"}},
		"it had already become a voter": {1, 1, func(d draft) {
			c := d.cp(2)
			c.CA, c.EtcdData, c.Token = draftCA, true, true
			c.Stored = &etcd.View{Status: etcd.Status{ID: draftMember(2).ID}, Members: []etcd.Member{draftMember(2), draftMember(9)}}
		}, []string{"refuse", "eject"}},
	}
}

func TestJoinPlan(t *testing.T) { joinCases().run(t, Join{}) }

func TestJoinLeavesOtherHostsAlone(t *testing.T) {
	goalCases{
		"a new one":          {1, 2, nil, []string{"ignored(cp3)", "join(cp2)"}},
		"an unreachable one": {1, 2, func(d draft) { d.powerOff(3) }, []string{"ignored(cp3)", "join(cp2)"}},
		"one that may be a member": {1, 2, func(d draft) { d.powerOff(3); d.cp(3).Address = netip.Addr{} },
			[]string{"refuse: cp3: no route"}},
		"a member that's down": {3, 0, func(d draft) { d.powerOff(3) }, []string{"refuse: cp3: no route"}},
	}.run(t, Join{Hosts: []string{"cp2"}})
}

func TestAFailedJoinOnlyResetsUnusedHosts(t *testing.T) {
	for name, goal := range map[string]Goal{"init": Init{}, "join": Join{}, "restore": restoreGoal} {
		d := healthyDraft(2, 2)
		d.cp(3).Unused = true // cp4 has an image bundle, and cp2 joins again after the restore
		if join, _ := Find[JoinControllers](Make(d.Snapshot, goal)); len(join.MayReset) != 1 || join.MayReset[0].Name != "cp3" {
			t.Errorf("%s: got %v", name, join.MayReset)
		}
	}
}
