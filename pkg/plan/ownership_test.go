package plan

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

// ownedCluster returns the state that Init predicts for three controllers, a worker and a load balancer.
func ownedCluster(t *testing.T) *health.Snapshot {
	t.Helper()
	const address = "10.10.4.10"
	host := func(name string) health.Host { return health.Host{ID: name, Name: name, InitSystem: "systemd"} }
	s := &health.Snapshot{
		Address: health.Address{Host: address}, Objects: health.UnknownObjects(), Etcd: etcd.NewState(nil),
		Workers: []worker{{Host: host("w1")}},
		Endpoint: &health.Endpoint{URL: "https://" + address + ":6443", Balancers: []health.LoadBalancer{
			{Host: host("lb1"), Setup: &health.BalancerSetup{}},
		}},
	}
	for i := range 3 {
		c := controller{Host: host(fmt.Sprint("cp", i+1)), Listed: true}
		c.Address = netip.AddrFrom4([4]byte{10, 10, byte(i), 2})
		c.Addresses = []netip.Addr{c.Address}
		s.Controllers = append(s.Controllers, c)
	}
	if s = After(s, Make(s, Init{}).Actions()...); len(s.Etcd.Views) != 3 {
		t.Fatalf("there's no cluster: %+v", s)
	}
	return s
}

// stoppedOn returns the state after k0s has stopped on some controllers.
func stoppedOn(s *health.Snapshot, indexes ...int) *health.Snapshot {
	p := newPrediction(s)
	for _, i := range indexes {
		p.stop(&p.Controllers[i])
	}
	return p.Snapshot
}

func isRefused(p Plan) bool { return len(p) > 0 && len(p[0].Problems) > 0 }

func TestGoalsRefuseHostsOfOtherClusters(t *testing.T) {
	const elsewhere = "10.10.9.9"
	restore := Restore{Backup: Backup{CA: ownedCluster(t).CA()}}
	for name, c := range map[string]struct {
		stopped []int
		change  func(*health.Snapshot)
		goals   []Goal
	}{
		"a controller with another CA": {nil, func(s *health.Snapshot) { s.Controllers[2].CA = "other" },
			[]Goal{Init{}, Join{}, Recover{}, restore}},
		"the whole cluster has another address": {nil, func(s *health.Snapshot) { s.Address.Host = elsewhere },
			[]Goal{Init{}, Join{}, Recover{}, restore}},
		"a stopped controller of a restored copy": {[]int{0, 1, 2}, func(s *health.Snapshot) {
			s.Controllers[2].ExternalAddress = elsewhere
			prediction{Snapshot: s}.makeOnlyMember(&s.Controllers[2])
		}, []Goal{Init{}, restore}},
		"another virtual address": {nil, func(s *health.Snapshot) { s.Address.Virtual = []string{elsewhere} }, []Goal{restore}},
		"a worker with another CA": {nil, func(s *health.Snapshot) { s.Workers[0].CA = "other" },
			[]Goal{Init{}, Join{}, restore}},
	} {
		for _, goal := range c.goals {
			s := stoppedOn(ownedCluster(t), c.stopped...)
			if p := Make(s, goal); isRefused(p) {
				t.Errorf("%s: %T refuses its own cluster: %v", name, goal, p[0].Problems)
			}
			if c.change(s); !isRefused(Make(s, goal)) {
				t.Errorf("%s: %T doesn't refuse", name, goal)
			}
		}
	}
}

func TestInitCorrectsTheAddressOfAVoter(t *testing.T) {
	s := ownedCluster(t)
	s.Controllers[2].ExternalAddress, s.Controllers[2].Bypasses = "cp3.example.com", true
	p := Make(s, Init{})
	if _, corrects := Find[AddExternalAddress](p); isRefused(p) || !corrects {
		t.Errorf("got %+v", p)
	}
}
