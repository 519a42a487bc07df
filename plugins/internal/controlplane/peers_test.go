package controlplane

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// cplbFile has three controllers with k0s's own load balancing.
const cplbFile = `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
spec:
  hosts:
    - {role: controller, ssh: {address: 10.10.0.2}}
    - {role: controller, ssh: {address: 10.10.1.2}}
    - {role: controller, ssh: {address: 10.10.2.2}}
  k0s:
    config:
      spec: {network: {controlPlaneLoadBalancing: {enabled: true, keepalived: {vrrpInstances: [{virtualIPs: [10.10.4.100/16], authPass: a%s}]}}}}
`

// inspectCPLB returns a control plane whose members list the given peers in their k0s.yaml.
func inspectCPLB(t *testing.T, peers map[string]string, more ...etcd.Member) (*machinetest.World, *ControlPlane) {
	t.Helper()
	w := machinetest.New(t, fmt.Sprintf(cplbFile, ", unicastPeers: [10.10.0.2]"))
	for address, list := range peers {
		w.ControlPlane(address)
		w.Hosts[address].Files[k0s.ConfigPath] = fmt.Sprintf("spec: {api: {address: %[1]s}, network: {controlPlaneLoadBalancing: {enabled: true, "+
			"keepalived: {vrrpInstances: [{virtualIPs: [10.10.4.100/16], authPass: a, unicastSourceIP: %[1]s, unicastPeers: [%[2]s]}]}}}}\n", address, list)
	}
	members := append([]etcd.Member{etcdtest.Member(1, "cp1", "10.10.0.2"), etcdtest.Member(2, "cp2", "10.10.1.2")}, more...)
	cp := inspect(t, w, etcdtest.New(members...), nil)
	for _, m := range cp.Controllers() {
		m.Voter = !m.New
	}
	return w, cp
}

// A new cluster's controllers know each other from the start. A controller that joins later must not use the virtual address before the
// others know it.
func TestJoinerDoesNotTakeTheVirtualAddress(t *testing.T) {
	for name, c := range map[string]struct {
		peers map[string]string
		want  bool
	}{
		"new cluster":              {nil, true},
		"the others don't know it": {map[string]string{"10.10.0.2": "10.10.1.2", "10.10.1.2": "10.10.0.2"}, false},
		"the others know it":       {map[string]string{"10.10.0.2": "10.10.1.2, 10.10.2.2", "10.10.1.2": "10.10.0.2, 10.10.2.2"}, true},
	} {
		_, cp := inspectCPLB(t, c.peers)
		object := cp.newConfig(cp.Controllers()[2])
		if object.CPLB() != c.want || !object.HasPeer("10.10.0.2") || !object.HasPeer("10.10.1.2") || object.UnicastSource() != "10.10.2.2" ||
			object.ExternalAddress() != "" || slices.Contains(object.SANs(), "10.10.4.100") == c.want {
			t.Errorf("%s: got %v", name, object)
		}
	}
}

