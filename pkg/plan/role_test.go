package plan

import (
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// giveNode makes a controller run pods.
func (d draft) giveNode(n int) {
	d.cp(n).Node = d.cp(n).Name
	d.Objects.Nodes = append(d.Objects.Nodes, kube.Node{Name: d.cp(n).Name, Ready: true, ControlPlane: true})
}

// leaveNode gives a controller the state after an interrupted change to the role controller.
func (d draft) leaveNode(n int) {
	d.giveNode(n)
	d.cp(n).Drift.LosesNode, d.cp(n).Drift.NodeChanges = true, []string{"delete it"}
}

func (d draft) dropKubelet(n int) {
	d.leaveNode(n)
	d.cp(n).Drift.Changes = aSetting
}

func (d draft) addKubelet(n int) {
	c := d.cp(n)
	c.Node, c.Drift.GainsNode, c.Drift.Changes = c.Name, true, aSetting
}

func newRoleCases() goalCases {
	withSyncer := func(change func(draft), want ...string) goalCase {
		return withDrift(both(func(d draft) { d.dropKubelet(2); d.Drift.NeedsSyncer = true }, change), want...)
	}
	const noNode = "refuse: can't change the role of cp2, because the syncer"
	return goalCases{
		"to controller": withDrift(func(d draft) { d.dropKubelet(2) },
			"update-controllers(cp2)\n  affects(cp2)\n  affects(cp2)", "delete-nodes(cp2)", "install-syncer", "!update-nodes"),
		"only its Node is left": withDrift(func(d draft) { d.leaveNode(2) }, "delete-nodes(cp2)", "!update-controllers"),
		"to controller+worker": withDrift(func(d draft) { d.addKubelet(2) },
			"update-controllers(cp2)", "install-syncer", "!delete-nodes"),
		"the new Node comes first": withDrift(func(d draft) { d.dropKubelet(2); d.addKubelet(1) }, "update-controllers(cp1 cp2)"),
		"a lost kubelet needs no new settings": withDrift(func(d draft) {
			d.dropKubelet(2)
			d.giveNode(3)
			d.cp(2).Drift.WorkerConfig = true
		}, "restart-controllers(cp3)"),

		"the syncer moves to a worker":       withSyncer(func(draft) {}, "install-syncer", "update-controllers(cp2)"),
		"the syncer stays on a controller":   withSyncer(func(d draft) { d.giveNode(3); d.Workers = nil }, "delete-nodes(cp2)"),
		"the syncer has no other host":       withSyncer(func(d draft) { d.Workers = nil }, noNode),
		"the syncer's next host has no Node": withSyncer(func(d draft) { d.addKubelet(3) }, noNode),
		"the syncer is turned off": withDrift(func(d draft) { d.Drift.UnusedSyncer = true },
			"remove-syncer", "configure-load-balancer"),

		"to worker": withDrift(func(d draft) {
			d.cp(3).Listed = false
			d.Workers = append(d.Workers, worker{Host: draftHost("cp3", "10.10.3.2")})
		}, "refuse: cp3: a controller can't become a worker", "reset: true", "!put its entry back"),
		"a SAN was removed": withDrift(func(d draft) { d.Drift.UnlistedSANs = []string{"old.example"} }, "warn:", "old.example"),
	}
}

func TestNewRole(t *testing.T) {
	newRoleCases().run(t, Apply{})
	goalCases{"without a drain": withDrift(func(d draft) { d.dropKubelet(2) },
		"update-controllers(cp2)\n  affects(cp2)\ndelete-nodes(cp2)\n  affects(cp2)")}.run(t, Apply{SkipDrain: true})
}

func TestNewRoleConverges(t *testing.T) {
	for name, c := range newRoleCases() {
		p := Make(c.state(), Apply{})
		if again := Make(After(c.state(), p.Actions()...), Apply{}); p[len(p)-1].Problems == nil && again.Consequences() != nil {
			t.Errorf("%s: the next plan is:\n%s", name, outlinePlan(again))
		}
	}
}
