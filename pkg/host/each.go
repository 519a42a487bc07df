package host

import (
	"context"
	"errors"
	"sync"
)

// Each calls f for every item in parallel, waits for all calls, and joins their errors in the order of the items. limit
// is the maximum number of parallel calls, or 0 for no limit. After an error, Each continues with the other items.
// After ctx ends, it starts no more.
func Each[T any](ctx context.Context, items []T, limit int, f func(context.Context, T) error) error {
	if limit < 1 || limit > len(items) {
		limit = len(items)
	}
	slots := make(chan struct{}, limit)
	errs := make([]error, len(items))
	var running sync.WaitGroup
	for i, item := range items {
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			errs[i] = ctx.Err()
			break
		}
		running.Go(func() {
			defer func() { <-slots }()
			errs[i] = f(ctx, item)
		})
	}
	running.Wait()
	return errors.Join(errs...)
}