func TestPeersAreOnlyUpdatedIfTheyChange(t *testing.T) {
	for name, c := range map[string]struct {
		peers map[string]string
		left  int // controllers that remain
		want  string
	}{
		"up to date": {map[string]string{"10.10.0.2": "10.10.2.2, 10.10.1.2", "10.10.1.2": "10.10.0.2, 10.10.2.2"}, 3, ""},
		"one joins":  {map[string]string{"10.10.0.2": "10.10.1.2", "10.10.1.2": "10.10.0.2"}, 3, "cp1 cp2"},
		"one leaves": {map[string]string{"10.10.0.2": "10.10.1.2, 10.10.2.2", "10.10.1.2": "10.10.0.2"}, 2, "cp1"},
	} {
		_, cp := inspectCPLB(t, c.peers)
		only(cp, cp.Controllers()[:c.left]...)
		if got := names(cp.withOldPeers()); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// A command was killed after it had written k0s.yaml.
func TestPeersAreOutdatedUntilK0sRestarts(t *testing.T) {
	_, cp := inspectCPLB(t, map[string]string{"10.10.0.2": "10.10.1.2, 10.10.2.2", "10.10.1.2": "10.10.0.2, 10.10.2.2"})
	const status = `{"ClusterConfig": {"spec": {"network": {"controlPlaneLoadBalancing": {"enabled": true, "keepalived":
		{"vrrpInstances": [{"unicastSourceIP": "10.10.0.2", "unicastPeers": [%s]}]}}}}}}`
	for _, c := range [][2]string{{`"10.10.1.2"`, "cp1"}, {`"10.10.1.2", "10.10.2.2", "10.10.9.9"`, ""}} {
		if err := json.Unmarshal(fmt.Appendf(nil, status, c[0]), cp.Controllers()[0].Status()); err != nil {
			t.Fatal(err)
		}
		if got := names(cp.withOldPeers()); got != c[1] {
			t.Errorf("%s: got %q, want %q", c[0], got, c[1])
		}
	}
}

// If etcd tolerates no failure, a restart would interrupt the API. Previous peers are no reason for that.
func TestPreviousPeersAreNoReasonToLoseTheQuorum(t *testing.T) {
	w, cp := inspectCPLB(t, map[string]string{"10.10.0.2": "10.10.1.2, 10.10.2.2", "10.10.1.2": "10.10.0.2, 10.10.2.2"})
	only(cp, cp.Controllers()[:2]...)
	if err := UpdatePeers("", cp).Run(t.Context()); err != nil {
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

func TestRunningClusterNeedsTheSameLoadBalancing(t *testing.T) {
	w, cp := inspectCPLB(t, map[string]string{"10.10.0.2": "10.10.1.2"})
	interrupted := cp.newController(cp.Seed.Machine) // joined, but its load balancing is still off
	interrupted.Config = cp.Seed.Config.WithCPLB(false)
	cp.hosts = append([]*Controller{interrupted}, cp.hosts...)
	machinetest.ExpectProblems(t, cp.CheckK0s())
	cp.hosts = cp.hosts[1:]
	cp.File.LoadBalancer.Address = "10.10.4.101"
	machinetest.ExpectProblems(t, cp.CheckK0s(), "doesn't have the address 10.10.4.101")
	if said := w.Said(); said != "" {
		t.Errorf("there's no reason for a warning: %s", said)
	}
}

// k0s can hang while it stops. keepalived would then keep the address, although the API server has already stopped.
func TestControllerReleasesTheAddressBeforeItStops(t *testing.T) {
	w, cp := inspectCPLB(t, map[string]string{"10.10.0.2": "10.10.1.2"})
	m := cp.Controllers()[0]
	h := w.Hosts["10.10.0.2"]
	for balances, want := range map[bool]int{true: 2, false: 1} {
		h.Forget()
		m.Config = m.Config.WithCPLB(balances)
		if err := m.Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
		did := strings.Split(h.Did(), "\nstop ")
		if len(did) != want || balances && !strings.Contains(did[0], "keepalived") {
			t.Errorf("balances: %v: got\n%s", balances, h.Did())
		}
	}
}

func TestANewPeerIsNoReasonToLoseTheQuorum(t *testing.T) {
	w, cp := inspectCPLB(t, map[string]string{"10.10.0.2": "10.10.2.2", "10.10.1.2": "10.10.0.2"},
		etcdtest.Member(3, "down", "10.10.9.2"))
	only(cp, cp.Controllers()[:2]...)
	if err := UpdatePeers("", cp).Run(t.Context()); cli.ExitCode(err) != cli.ExitRefused ||
		strings.Contains(w.Hosts["10.10.0.2"].Did(), "restart") {
		t.Errorf("got %v after %s", err, w.Hosts["10.10.0.2"].Did())
	}
}
