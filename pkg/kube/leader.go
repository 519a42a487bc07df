package kube

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// leaderLease is the Lease with which the controllers elect k0s's leader.
const leaderLease = "k0s-endpoint-reconciler"

// stepDownTime is how long k0s's leader needs to give up its Lease. It tries to renew it after 5 seconds, and keeps
// trying for 15 seconds (k0s v1.36.3, pkg/leaderelection).
const stepDownTime = 21 * time.Second

// K0sLeader returns the invocation ID of the k0s process that applies manifests and charts. It's empty if there's none.
func (c *Cluster) K0sLeader(ctx context.Context) (string, error) { return c.holderOf(ctx, leaderLease) }

func (c *Cluster) holderOf(ctx context.Context, name string) (string, error) {
	lease, err := c.Client.CoordinationV1().Leases(controllerLeaseNamespace).Get(ctx, name, metav1.GetOptions{})
	if err != nil || lease.Spec.HolderIdentity == nil {
		return "", err
	}
	return *lease.Spec.HolderIdentity, nil
}

// MoveK0sLeader makes the controller with this Node name k0s's leader. It holds the Lease itself until the previous
// leader has stepped down, so that there are never two. If it's interrupted, the Lease expires after a minute.
func (c *Cluster) MoveK0sLeader(ctx context.Context, name string) error {
	successor, err := c.holderOf(ctx, controllerLeasePrefix+name)
	if err != nil || successor == "" {
		return cmp.Or(err, fmt.Errorf("k0s on %s doesn't hold its Lease yet", name))
	}
	if leader, err := c.K0sLeader(ctx); err != nil || leader == successor {
		return err
	}
	if err := c.setK0sLeader(ctx, fieldManager); err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(stepDownTime):
		return c.setK0sLeader(ctx, successor)
	}
}

func (c *Cluster) setK0sLeader(ctx context.Context, holder string) error {
	patch, err := json.Marshal(map[string]any{"spec": map[string]any{"holderIdentity": holder, "leaseDurationSeconds": 60}})
	if err == nil {
		leases := c.Client.CoordinationV1().Leases(controllerLeaseNamespace)
		_, err = leases.Patch(ctx, leaderLease, types.MergePatchType, patch, metav1.PatchOptions{})
	}
	if err != nil {
		return fmt.Errorf("changing the Lease of k0s's leader: %w", err)
	}
	return nil
}
