package syncer

import (
	"context"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
)

func TestWatchKeepsTryingDuringLongOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, last := fake.NewClientset(), time.Now()
		var longest time.Duration
		client.PrependWatchReactor("leases", func(clienttesting.Action) (bool, watch.Interface, error) {
			longest, last = max(longest, time.Since(last)), time.Now()
			return true, nil, syscall.ECONNREFUSED
		})
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		newOperation(func() {}).run(ctx, client.CoordinationV1().Leases(""))
		if longest = max(longest, time.Since(last)); longest > 2*time.Second {
			t.Errorf("it waited %s between two attempts", longest)
		}
	})
}
