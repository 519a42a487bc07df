package controlplane

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// TestUnlistedMembersHaveTheSameKeys polls a member that isn't in the file, and only accepts the user and the key of cp3.
func TestUnlistedMembersHaveTheSameKeys(t *testing.T) {
	w := machinetest.New(t, strings.Replace(machinetest.ClusterFile, "{address: 10.10.2.2, user: ops}", "{address: 10.10.2.2, user: ops, keyPath: /key}", 1))
	w.ControlPlane("10.10.0.2")
	w.Hosts["10.10.9.2"] = machinetest.NewConn(t, config.Connection{}, "cp9", "10.10.9.2")
	w.ControlPlane("10.10.9.2")
	e := etcdtest.New(etcdtest.Member(1, "cp1", "10.10.0.2"), etcdtest.Member(9, "cp9", "10.10.9.2"))
	cp := New(w.Settings, w.File, Connectors{
		Host: func(ctx context.Context, conn config.Connection) (machine.Conn, error) {
			if conn.Address() == "10.10.9.2" && (conn.SSH.User != "ops" || conn.SSH.KeyPath != "/key") {
				return nil, errors.New("the host accepts none of the keys")
			}
			return w.Connect(ctx, conn)
		},
		Etcd: func(_ context.Context, m *Controller) (Etcd, error) { return e.At(m.Address), nil },
	})
	cp.Inspect(t.Context())
	s, _ := cp.Poll(t.Context())
	if len(s.Views) != 2 || len(s.Silent) > 0 {
		t.Errorf("got %+v", s)
	}
}
