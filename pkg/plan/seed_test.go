package plan

import (
	"strconv"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

func TestSeed(t *testing.T) {
	failed := &health.Cause{Kind: health.Failed}
	var (
		bare       = controller{}
		starting   = controller{Running: true} // without a CA, k0s is starting, or it's a worker
		stopped    = controller{CA: "x", EtcdData: true, API: failed}
		running    = controller{CA: "x", EtcdData: true, API: failed, Running: true}
		failedJoin = controller{CA: "x", EtcdData: true, API: failed, Running: true, Token: true}
		ready      = controller{CA: "x", EtcdData: true, Running: true}
		down       = controller{Host: health.Host{SSH: failed}}
	)
	for name, c := range map[string]struct {
		controllers   []controller
		present, want string
	}{
		"new hosts":                 {[]controller{bare, bare, bare}, "", "0"},
		"ready member":              {[]controller{running, ready}, "", "1"},
		"running member":            {[]controller{bare, stopped, running}, "", "2"},
		"first running member":      {[]controller{stopped, running, running}, "", "1"},
		"stopped member":            {[]controller{bare, starting, stopped}, "", "2"},
		"failed join":               {[]controller{failedJoin, stopped}, "", "1"},
		"k0s is still starting":     {[]controller{bare, starting}, "", "0"},
		"the present one stays":     {[]controller{ready, ready}, "1", "1"},
		"the present one has ended": {[]controller{ready, stopped}, "1", "0"},
		"none is reachable":         {[]controller{down}, "0", ""},
	} {
		for i := range c.controllers {
			c.controllers[i].ID, c.controllers[i].Listed = strconv.Itoa(i), true
		}
		if got := Seed(&health.Snapshot{Controllers: c.controllers}, Host{ID: c.present}); got.ID != c.want {
			t.Errorf("%s: got %q, want %q", name, got.ID, c.want)
		}
	}
}
