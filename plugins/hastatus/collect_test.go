package hastatus

import (
	"errors"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// HAProxy and the syncer see that cp1 is down. They only have a problem if cp1 itself is healthy.
func TestBlameForAServerThatIsDown(t *testing.T) {
	members := []etcd.Member{etcdtest.Member(1, "cp1", "10.10.0.2")}
	for name, c := range map[string]struct {
		change func(s *state)
		want   []string
	}{
		"the network":    {func(*state) {}, []string{"load-balancers", "syncer"}},
		"its API server": {func(s *state) { s.servers[0].Ready = errors.New("connection refused") }, []string{"api-servers"}},
		"its etcd":       {func(s *state) { clear(s.etcd.Views) }, []string{"etcd"}},
	} {
		s := &state{
			etcd:       etcd.NewState([]etcd.View{{Status: etcd.Status{ID: 1, Leader: 1}, Members: members}}),
			objectsErr: errors.New("not needed"),
			servers:    []health.APIServer{{Name: "cp1"}},
			balancers: []health.LoadBalancer{{Running: true, Backends: []string{"api"}, Servers: []haproxy.ServerState{
				{Backend: "api", Address: netip.MustParseAddr("10.10.0.2"), Status: "DOWN"},
			}}},
			syncer: []kube.SyncerStatus{{Result: kube.SyncerUnchecked, Servers: []kube.ServerStatus{{Name: "cp1", State: "down"}}}},
		}
		c.change(s)
		var got []string
		for _, row := range s.rows(time.Now()) {
			if len(row.Problems) > 0 {
				got = append(got, row.ID)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: these rows have problems: %q, want %q", name, got, c.want)
		}
	}
}
