package kube

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"
)

func TestSyncerStatuses(t *testing.T) {
	cluster, _ := withObjects()
	cluster.Client = fake.NewClientset()
	if got, err := cluster.SyncerStatuses(t.Context()); err != nil || got != nil {
		t.Errorf("without a syncer: got %v, %v", got, err)
	}
	object := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: SyncerNamespace, Name: SyncerStatusName}, Data: map[string]string{
		"b_22": `{"loadBalancer":"b:22","result":"refused","message":"why","since":"2026-01-02T03:04:05Z","later":1}`,
		"a_22": `{"loadBalancer":"a:22","result":"success","servers":[{"name":"cp1","address":"10.10.0.2","state":"up"}]}`,
	}}
	cluster.Client = fake.NewClientset(object)
	got, err := cluster.SyncerStatuses(t.Context())
	if err != nil || len(got) != 2 || got[0].LoadBalancer != "a:22" || got[0].Servers[0].State != "up" || got[1].Message != "why" || got[1].Since.IsZero() {
		t.Errorf("%+v, %v", got, err)
	}
	object.Data["b_22"] = "nonsense"
	cluster.Client = fake.NewClientset(object)
	if got, err = cluster.SyncerStatuses(t.Context()); err != nil || !strings.Contains(got[1].Message, "invalid") {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestMarkEtcdMember(t *testing.T) {
	cluster, client := withObjects(object("etcd.k0sproject.io/v1beta1", "EtcdMember", "cp1", nil))
	for _, by := range []string{`who "it" is`, ""} {
		for _, name := range []string{"cp1", "gone"} {
			if err := cluster.MarkEtcdMember(t.Context(), name, by); err != nil {
				t.Error(err)
			}
		}
		if members, err := cluster.EtcdMembers(t.Context()); err != nil || members[0].DrainedBy != by {
			t.Errorf("got %+v, %v; want %q", members, err, by)
		}
	}
	member, err := client.Resource(EtcdMembersResource()).Get(t.Context(), "cp1", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	member.SetAnnotations(map[string]string{DrainAnnotation: ""})
	if got := EtcdMemberOf(member).DrainedBy; got != "true" {
		t.Errorf("got %q for an empty value, want true", got)
	}
}
