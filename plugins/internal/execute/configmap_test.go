package execute

import (
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane/controlplanetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
)

func TestSaveHosts(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane(cp1IP)
	e := etcdtest.New(etcdtest.Member(1, "cp1", cp1IP), etcdtest.Member(2, "cp2", "10.10.1.2"), etcdtest.Member(4, "cp4", "10.10.3.2"))
	api := controlplanetest.API()
	cp := observetest.Stage(t, observetest.New(t, w, e, api), nil, 2)
	before, err := config.Write(w.File.Portable([]*config.HostEntry{
		{Conn: config.Connection{SSH: &config.SSH{Address: "192.0.2.4", User: "ops", Port: 2222}}, Role: config.RoleController, PrivateAddress: "10.10.3.2"},
		{Conn: config.Connection{SSH: &config.SSH{Address: "10.10.8.2"}}, Role: config.RoleController}, // no longer a member
		{Conn: config.Connection{SSH: &config.SSH{Address: "10.10.0.2", User: "old"}}, Role: config.RoleController},
	}, ""))
	if err == nil {
		err = api.WriteConfigMap(t.Context(), kube.ConfigMap{File: string(before)})
	}
	if err != nil {
		t.Fatal(err)
	}
	save := func(leaving ...etcd.Member) string {
		t.Helper()
		s := saveHosts(cp, leaving...)
		if reason, err := s.Skip(t.Context()); reason != "" || err != nil {
			t.Errorf("got %q, %v", reason, err)
		}
		if err := s.Run(t.Context()); err != nil {
			t.Fatal(err)
		}
		if reason, err := s.Skip(t.Context()); reason != "already up to date" || err != nil {
			t.Errorf("got %q, %v", reason, err)
		}
		text, err := api.SavedFile(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		f, err := config.LoadText("ConfigMap", []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		var hosts []string
		for _, h := range f.Cluster.Hosts {
			hosts = append(hosts, h.Conn.String())
		}
		return strings.Join(hosts, " ")
	}
	if got := save(); got != "root@10.10.0.2:22 root@10.10.1.2:22 ops@192.0.2.4:2222" {
		t.Errorf("got %s", got)
	}
	if got := save(e.List()[2]); got != "root@10.10.0.2:22 root@10.10.1.2:22" {
		t.Errorf("while cp4 leaves: got %s", got)
	}
	if err := api.WriteConfigMap(t.Context(), kube.ConfigMap{File: "{"}); err != nil {
		t.Fatal(err)
	}
	if got := save(); got != "root@10.10.0.2:22 root@10.10.1.2:22" {
		t.Errorf("after an invalid ConfigMap: got %s", got)
	}
	storage := map[string]any{"etcd": map[string]any{"extraArgs": map[string]any{"quota-backend-bytes": "8000000000"}}}
	cp.Seed.Config = config.Object{"spec": map[string]any{"storage": storage}}
	save()
	if note, err := kube.ReadConfigMap(t.Context(), api.ConfigMaps()); err != nil || note.EtcdQuota != 8e9 {
		t.Errorf("after etcd's quota was raised: got %d, %v", note.EtcdQuota, err)
	}
}
