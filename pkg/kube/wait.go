package kube

import (
	"context"
	"fmt"
	"time"
)

// Wait checks a condition at every interval until it returns nil or ctx ends. If ctx ends, the error contains the
// condition's last error from before that.
func Wait(ctx context.Context, interval time.Duration, condition func(context.Context) error) error {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	var last error
	for {
		err := condition(ctx)
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w (%w)", last, context.Cause(ctx))
		case <-ticker.C:
		}
	}
}
