package etcdclient

import (
	"context"
	"fmt"
	"io"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
)

// Snapshot streams a snapshot of the member's database to out, and verifies it. If there's an error, discard what was
// written to out.
func (c *Client) Snapshot(ctx context.Context, out io.Writer) (etcd.Snapshot, error) {
	var taken etcd.Snapshot
	err := c.dial.whileAlive(ctx, func(ctx context.Context) error {
		response, err := c.api.SnapshotWithVersion(ctx)
		if err != nil {
			return err
		}
		defer response.Snapshot.Close()
		taken, err = etcd.ReadSnapshot(io.TeeReader(response.Snapshot, out))
		return err
	})
	if err != nil {
		return etcd.Snapshot{}, fmt.Errorf("taking a snapshot of etcd: %w: try again", err)
	}
	return taken, nil
}
