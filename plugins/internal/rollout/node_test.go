package rollout

import (
	"testing"
	"time"
)

func TestHeartbeatsAfterTheClockWasSetBack(t *testing.T) {
	restart := time.Now()
	reported := newerThan(restart)
	for i, c := range []struct {
		offset time.Duration
		want   bool
	}{{-time.Second, false}, {-time.Second, false}, {-time.Hour, true}, {time.Second, true}} {
		if got := reported(restart.Add(c.offset)); got != c.want {
			t.Errorf("heartbeat %d: got %v", i, got)
		}
	}
}
