package kube

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
)

// EtcdMembersResource is the API resource of EtcdMember objects.
func EtcdMembersResource() schema.GroupVersionResource {
	return schema.GroupVersionResource{Group: "etcd.k0sproject.io", Version: "v1beta1", Resource: "etcdmembers"}
}

// EtcdMember is k0s's object for an etcd member (etcd.k0sproject.io/v1beta1). k0s creates it when the member becomes a
// voter.
type EtcdMember struct {
	Name        string // the host's name in lower case
	Lease       string // name of the controller's Lease, or "" if k0s hasn't written it
	PeerAddress netip.Addr
	MemberID    string // hexadecimal
	Joined      bool
	Leaving     bool   // spec.leave is set, or the member has left
	Left        bool   // k0s reports that the member is no longer in etcd
	DrainedBy   string // value of DrainAnnotation, or "" without it
	Backup      Backup // of its host
}

const leaseLabel = "k0s.k0sproject.io/controller-lease"

// Node returns the name of the controller's Node, if it runs a kubelet. With --hostname-override, it isn't the host's
// name. k0s derives the Lease's name from it (k0s v1.34.10 and v1.36.3,
// pkg/component/controller/etcd_member_reconciler.go).
func (m EtcdMember) Node() string {
	return cmp.Or(strings.TrimPrefix(m.Lease, controllerLeasePrefix), m.Name)
}

// Annotations that a controller's scheduled backups set on its EtcdMember (pkg/k0s/backup.sh).
const (
	BackupIntervalAnnotation = "kubectl-ha.io/backup-interval"
	LastBackupAnnotation     = "kubectl-ha.io/last-backup"
)

// Backup describes a controller's scheduled backups.
type Backup struct {
	Every time.Duration // 0 if no backups are scheduled
	Last  time.Time     // time of the last successful one; zero if there's none
}

// backupOf reads the annotations. Invalid values count as missing.
func backupOf(object metav1.Object) Backup {
	var b Backup
	b.Every, _ = time.ParseDuration(object.GetAnnotations()[BackupIntervalAnnotation])
	b.Last, _ = time.Parse(time.RFC3339, object.GetAnnotations()[LastBackupAnnotation])
	return b
}

// DeleteBackupAnnotations removes the annotations of scheduled backups from all EtcdMembers.
func (c *Cluster) DeleteBackupAnnotations(ctx context.Context) error {
	members, err := c.EtcdMembers(ctx)
	if err != nil {
		return err
	}
	for _, m := range members {
		if m.Backup == (Backup{}) {
			continue
		}
		removed := map[string]any{BackupIntervalAnnotation: nil, LastBackupAnnotation: nil}
		if err := c.annotateEtcdMember(ctx, m.Name, removed); err != nil {
			return err
		}
	}
	return nil
}

// annotateEtcdMember changes annotations. The value nil removes one. If the object no longer exists, that's not an
// error.
func (c *Cluster) annotateEtcdMember(ctx context.Context, name string, annotations map[string]any) error {
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"annotations": annotations}})
	if err == nil {
		members := c.Dynamic.Resource(EtcdMembersResource())
		_, err = members.Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{})
	}
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("annotating EtcdMember %s: %w", name, err)
	}
	return nil
}

// EtcdMembers lists the EtcdMember objects. If the cluster doesn't have that kind (k0s before 1.31), there are none.
func (c *Cluster) EtcdMembers(ctx context.Context) ([]EtcdMember, error) {
	return listObjects(ctx, c.Dynamic.Resource(EtcdMembersResource()), "EtcdMember", EtcdMemberOf)
}

// EtcdMemberOf converts an EtcdMember object.
func EtcdMemberOf(object *unstructured.Unstructured) EtcdMember {
	member := EtcdMember{Name: object.GetName(), DrainedBy: drainedBy(object), Backup: backupOf(object)}
	member.Lease = object.GetLabels()[leaseLabel]
	// Fields that are missing or have an unexpected type stay empty. k0s may not have written the status yet.
	peer, _, _ := unstructured.NestedString(object.Object, "status", "peerAddress")
	member.PeerAddress, _ = ipaddr.Parse(peer)
	member.MemberID, _, _ = unstructured.NestedString(object.Object, "status", "memberID")
	member.Leaving, _, _ = unstructured.NestedBool(object.Object, "spec", "leave")
	conditions, _, _ := unstructured.NestedSlice(object.Object, "status", "conditions")
	for _, entry := range conditions {
		if condition, ok := entry.(map[string]any); ok && condition["type"] == "Joined" {
			member.Joined = condition["status"] == string(metav1.ConditionTrue)
			member.Left = condition["status"] == string(metav1.ConditionFalse)
			member.Leaving = member.Leaving || member.Left
		}
	}
	return member
}
