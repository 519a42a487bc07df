package syncer

import (
	"slices"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

func memberObject(name, address string, annotations map[string]string) *unstructured.Unstructured {
	object := &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "etcd.k0sproject.io/v1beta1", "kind": "EtcdMember", "metadata": map[string]any{"name": name},
		"status": map[string]any{"peerAddress": address},
	}}
	object.SetAnnotations(annotations)
	return object
}

func TestStoreReportsOnlyRelevantChanges(t *testing.T) {
	changes := 0
	s := newStore(func() { changes++ })
	check := func(what string, want int, err error) {
		t.Helper()
		if changes != want || err != nil {
			t.Errorf("%s: reported %d changes, want %d; %v", what, changes, want, err)
		}
		changes = 0
	}
	if _, synced := s.list(); synced {
		t.Error("the store is complete before the first list")
	}
	check("an empty list", 1, s.Replace(nil, "1"))
	check("the same list", 0, s.Replace(nil, "2"))
	member := memberObject("cp1", "10.0.0.1", nil)
	check("a new member", 1, s.Add(member))
	check("a label", 0, s.Update(memberObject("cp1", "10.0.0.1", map[string]string{"a": "b"})))
	check("a drain annotation", 1, s.Update(memberObject("cp1", "10.0.0.1", map[string]string{DrainAnnotation: ""})))
	check("another address", 1, s.Update(memberObject("cp1", "10.0.0.2", map[string]string{DrainAnnotation: ""})))
	members, synced := s.list()
	if want := (Controller{Name: "cp1", Address: ip("10.0.0.2"), Leaving: true}); !synced || !slices.Equal(members, []Controller{want}) {
		t.Errorf("%+v, %v", members, synced)
	}
	check("a deletion", 1, s.Delete(member))
	check("another deletion", 0, s.Delete(member))
	if err := s.Update("nonsense"); err == nil {
		t.Error("accepted nonsense")
	}
}

func TestReadEtcdMember(t *testing.T) {
	deleted := memberObject("cp1", "10.0.0.1", nil)
	now := metav1.Now()
	deleted.SetDeletionTimestamp(&now)
	leaving := memberObject("cp1", "10.0.0.1", nil)
	leaving.Object["spec"] = map[string]any{"leave": true}
	joined := func(status string) *unstructured.Unstructured {
		member := memberObject("cp1", "10.0.0.1", nil)
		member.Object["status"].(map[string]any)["conditions"] = []any{map[string]any{"type": "Joined", "status": status}}
		return member
	}
	annotated := func(name, value string) *unstructured.Unstructured {
		return memberObject("cp1", "10.0.0.1", map[string]string{name: value})
	}
	for name, c := range map[string]struct {
		member *unstructured.Unstructured
		want   Controller
	}{
		"a member":                   {joined("True"), Controller{Address: ip("10.0.0.1"), Role: voter}},
		"removed from etcd":          {joined("False"), Controller{Address: ip("10.0.0.1"), Role: previousMember, Leaving: true}},
		"unknown role":               {joined("Unknown"), Controller{Address: ip("10.0.0.1")}},
		"requested to leave":         {leaving, Controller{Address: ip("10.0.0.1"), Leaving: true}},
		"being deleted":              {deleted, Controller{Address: ip("10.0.0.1"), Leaving: true}},
		"drain annotation":           {annotated(DrainAnnotation, ""), Controller{Address: ip("10.0.0.1"), Leaving: true}},
		"address annotation":         {annotated(AddressAnnotation, "192.0.2.1"), Controller{Address: ip("192.0.2.1")}},
		"invalid address annotation": {annotated(AddressAnnotation, "x"), Controller{Address: ip("10.0.0.1")}},
		"no address":                 {memberObject("cp1", "", nil), Controller{}},
	} {
		c.want.Name = "cp1"
		if got, err := readEtcdMember(c.member); err != nil || got != c.want {
			t.Errorf("%s: got %+v, %v", name, got, err)
		}
	}
}

func TestOperationExpires(t *testing.T) {
	now, changes := time.Unix(1000, 0), 0
	o := newOperation(func() { changes++ })
	o.now = func() time.Time { return now }
	lease := func(holder string, renewed int64) *coordinationv1.Lease {
		at := metav1.NewMicroTime(time.Unix(renewed, 0))
		return &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: kube.OperationLease},
			Spec: coordinationv1.LeaseSpec{HolderIdentity: &holder, RenewTime: &at}}
	}
	if o.known() {
		t.Error("the Lease is known before it was read")
	}
	expect := func(want string, wantChanges int, err error) {
		t.Helper()
		if got := o.held(); got != want || changes != wantChanges || err != nil {
			t.Errorf("held by %q, want %q; reported %d changes, want %d; %v", got, want, changes, wantChanges, err)
		}
		changes = 0
	}
	expect("", 1, o.Replace(nil, "1"))
	// The time in the Lease doesn't matter.
	expect("anna", 1, o.Add(lease("anna", 5)))
	now = now.Add(50 * time.Second)
	expect("anna", 0, o.Update(lease("anna", 6)))
	now = now.Add(50 * time.Second)
	expect("anna", 0, nil)
	now = now.Add(11 * time.Second)
	expect("", 0, o.Update(lease("anna", 6)))
	expect("anna", 0, o.Update(lease("anna", 7)))
	expect("", 1, o.Update(lease("", 8)))
	expect("bert", 1, o.Replace([]any{lease("bert", 9)}, "2"))
	expect("", 1, o.Delete(nil))
	other := lease("carl", 10)
	other.Name = "another"
	expect("", 0, o.Update(other))
}
