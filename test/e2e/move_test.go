//go:build e2e

package e2e

import (
	"net/netip"
	"os"
	"strings"
	"testing"
)

// TestMove gives a controller a new address, and interrupts its move. The incidents have more such cases.
func TestMove(t *testing.T) {
	t.Parallel()
	s := newSite(t, "guide")
	s.write(clusterFile{members: append(controllerWorker(guide[0]), controller(guide[1:]...)...)})
	s.mustInit()
	s.createObject("before")
	keys := s.objectKeys(s.etcdList(0).leader())

	s.move(guide[0])
	s.says(s.apply(0, "--dry-run"), s.host(guide[0]).Address().String())
	s.killedAt("restart-moved", haApply, "--yes")
	s.apply(0)
	s.says(s.apply(0), "Nothing changed")

	s.status(0, "-f", s.path("cluster.yaml"), "--wait=2m")
	s.checkServers(loadBalancer, guide...)
	s.checkObjects(guide[0], keys)
}

// move gives hosts new addresses, and writes those to the cluster file.
func (s *site) move(names ...string) {
	s.t.Helper()
	addresses := map[string]netip.Addr{}
	var changes []string
	for _, name := range names {
		before := s.host(name).Address()
		after := before.As4()
		after[3] ^= 128 // a second move goes back
		addresses[name] = netip.AddrFrom4(after)
		changes = append(changes, before.String()+",", addresses[name].String()+",")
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
