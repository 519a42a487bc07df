package k0sconfig_test

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane/controlplanetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/k0sconfig"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
)

func TestHostBehindNAT(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.Hosts["10.10.0.2"].State.Addresses = []netip.Addr{netip.MustParseAddr("192.168.0.1")}
	cp := observetest.New(t, w, nil, nil).Scope()
	object := k0sconfig.ForNew(cp, cp.Seed)
	if text, err := object.YAML(); err != nil || !strings.Contains(string(text), "peerAddress: 192.168.0.1") {
		t.Errorf("got %s, %v", text, err)
	}
	if sans := object.SANs(); !slices.Contains(sans, "10.10.0.2") {
		t.Errorf("the certificate must be valid for the public address, but is for %q", sans)
	}
	if servers, _ := cp.MemberServers(); len(servers) != 1 || servers[0].Address.String() != "192.168.0.1" {
		t.Errorf("got servers %v", servers)
	}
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
		cp := observetest.New(t, controlplanetest.UnicastWorld(t, c.peers), nil, nil).Scope()
		object := k0sconfig.ForNew(cp, cp.Controllers()[2])
		if object.CPLB() != c.want || !object.HasPeer("10.10.0.2") || !object.HasPeer("10.10.1.2") || object.UnicastSource() != "10.10.2.2" ||
			object.ExternalAddress() != "" || slices.Contains(object.SANs(), "10.10.4.100") == c.want {
			t.Errorf("%s: got %v", name, object)
		}
	}
}

func TestPeersAreOnlyUpdatedIfTheyChange(t *testing.T) {
	for name, c := range map[string]struct {
		peers   map[string]string
		leaving []int
		want    string
	}{
		"up to date": {map[string]string{"10.10.0.2": "10.10.2.2, 10.10.1.2", "10.10.1.2": "10.10.0.2, 10.10.2.2"}, nil, ""},
		"one joins":  {map[string]string{"10.10.0.2": "10.10.1.2", "10.10.1.2": "10.10.0.2"}, nil, "cp1 cp2"},
		"one leaves": {map[string]string{"10.10.0.2": "10.10.1.2, 10.10.2.2", "10.10.1.2": "10.10.0.2"}, []int{2}, "cp1"},
	} {
		cp := observetest.Stage(t, observetest.New(t, controlplanetest.UnicastWorld(t, c.peers), nil, nil), nil, c.leaving...)
		if got := controlplanetest.Names(k0sconfig.WithOldPeers(cp)); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// A command was killed after it had written k0s.yaml.
func TestPeersAreOutdatedUntilK0sRestarts(t *testing.T) {
	w := controlplanetest.UnicastWorld(t, map[string]string{"10.10.0.2": "10.10.1.2, 10.10.2.2", "10.10.1.2": "10.10.0.2, 10.10.2.2"})
	cp := observetest.New(t, w, nil, nil).Scope()
	const status = `{"ClusterConfig": {"spec": {"network": {"controlPlaneLoadBalancing": {"enabled": true, "keepalived":
		{"vrrpInstances": [{"unicastSourceIP": "10.10.0.2", "unicastPeers": [%s]}]}}}}}}`
	for _, c := range [][2]string{{`"10.10.1.2"`, "cp1"}, {`"10.10.1.2", "10.10.2.2", "10.10.9.9"`, ""}} {
		if err := json.Unmarshal(fmt.Appendf(nil, status, c[0]), cp.Controllers()[0].Status()); err != nil {
			t.Fatal(err)
		}
		if got := controlplanetest.Names(k0sconfig.WithOldPeers(cp)); got != c[1] {
			t.Errorf("%s: got %q, want %q", c[0], got, c[1])
		}
	}
}
