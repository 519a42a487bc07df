package drift

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

func TestApplyToNode(t *testing.T) {
	for name, c := range map[string]struct{ node, previous, wanted, want string }{
		"a label changes":     {"--labels=a=1,b=2,theirs=3", "--labels=a=1,b=2", "--labels=a=2", "--labels=a=2,theirs=3"},
		"someone took it":     {"--labels=a=theirs", "--labels=a=1", "", "--labels=a=theirs"},
		"flags had no effect": {"", "--labels=a=1 --taints=t:NoSchedule", "--labels=a=1 --taints=t:NoSchedule", "--labels=a=1 --taints=t:NoSchedule"},
		"a taint changes":     {"--taints=u=1:NoSchedule,theirs:NoExecute", "", "--taints=u=2:NoSchedule", "--taints=theirs:NoExecute,u=2:NoSchedule"},
		"noTaints":            {"--enable-worker", "--enable-worker", "--enable-worker --no-taints", ""},
		"the kubelet's flag":  {"", "", "--kubelet-extra-args=--node-labels=a=1", "--labels=a=1"},
		"a startup taint":     {"", "", "--taints=node.cilium.io/agent-not-ready:NoExecute", ""},
		"a worker lies": {
			"--labels=node-restriction.kubernetes.io/a=1", "--labels=node-restriction.kubernetes.io/a=1", "",
			"--labels=node-restriction.kubernetes.io/a=1",
		},
	} {
		n := nodeWith(c.node)
		for _, u := range compare(n, c.previous, c.wanted) {
			u.Apply(n)
		}
		if got, want := describeNode(n), describeNode(nodeWith(c.want)); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
		if again := compare(n, c.previous, c.wanted); len(again) > 0 {
			t.Errorf("%s: a second run changes %v", name, again[0].Changes)
		}
	}
}

func TestRevertRestoresWhatTheNodeHad(t *testing.T) {
	for name, c := range map[string]struct{ node, previous, wanted string }{
		"labels change":           {"--labels=a=1,b=2,theirs=3", "--labels=a=1,b=2", "--labels=a=2,c=3"},
		"taints change":           {"--taints=t=1:NoSchedule,u:NoSchedule", "--taints=t=1:NoSchedule,u:NoSchedule", "--taints=t=2:NoSchedule"},
		"someone else's value":    {"--labels=a=theirs", "--labels=a=1", "--labels=a=2"},
		"a worker claims a label": {"", "--labels=" + kube.SyncerNodeLabel + "=true", "--labels=a=1"},
		"a worker claims a value": {"--labels=zone=dmz", "--labels=zone=trusted", "--labels=a=1"},
		"a worker claims a taint": {"--taints=t=1:NoSchedule", "--taints=t=2:NoSchedule,u:NoExecute", "--labels=a=1"},
	} {
		n := nodeWith(c.node)
		u := compare(n, c.previous, c.wanted)[0]
		u.Apply(n)
		u.Revert(n)
		if got, want := describeNode(n), describeNode(nodeWith(c.node)); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

// nodeWith returns a Node with the labels and taints in k0s's flags.
func nodeWith(flags string) *corev1.Node {
	r := registrationOf(strings.Fields(flags))
	n := &corev1.Node{Spec: corev1.NodeSpec{Taints: r.taints}}
	n.Name, n.Labels = "w1", r.labels
	return n
}

func describeNode(n *corev1.Node) string { return fmt.Sprint(n.Labels, n.Spec.Taints) }

// compare returns the update of a worker's Node, if there's one.
func compare(n *corev1.Node, previous, wanted string) []*NodeUpdate {
	d := &Drift{Workers: []*Update{{
		Machine:   &machine.Machine{Entry: &config.HostEntry{Role: config.RoleWorker, Hostname: n.Name}},
		Installed: Installed{Service: k0s.Service{Args: strings.Fields(previous)}},
		Install:   k0s.Install{Flags: strings.Fields(wanted)},
	}}}
	d.CompareNodes([]kube.Node{kube.NodeOf(n.DeepCopy())})
	return d.Nodes
}

func TestFormerNode(t *testing.T) {
	own, other := netip.MustParseAddr("10.10.1.2"), netip.MustParseAddr("10.10.20.2")
	node := func(name string, controlPlane bool, address netip.Addr) []kube.Node {
		return []kube.Node{{Name: name, ControlPlane: controlPlane, Addresses: []netip.Addr{address}}}
	}
	for name, c := range map[string]struct {
		hostname, running string
		nodes             []kube.Node
		want              string
	}{
		"its kubelet runs":            {"", "--enable-worker", nil, "cp1"},
		"with another name":           {"a", "--enable-worker --kubelet-extra-args=--hostname-override=a", nil, "a"},
		"only the Node is left":       {"", "", node("cp1", true, own), "cp1"},
		"the flags no longer name it": {"a", "", node("a", true, own), "a"},
		"a worker has the same name":  {"", "", node("cp1", false, other), ""},
		"a worker claims the address": {"", "", node("w1", true, own), ""},
		"another controller's name":   {"cp2", "", node("cp2", true, other), ""},
	} {
		args := append([]string{"controller"}, strings.Fields(c.running)...)
		m := &machine.Machine{
			Entry: &config.HostEntry{Role: config.RoleController, Hostname: c.hostname},
			Facts: &host.Facts{Hostname: "cp1", Addresses: []netip.Addr{own}, K0sArgs: args},
		}
		u := &Update{Machine: m, Controller: &controlplane.Controller{Machine: m}}
		u.Service.Args = args
		if got := u.formerNode(c.nodes); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
