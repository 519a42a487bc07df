package execute

import (
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane/controlplanetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
)

// withoutThird returns a stage that removes cp3. The members cp1 and cp2 list the given peers in their k0s.yaml.
func withoutThird(t *testing.T, peers map[string]string, more ...etcd.Member) (*machinetest.World, *controlplane.Scope) {
	t.Helper()
	w := controlplanetest.UnicastWorld(t, peers)
	e := etcdtest.New(append([]etcd.Member{etcdtest.Member(1, "cp1", cp1IP), etcdtest.Member(2, "cp2", cp2IP)}, more...)...)
	return w, observetest.Stage(t, observetest.New(t, w, e, nil), e.List(), 2)
}

// If etcd tolerates no failure, a restart would interrupt the API. Previous peers are no reason for that.
func TestPreviousPeersAreNoReasonToLoseTheQuorum(t *testing.T) {
	w, cp := withoutThird(t, map[string]string{"10.10.0.2": "10.10.1.2, 10.10.2.2", "10.10.1.2": "10.10.0.2, 10.10.2.2"})
	if err := updatePeers(cp).Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, address := range []string{"10.10.0.2", "10.10.1.2"} {
		h := w.Hosts[address]
		if object, err := config.ParseObject([]byte(h.Files[k0s.ConfigPath])); err != nil || object.HasPeer("10.10.2.2") {
			t.Errorf("%s: %v\n%s", address, err, h.Files[k0s.ConfigPath])
		}
		if strings.Contains(h.Did(), "restart") {
			t.Errorf("%s was restarted", address)
		}
	}
}

func TestANewPeerIsNoReasonToLoseTheQuorum(t *testing.T) {
	w, cp := withoutThird(t, map[string]string{"10.10.0.2": "10.10.2.2", "10.10.1.2": "10.10.0.2"},
		etcdtest.Member(3, "down", "10.10.9.2"))
	if err := updatePeers(cp).Run(t.Context()); cli.ExitCode(err) != cli.ExitRefused ||
		strings.Contains(w.Hosts["10.10.0.2"].Did(), "restart") {
		t.Errorf("got %v after %s", err, w.Hosts["10.10.0.2"].Did())
	}
}
