package health

import (
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

func TestUnsettled(t *testing.T) {
	starts := func(s healthy, indexes ...int) {
		s.failEtcd(indexes...)
		for _, i := range indexes {
			s.Controllers[i].Uptime = time.Second
		}
	}
	for name, c := range map[string]struct {
		change func(s healthy)
		want   time.Duration
	}{
		"healthy":                {func(healthy) {}, 0},
		"k0s starts":             {func(s healthy) { starts(s, 1) }, startTime},
		"k0s starts everywhere":  {func(s healthy) { starts(s, 0, 1, 2) }, startTime},
		"its uptime is unknown":  {func(s healthy) { s.failEtcd(1); s.Controllers[1].Uptime = 0 }, startTime},
		"k0s keeps crashing":     {func(s healthy) { starts(s, 1); s.Controllers[1].Crashing = true }, restartTime},
		"an API server restarts": {func(s healthy) { s.failAPI(1) }, restartTime},
		"k0s is being restarted": {func(s healthy) { s.failEtcd(1); s.Controllers[1].Service = "deactivating" }, restartTime},
		"there's no leader yet":  {healthy.loseQuorum, restartTime},
		"members disagree":       {func(s healthy) { s.eachView(func(v *etcd.View) { v.Status.Leader = v.Status.ID }) }, electionTime},
		"a request has failed":   {func(s healthy) { s.Controllers[1].SSH = &Cause{Text: "no response"} }, retryTime},
		"objects are missing":    {func(s healthy) { s.Objects.Unknown = &Cause{Text: "no response"} }, retryTime},
		"etcd is full, and a controller brings the quorum back": {func(s healthy) {
			s.fill(100, 99, etcd.NoSpace)
			s.powerOff(2)
			starts(s, 1)
			s.loseQuorum()
		}, startTime},

		"the one to remove starts":  {func(s healthy) { starts(s, 2) }, 0},
		"k0s is stopped":            {func(s healthy) { s.stop(1) }, 0},
		"its member was removed":    {func(s healthy) { s.removeMember(1) }, 0},
		"certificates have expired": {func(s healthy) { s.failEtcd(0, 1, 2); s.expire("server.crt", -day) }, 0},
		"it has a new address":      {func(s healthy) { starts(s, 1); s.move(1) }, 0},
		"etcd is full":              {func(s healthy) { s.fill(100, 99, etcd.NoSpace); starts(s, 1) }, 0},

		"two hosts are lost":      {func(s healthy) { s.powerOff(1, 2) }, 0},
		"the survivor has booted": {func(s healthy) { s.powerOff(1, 2); starts(s, 0) }, restartTime},
		"its etcd has started":    {func(s healthy) { s.powerOff(1, 2); starts(s, 0); s.Controllers[0].AwaitsPeers = true }, 0},
		"a recovery has started it": {func(s healthy) {
			s.powerOff(1, 2)
			starts(s, 0)
			s.Controllers[0].Unfinished.Checkpoint = &k0s.Checkpoint{Isolated: true}
		}, startTime},
	} {
		s := situation{change: c.change}.snapshot(t)
		if what, limit := Unsettled(s, func(c Controller) bool { return c.Name == "cp3" }); limit != c.want {
			t.Errorf("%s: it waits %s until %q, want %s", name, limit, what, c.want)
		}
	}
}
