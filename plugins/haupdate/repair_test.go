package haupdate

import (
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation/operationtest"
)

func TestNoRepairStartsAnIsolatedMember(t *testing.T) {
	w, e := movedCluster(t, cp1, cp2, cp3)
	e.Alarms = []etcd.Alarm{{Member: 1, Type: etcd.NoSpace}}
	op := operationtest.New(t, w, e, nil)
	op.ControlPlane.Controllers()[0].Checkpoint = &k0s.Checkpoint{Isolated: true, Unchanged: true}
	if r, err := planRepair(t.Context(), op, true); r != nil || err != nil {
		t.Errorf("got %+v, %v", r, err)
	}
}

func TestCheckQuota(t *testing.T) {
	const size = 64<<20 - 4096 // etcd has refused a write that wouldn't fit
	s := etcd.NewState([]etcd.View{{Status: etcd.Status{ID: 1, DBSize: 1}}, {Status: etcd.Status{ID: 2, DBSize: size}}})
	for setting, fits := range map[string]bool{
		`quota-backend-bytes: "67108864"`: false, `quota-backend-bytes: 1024`: false,
		`quota-backend-bytes: "134217728"`: true, `quota-backend-bytes: 8589934592`: true, ``: true,
	} {
		file, err := config.ParseObject([]byte("spec: {storage: {etcd: {extraArgs: {" + setting + "}}}}"))
		if err != nil {
			t.Fatal(err)
		}
		running := config.Object{}.WithFieldsOf(file, config.EtcdQuotaField)
		if err := checkQuota(s, quotaIn(running)); (err == nil) != fits {
			t.Errorf("%s: got %v", setting, err)
		}
	}
}
