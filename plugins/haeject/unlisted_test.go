package haeject

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation/operationtest"
)

func TestVerifyUnlisted(t *testing.T) {
	const address = "10.10.1.2"
	for name, c := range map[string]struct {
		change func(*controlplane.Controller)
		member uint64
		want   string
	}{
		"it's the member":       {func(*controlplane.Controller) {}, 2, ""},
		"its member is removed": {func(*controlplane.Controller) {}, 0, ""},
		"it has no data yet":    {func(m *controlplane.Controller) { m.EtcdData = false }, 3, ""},
		"another member's data": {func(*controlplane.Controller) {}, 3, "another etcd member"},
		"another cluster":       {func(m *controlplane.Controller) { m.CA = "other" }, 2, "doesn't belong"},
		"another host":          {func(m *controlplane.Controller) { m.Facts.Addresses = nil }, 2, "doesn't have the"},
		"a worker with the CA": {
			func(m *controlplane.Controller) { m.EtcdData, m.Facts.Services = false, nil }, 2, "isn't a controller",
		},
	} {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane("10.10.0.2", address)
		cp := operationtest.New(t, w, etcdtest.New(etcdtest.Member(2, "cp2", address)), nil).ControlPlane
		m := cp.Controllers()[1]
		if _, _, err := cp.Ask(t.Context(), cp.Controllers()[1:2]); err != nil {
			t.Fatal(err)
		}
		c.change(m)
		err := verifyUnlisted(m, cp.CA(), netip.MustParseAddr(address), etcd.Member{ID: c.member})
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
