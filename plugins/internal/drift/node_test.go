package drift

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

func TestApplyToNode(t *testing.T) {
	for name, c := range map[string]struct{ node, former, wanted, want string }{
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
		of := func(flags string) registration { return registrationOf(strings.Fields(flags)) }
		u := &NodeUpdate{Host: &Update{Machine: &machine.Machine{Entry: &config.HostEntry{}}}, former: of(c.former), wanted: of(c.wanted)}
		n := &corev1.Node{Spec: corev1.NodeSpec{Taints: of(c.node).taints}}
		n.Labels = of(c.node).labels
		u.Apply(n)
		if got, want := fmt.Sprint(n.Labels, n.Spec.Taints), fmt.Sprint(of(c.want).labels, of(c.want).taints); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
		if again := u.Apply(n); len(again) > 0 {
			t.Errorf("%s: a second run changes %v", name, again)
		}
	}
}
