package plan

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

func TestResetOrderAndEffect(t *testing.T) {
	s := ownedCluster(t)
	s.Endpoint.Balancers[0].Setup = &health.BalancerSetup{Issuer: s.CA(), Block: &health.ManagedBlock{UsesCA: true}}
	p := Make(s, Reset{})
	var ids []string
	for _, a := range p.Actions() {
		ids = append(ids, a.Describe().ID)
	}
	if isRefused(p) || !slices.Equal(ids, []string{"backup", "stop", "revoke-syncer", "release-address", "remove-block",
		"remove-certificate", "reset-workers", "delete-backups", "reset", "uninstall"}) {
		t.Fatalf("got %q, %v", ids, p[0].Problems)
	}
	after := After(s, p.Actions()...)
	if after.CA() != "" || after.Workers[0].Joined() || *after.Endpoint.Balancers[0].Setup != (health.BalancerSetup{}) ||
		slices.ContainsFunc(after.Hosts(), health.Host.Installed) {
		t.Errorf("something is left: %+v", after)
	}
	if s.Endpoint.Balancers[0].Setup.Block == nil {
		t.Error("the prediction has changed the state")
	}
	if again := Make(after, Reset{}); isRefused(again) || !again[0].ChangesNothing(after) {
		t.Errorf("the second run has something to do: %+v", again)
	}
}

// withoutControllers returns the state after an interrupted run has reset all controllers.
func withoutControllers(s *health.Snapshot) *health.Snapshot {
	return After(s, WipeControllers{on(s.Controllers)})
}

// withoutSSH makes a controller unreachable.
func withoutSSH(s *health.Snapshot, i int) *health.Snapshot {
	s = stoppedOn(s, i)
	c := s.Controllers[i]
	c.SSH = &health.Cause{Kind: health.Unreachable, Text: c.ID}
	s.Controllers[i] = controller{Host: c.Host, Listed: true, Address: c.Address}
	return s
}

func TestResetChoosesTheBackup(t *testing.T) {
	const refused = "refused"
	running := ownedCluster(t)
	running.Workers = nil
	var (
		now      = time.Now()
		recent   = Backups{Earlier: EarlierBackup{Path: "earlier", Taken: now.Add(-time.Minute)}}
		old      = Backups{Earlier: EarlierBackup{Path: "earlier", Taken: now.Add(-2 * time.Hour)}}
		noQuorum = stoppedOn(running, 0, 1)
		stopped  = stoppedOn(running, 0, 1, 2)
		stopping = After(running)
		empty    = withoutControllers(running)
		restored = After(running)
	)
	restored.Controllers[0].Unfinished.Checkpoint = &k0s.Checkpoint{Backup: []byte{1}, Restoring: true}
	abandoned := stoppedOn(running, 2)
	abandoned.Controllers[2].Unfinished.Checkpoint = &k0s.Checkpoint{Restoring: true, Unchanged: true}
	stopping.Controllers[0].Service = "deactivating"
	diverged := stoppedOn(running, 0)
	alone := *diverged.Controllers[0].Stored
	alone.Members = alone.Members[:1]
	diverged.Controllers[0].Stored = &alone
	for name, c := range map[string]struct {
		state   *health.Snapshot
		backups Backups
		skip    bool
		want    string
	}{
		"running":                 {state: running, want: "next"},
		"restarted":               {state: running, backups: recent, want: "next"},
		"no quorum":               {state: noQuorum, want: "next"},
		"no quorum, old backup":   {state: noQuorum, backups: old, want: "next"},
		"killed while stopping":   {state: stopping, backups: recent, want: "earlier"},
		"killed after stopping":   {state: stopped, backups: recent, want: "earlier"},
		"only workers are left":   {state: empty, backups: old, want: "earlier"},
		"never set up":            {state: empty},
		"only backups are left":   {state: empty, backups: Backups{OnHosts: true}, want: refused},
		"stopped":                 {state: stopped, want: refused},
		"stopped, old backup":     {state: stopped, backups: old, want: refused},
		"the data is unreachable": {state: withoutSSH(empty, 2), want: refused},
		"an unfinished restore":   {state: restored, want: refused},
		"an abandoned restore":    {state: abandoned, want: "next"},
		"a survivor is stopped":   {state: diverged, want: refused},
		"stopped, skipped":        {state: stopped, skip: true},
		"running, skipped":        {state: running, skip: true},
	} {
		c.backups.Next = "next"
		p := Make(c.state, Reset{Began: now, SkipBackup: c.skip, Backups: c.backups})
		got, _ := Find[TakeLastBackup](p)
		takes := c.want == "next"
		if isRefused(p) != (c.want == refused) ||
			!isRefused(p) && (got.Path != c.want || (got.From.ID != "") != takes || (got.Skipped == "") != takes) {
			t.Errorf("%s: got %+v and %v, want %q", name, got, p[0].Problems, c.want)
		}
	}
}

func TestResetStopsIfTheBackupChanges(t *testing.T) {
	s := ownedCluster(t)
	goal := Reset{Backups: Backups{Next: "next", Earlier: EarlierBackup{Path: "earlier"}}}
	withNew, withEarlier := Make(s, goal), Make(stoppedOn(s, 0, 1, 2), goal)
	if len(withEarlier.Unseen(withNew)) == 0 || len(withNew.Unseen(withEarlier)) == 0 {
		t.Error("the user wouldn't learn which backup there is")
	}
}

func TestResetKnowsItsWorkersByTheBackup(t *testing.T) {
	s := ownedCluster(t)
	for ca, want := range map[string]bool{s.CA(): false, "other": true, "": true} {
		goal := Reset{SkipBackup: true, Backups: Backups{Earlier: EarlierBackup{CA: ca}}}
		if got := isRefused(Make(withoutControllers(s), goal)); got != want {
			t.Errorf("with the CA %q: refused is %t", ca, got)
		}
	}
}

func TestResetOnlyLeavesOutUnknownHosts(t *testing.T) {
	s := withoutSSH(ownedCluster(t), 2)
	failed := &health.Cause{Kind: health.Failed, Text: "a later question has failed"}
	s.Controllers[1].SSH, s.Endpoint.Balancers[0].SSH = failed, failed
	p := Make(s, Reset{})
	wipe, _ := Find[WipeControllers](p)
	_, removesBlock := Find[RemoveBlock](p)
	left, _ := errors.AsType[*NotResetError](errors.Join(p[0].Incomplete...))
	if isRefused(p) || !slices.Equal(Names(wipe.Hosts), []string{"cp1", "cp2"}) || !removesBlock || left == nil ||
		!slices.Equal(left.Causes, []string{"cp3"}) {
		t.Errorf("got %+v", p)
	}
}
