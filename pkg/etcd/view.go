package etcd

import (
	"context"
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
)

// View is what a member reports about itself and the cluster.
type View struct {
	Status  Status
	Members []Member // the member's own list, which is empty for a learner
	// Latency is the time that a linearizable read took, like in `etcdctl endpoint health`. It's 0 for a learner.
	Latency time.Duration
	// ReadErr is the reason why that read failed.
	ReadErr error
}

// HasQuorum reports whether the member has just served a linearizable read.
func (v View) HasQuorum() bool { return !v.Status.Learner && v.Status.Leader != 0 && v.ReadErr == nil }

// View gets the member's view. It only returns an error if the member is unreachable. A failed read is in ReadErr.
func (c *Client) View(ctx context.Context) (View, error) {
	status, err := c.Status(ctx)
	if err != nil {
		return View{}, err
	}
	view := View{Status: status}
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

// SameHistory reports whether the indexes of two voters can be compared. A restore starts a new log, and after a
// recovery, the removed members can continue the old one.
func SameHistory(a, b View) bool {
	return a.Status.Cluster == b.Status.Cluster && Member{ID: a.Status.ID}.In(b.Members) &&
		Member{ID: b.Status.ID}.In(a.Members)
}

// HistoryError means that two members, by name, don't have the same history.
type HistoryError struct{ A, B string }

func (e *HistoryError) Error() string {
	return fmt.Sprintf("%s and %s aren't members of the same etcd cluster, so it isn't clear which data is the most "+
		"recent: one of them is left from before a removal, recovery or restore. Power it off, and remove it from "+
		"the cluster file", e.A, e.B)
}
