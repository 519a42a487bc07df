package machine_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

func TestOnlyRelayedConnectionsGetMoreTime(t *testing.T) {
	slow := func(ctx context.Context) error {
		time.Sleep(2 * machine.DialTimeout)
		return ctx.Err()
	}
	for _, relays := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			from := &machinetest.Conn{NoForwarding: relays}
			if err := machine.WithDialTimeout(t.Context(), from, slow); (err == nil) != relays {
				t.Errorf("relays is %v: got %v", relays, err)
			}
		})
	}
}
