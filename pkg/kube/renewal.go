package kube

import (
	"context"
	"fmt"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/scheme"
)

// LeasePrefix is where the API server stores Leases in etcd.
const LeasePrefix = "/registry/leases/"

// LastRenewal returns when the last one of these Leases was renewed. Each one is a value from etcd. As Kubernetes
// renews a Lease every two seconds, that's about the time of etcd's last write. If there's no Lease, the result is
// zero.
func LastRenewal(leases [][]byte) time.Time {
	var last time.Time
	for _, value := range leases {
		object, _, err := scheme.Codecs.UniversalDeserializer().Decode(value, nil, nil)
		lease, ok := object.(*coordinationv1.Lease)
		if err == nil && ok && lease.Spec.RenewTime != nil && lease.Spec.RenewTime.After(last) {
			last = lease.Spec.RenewTime.Time
		}
	}
	return last
}

// LeaderRenewals returns when the scheduler and the controller manager last renewed their Leases, by their names.
func (c *Cluster) LeaderRenewals(ctx context.Context) (map[string]time.Time, error) {
	leases, err := c.Client.CoordinationV1().Leases(metav1.NamespaceSystem).List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("listing the Leases in %s: %w", metav1.NamespaceSystem, err)
	}
	renewals := map[string]time.Time{}
	for _, lease := range leases.Items {
		if (lease.Name == "kube-scheduler" || lease.Name == "kube-controller-manager") && lease.Spec.RenewTime != nil {
			renewals[lease.Name] = lease.Spec.RenewTime.Time
		}
	}
	return renewals, nil
}
