package etcdclient

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
)

func markUnsafe(err error) error {
	for _, refusal := range []error{rpctypes.ErrMemberLearnerNotReady, rpctypes.ErrMemberNotEnoughStarted,
		rpctypes.ErrUnhealthy} {
		if errors.Is(err, refusal) {
			return fmt.Errorf("%w: %w", etcd.ErrUnsafe, err)
		}
	}
	return err
}

// Remove removes a member. Call it on a client of another member, and check etcd.CanRemove first. If the member no
// longer exists, that's not an error.
func (c *Client) Remove(ctx context.Context, member etcd.Member) error {
	_, err := c.api.MemberRemove(ctx, member.ID)
	if err != nil && !errors.Is(err, rpctypes.ErrMemberNotFound) {
		return fmt.Errorf("removing %s from etcd: %w", member, markUnsafe(err))
	}
	return nil
}

// Promote turns a learner into a voter. It works on a client of any member. If the learner hasn't caught up with the
// leader, etcd refuses with etcd.ErrUnsafe. If it's already a voter, that's not an error.
func (c *Client) Promote(ctx context.Context, member etcd.Member) error {
	if _, err := c.api.MemberPromote(ctx, member.ID); err != nil && !errors.Is(err, rpctypes.ErrMemberNotLearner) {
		return fmt.Errorf("promoting %s to an etcd voter: %w", member, markUnsafe(err))
	}
	return nil
}

// SetPeer changes the address and port at which the other members reach a member. No other member can have the same.
func (c *Client) SetPeer(ctx context.Context, member etcd.Member, peer string) error {
	if _, err := c.api.MemberUpdate(ctx, member.ID, []string{"https://" + peer}); err != nil {
		return fmt.Errorf("changing the peer URL of %s: %w", member, err)
	}
	return nil
}

// MoveLeader transfers the leadership, and returns when the other member is the leader. It only works on a client of
// the current leader.
func (c *Client) MoveLeader(ctx context.Context, to etcd.Member) error {
	if _, err := c.api.MoveLeader(ctx, to.ID); err != nil {
		return fmt.Errorf("transferring etcd's leadership to %s: %w", to, err)
	}
	return nil
}

// Compact deletes the history of all keys, so that Defragment can free its space. The API server compacts etcd every 5
// minutes, but not while the alarm NOSPACE is active, because it has to write a key for that (k8s.io/apiserver,
// pkg/storage/etcd3/compact.go).
func (c *Client) Compact(ctx context.Context) error {
	now, err := c.api.Get(ctx, "/", clientv3.WithCountOnly())
	if err == nil {
		_, err = c.api.Compact(ctx, now.Header.Revision, clientv3.WithCompactPhysical())
	}
	if err != nil && !errors.Is(err, rpctypes.ErrCompacted) {
		return fmt.Errorf("compacting etcd: %w", c.cause(err))
	}
	return nil
}

// Defragment frees the unused space in this member's database. The member doesn't respond until that's done.
func (c *Client) Defragment(ctx context.Context) error {
	remote := etcdserverpb.NewMaintenanceClient(c.api.ActiveConnection())
	if _, err := remote.Defragment(ctx, &etcdserverpb.DefragmentRequest{}); err != nil {
		return fmt.Errorf("defragmenting etcd: %w", c.cause(err))
	}
	return nil
}

// Disarm disarms an alarm. If its cause still exists, etcd raises it again.
func (c *Client) Disarm(ctx context.Context, alarm etcd.Alarm) error {
	kind := clientv3.AlarmMember{MemberID: alarm.Member,
		Alarm: etcdserverpb.AlarmType(etcdserverpb.AlarmType_value[alarm.Type])}
	if _, err := c.api.AlarmDisarm(ctx, &kind); err != nil {
		return fmt.Errorf("disarming etcd alarm %s: %w", alarm, err)
	}
	return nil
}
