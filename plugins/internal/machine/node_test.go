package machine

import (
	"net/netip"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// A worker with the key of a retired CA can have a certificate for any name, and can also report that as its hostname.
func TestOnlyTheClusterFileListsAWorkersNode(t *testing.T) {
	nodes := []kube.Node{
		{Name: "w1", Addresses: []netip.Addr{netip.MustParseAddr("10.0.0.1")}}, {Name: "w2.east"}, {Name: "w2.west"},
	}
	for name, c := range map[string]struct {
		address, hostname, claimed string
		listed                     bool
	}{
		"the Node has its address":      {"10.0.0.1", "", "w1", true},
		"the Node has its DNS name":     {"w1.example.com", "", "w1", true},
		"the file names a deleted Node": {"10.0.0.9", "w9", "w9", true},
		"another host's Node":           {"10.0.0.9", "", "w1", false},
		"a Node that doesn't exist":     {"10.0.0.1", "", "cp4", false},
		"a Node with a similar name":    {"w2.east", "", "w2.west", false},
	} {
		m := &Machine{
			Entry:     &config.HostEntry{Hostname: c.hostname, Conn: config.Connection{SSH: &config.SSH{Address: c.address}}},
			Inspected: true, Facts: &host.Facts{Hostname: c.claimed},
			kubelet: kubelet{certificate: kube.NodeCertificate{Node: c.claimed}},
		}
		if w := m.ObservedWorker(nodes, &config.LoadBalancer{}); w.NodeUnlisted == c.listed {
			t.Errorf("%s: NodeUnlisted is %t", name, w.NodeUnlisted)
		}
	}
}
