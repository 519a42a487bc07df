package health

import (
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

func TestNodeRival(t *testing.T) {
	certificate := kube.NodeCertificate{Node: "w1"}
	own := Worker{Host: Host{ID: "own", Kubelet: certificate}, CA: "ours"}
	for name, c := range map[string]struct {
		other Worker
		want  string
	}{
		"it has a certificate for the Node":  {Worker{Host: Host{Kubelet: certificate}, CA: "ours"}, "other"},
		"it's unreachable, and has the Node": {Worker{Host: Host{Node: "w1"}}, "other"},
		"its certificate is from its own CA": {Worker{Host: Host{Kubelet: certificate}, CA: "theirs"}, ""},
	} {
		c.other.ID, c.other.Target = "other", "other"
		if got := (&Snapshot{Workers: []Worker{own, c.other}}).NodeRival(own); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
	own.Kubelet.Node = ""
	if got := (&Snapshot{Workers: []Worker{own, {Host: Host{Target: "new"}}}}).NodeRival(own); got != "" {
		t.Errorf("a worker without a Node has the rival %q", got)
	}
}
