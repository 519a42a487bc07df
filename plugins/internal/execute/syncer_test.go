package execute

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// syncerAPI returns an API with all three controllers, and the ConfigMap in which the syncer reports these statuses. Without any, there's no
// syncer.
func syncerAPI(statuses ...string) *kube.Cluster {
	objects := slices.Concat(kubetest.Controller("cp1", "10.10.0.2", "a1"), kubetest.Controller("cp2", "10.10.1.2", "b2"),
		kubetest.Controller("cp3", "10.10.2.2", "c3"))
	if len(statuses) > 0 {
		status := &corev1.ConfigMap{
			ObjectMeta: metav1.ObjectMeta{Namespace: kube.SyncerNamespace, Name: kube.SyncerStatusName}, Data: map[string]string{},
		}
		for _, s := range statuses {
			status.Data[s] = s
		}
		objects = append(objects, status)
	}
	client, dynamic := kubetest.New(objects...)
	return &kube.Cluster{Client: client, Dynamic: dynamic}
}

func running(t *testing.T, api *kube.Cluster) (*machinetest.World, *Executor) {
	t.Helper()
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2", "10.10.1.2", "10.10.2.2")
	return w, executorOf(t, w, etcdtest.New(), api)
}

func TestSyncerProblemsAreShown(t *testing.T) {
	w, e := running(t, syncerAPI(`{"loadBalancer":"10.10.4.10:22","result":"success"}`,
		`{"loadBalancer":"10.10.4.11:22","result":"postponed","message":"by us"}`,
		`{"loadBalancer":"10.10.4.13:22","result":"busy","message":"by us"}`,
		`{"loadBalancer":"10.10.4.12:22","result":"refused","message":"the markers are broken","since":"2026-01-02T03:04:05Z"}`))
	e.warnOfSyncerProblems(e.State().Objects.Syncer)
	if got := w.Said(); strings.Count(got, "the syncer reports") != 1 ||
		!strings.Contains(got, "10.10.4.12:22") || !strings.Contains(got, "refused: the markers are broken") {
		t.Errorf("got %s", got)
	}
}

func TestAwaitSyncer(t *testing.T) {
	for name, c := range map[string]struct {
		status string
		says   string // expected warning; empty for none
	}{
		"syncer resumes":        {`{"loadBalancer":"a","result":"success"}`, ""},
		"syncer has a problem":  {`{"loadBalancer":"a","result":"refused","message":"why"}`, "refused: why"},
		"syncer doesn't resume": {`{"loadBalancer":"a","result":"postponed"}`, "hasn't resumed yet"},
		"HAProxy stays locked":  {`{"loadBalancer":"a","result":"busy"}`, "hasn't resumed yet"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, e := running(t, syncerAPI(c.status))
				e.awaitSyncer(t.Context())
				if got := w.Said(); (c.says == "") != (got == "") || !strings.Contains(got, c.says) {
					t.Errorf("got %q, want %q", got, c.says)
				}
			})
		})
	}
}

// Only cp1 has an EtcdMember. After a restore, it's also the only member, because the others join later.
func TestAwaitObjects(t *testing.T) {
	cp1, cp2 := etcdtest.Member(0xa1, "cp1", "10.10.0.2"), etcdtest.Member(0xb2, "cp2", "10.10.1.2")
	for name, c := range map[string]struct {
		members []etcd.Member
		missing string // controller that the warning names; empty for no warning
	}{
		"all members have one": {[]etcd.Member{cp1}, ""},
		"a member has none":    {[]etcd.Member{cp1, cp2}, "cp2"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := machinetest.New(t, machinetest.ClusterFile)
				w.ControlPlane("10.10.0.2", "10.10.1.2")
				client, dynamic := kubetest.New(kubetest.Controller("cp1", "10.10.0.2", "a1")...)
				executorOf(t, w, etcdtest.New(c.members...), &kube.Cluster{Client: client, Dynamic: dynamic}).awaitObjects(t.Context())
				if got := w.Said(); (c.missing == "") != (got == "") || !strings.Contains(got, c.missing) {
					t.Errorf("got %q, want %q", got, c.missing)
				}
			})
		})
	}
}
