package etcd

import (
	"context"
	"io"

	"github.com/kubectl-ha/kubectl-ha/pkg/secretfile"
)

// Snapshotter streams a snapshot. *etcdclient.Client implements it.
type Snapshotter interface {
	Snapshot(ctx context.Context, out io.Writer) (Snapshot, error)
}

// SaveSnapshot saves a snapshot to a local file that only its owner can read. If there's an error, an existing file
// stays.
func SaveSnapshot(ctx context.Context, from Snapshotter, path string) (taken Snapshot, err error) {
	err = secretfile.Write(path, func(out io.Writer) (err error) {
		taken, err = from.Snapshot(ctx, out)
		return err
	})
	return taken, err
}
