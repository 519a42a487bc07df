//go:build e2e

package e2e

import (
	"net/netip"
	"os"
	"strings"
	"testing"
)

// TestMove gives controllers new addresses; the incidents have more such cases. Each subtest continues
// with the control plane of the one before.
func TestMove(t *testing.T) {
	t.Parallel()
	s := newSite(t, "guide")
	s.write(clusterFile{members: append(controllerWorker(guide[0]), controller(guide[1:]...)...)})
	s.mustInit()
	run := func(name string, test func(*site)) {
		passed := t.Run(name, func(t *testing.T) {
			s := s.in(t)
			s.createObject("before")
			keys := s.objectKeys(s.etcdList(0).leader())
			test(s)
			s.status(0, "-f", s.path("cluster.yaml"), "--wait=2m")
			s.checkServers(loadBalancer, guide...)
			s.checkObjects(guide[0], keys)
		})
		if !passed {
			t.FailNow()
		}
	}
	run("one, interrupted", func(s *site) {
		s.move(guide[0])
		s.says(s.update(0, "--dry-run"), "peerAddress: "+s.host(guide[0]).Address().String())
		s.killedAt("restart-moved", haUpdate, "--yes")
		s.update(0)
		s.says(s.update(0), "Nothing to change")
	})
	run("two swap their addresses", func(s *site) {
		a, b := s.host(guide[0]), s.host(guide[1])
		s.moveTo(map[string]netip.Addr{a.Name(): b.Address(), b.Name(): a.Address()})
		s.says(s.update(3, "--yes"), "kubectl ha-recover")
		s.backup(0, "--output-file", "backup.tar.gz")
		s.recover(0, "--yes")
	})
}

// move gives hosts new addresses, and writes those to the cluster file.
func (s *site) move(names ...string) {
	s.t.Helper()
	addresses := map[string]netip.Addr{}
	for _, name := range names {
		address := s.host(name).Address().As4()
		address[3] ^= 128 // a second move goes back
		addresses[name] = netip.AddrFrom4(address)
	}
	s.moveTo(addresses)
}

func (s *site) moveTo(addresses map[string]netip.Addr) {
	s.t.Helper()
	var changes []string
	for name, address := range addresses {
		changes = append(changes, s.host(name).Address().String()+",", address.String()+",")
	}
	text, err := os.ReadFile(s.path("cluster.yaml"))
	s.must(err)
	s.must(os.WriteFile(s.path("cluster.yaml"), []byte(strings.NewReplacer(changes...).Replace(string(text))), 0o600))
	s.must(s.Move(s.t.Context(), addresses))
}

// powerCycle cuts the power of hosts, and starts them again.
func (s *site) powerCycle(names ...string) {
	s.t.Helper()
	for _, name := range names {
		s.must(s.host(name).Kill(s.t.Context()))
	}
	for _, name := range names {
		s.must(s.host(name).Start(s.t.Context()))
	}
}
