package etcdclient

import (
	"context"
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
)

// View gets the member's view. It only returns an error if the member is unreachable. A failed read is in ReadErr.
func (c *Client) View(ctx context.Context) (etcd.View, error) {
	status, err := c.Status(ctx)
	if err != nil {
		return etcd.View{}, err
	}
	view := etcd.View{Status: status}
	if status.Learner {
		return view, nil // a learner supports no other request
	}
	if status.Leader == 0 { // then the linearizable read below would only time out
		view.ReadErr = errors.New("linearizable read failed: it has no leader")
		view.Members, err = c.list(ctx, clientv3.WithSerializable())
		return view, err
	}
	asking, ctx := errgroup.WithContext(ctx)
	asking.Go(func() (err error) {
		view.Members, err = c.list(ctx, clientv3.WithSerializable())
		return err
	})
	asking.Go(func() error {
		start := time.Now()
		if _, err := c.list(ctx); err != nil {
			view.ReadErr = fmt.Errorf("linearizable read failed: %w", err)
		}
		view.Latency = time.Since(start)
		return nil
	})
	return view, asking.Wait()
}
