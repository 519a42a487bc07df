package harecover

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// live returns a candidate whose etcd responds. All of these are members of the same cluster.
func live(name string, index uint64) candidate {
	members := []etcd.Member{{ID: 'a'}, {ID: 'b'}, {ID: 'c'}}
	return candidate{name: name, data: available, view: etcd.View{
		Status: etcd.Status{ID: uint64(name[0]), Index: index}, Members: members, ReadErr: errors.New("no leader"),
	}}
}

// noted returns a candidate with the checkpoint of a recovery that has chosen a survivor.
func noted(name string, state data, index uint64, survivor uint64) candidate {
	c := candidate{name: name, data: state}
	c.checkpoint = k0s.Checkpoint{Member: uint64(name[0]), Index: index, Survivor: survivor, Members: live(name, 0).view.Members}
	if state == halted {
		return c.halt()
	}
	return c
}

func with(c candidate, change func(*candidate)) candidate {
	change(&c)
	return c
}

func moved(c candidate) candidate {
	c.move = &controlplane.Move{}
	return c
}

func rebooted(c *candidate) { c.data = stored }

func isolated(c *candidate) { c.checkpoint.Isolated = true }

func TestChoose(t *testing.T) {
	for name, c := range map[string]struct {
		voters     int
		candidates []candidate
		want       string // the survivor's name, or a part of the error
	}{
		"only one responds": {3, []candidate{{name: "a"}, live("b", 7)}, "b"},
		"most recent data":  {5, []candidate{live("a", 7), live("b", 9)}, "b"},
		"equal data":        {5, []candidate{live("a", 9), live("b", 9)}, "a"},
		"damaged data":      {5, []candidate{{name: "a", data: broken}, live("b", 1)}, "b"},
		"network failure":   {3, []candidate{live("a", 1), live("b", 1)}, "2 of 3 etcd members respond, which is enough"},
		"stopped":           {5, []candidate{live("a", 7), {name: "b", data: stopped}}, "k0s is stopped on b."},
		"no data":           {0, []candidate{{name: "a"}}, "restore a backup with --from-backup"},
		"only damaged data": {0, []candidate{{name: "a", log: "less log", data: broken}}, "etcd doesn't start on a: see `less log`"},

		"all have moved":        {3, []candidate{moved(live("a", 7)), moved(live("b", 9)), live("c", 8)}, "b"},
		"moved and rebooted":    {3, []candidate{moved(live("a", 7)), with(moved(live("b", 9)), rebooted)}, "b"},
		"rebooted":              {3, []candidate{with(live("a", 7), rebooted)}, "a"},
		"a quorum has rebooted": {3, []candidate{with(live("a", 7), rebooted), live("b", 7)}, "can't reach each other"},

		"interrupted":                  {5, []candidate{noted("a", halted, 9, 'b'), noted("b", halted, 9, 'b')}, "b"},
		"only the other one is halted": {5, []candidate{noted("a", halted, 7, 'b'), live("b", 9)}, "b"},
		"newer data has returned":      {5, []candidate{noted("a", halted, 9, 'a'), live("b", 10)}, "b"},
		"enough members have returned": {3, []candidate{noted("a", halted, 9, 'a'), live("b", 9)}, "k0s is stopped on a."},
		"too late for them to return":  {3, []candidate{live("b", 9), with(noted("a", halted, 9, 'a'), isolated)}, "a"},
		"the survivor has run since":   {3, []candidate{noted("a", stopped, 9, 'a'), live("b", 50)}, "k0s is stopped on a."},
		"the survivor is lost":         {5, []candidate{noted("a", halted, 9, 'b')}, "k0s is stopped on a."},
		"the survivor doesn't start":   {5, []candidate{noted("a", halted, 9, 'b'), noted("b", broken, 9, 'b')}, "etcd doesn't start on b"},
		"an old checkpoint says survivor": {5, []candidate{
			with(live("a", 9), func(c *candidate) { c.checkpoint = noted("a", stopped, 99, 'a').checkpoint }), live("b", 10),
		}, "b"},
		"an old checkpoint says excluded": {3, []candidate{with(live("a", 9), func(c *candidate) { c.checkpoint.Survivor = 'b' })}, "a"},
		"data from before a restore": {5, []candidate{
			live("a", 9), with(live("b", 900), func(c *candidate) { c.view.Status.Cluster++ }),
		}, "aren't members of the same etcd cluster"},
		"halted since before a restore": {5, []candidate{noted("a", halted, 900, 'a'), live("d", 9)}, "aren't members of the same etcd cluster"},
		"data from before a recovery":   {5, []candidate{live("a", 9), live("d", 900)}, "aren't members of the same etcd cluster"},
	} {
		t.Run(name, func(t *testing.T) {
			i, err := choose(c.candidates, c.voters)
			got := ""
			if err != nil {
				got = err.Error()
			} else {
				got = c.candidates[i].name
			}
			if err == nil && got != c.want || !strings.Contains(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestMayHaveQuorum(t *testing.T) {
	for _, c := range []struct {
		voters, lost int
		want         bool
	}{{3, 2, true}, {3, 1, false}, {5, 3, true}, {5, 2, false}, {1, 0, false}} {
		r := recovery{members: make([]etcd.Member, c.voters), lost: make([]etcd.Member, c.lost)}
		if got := r.mayHaveQuorum(); got != c.want {
			t.Errorf("%d of %d lost: got %v", c.lost, c.voters, got)
		}
	}
}

func TestSurvivorWhileEtcdHasAQuorum(t *testing.T) {
	working := func(c *candidate) { c.view.ReadErr = nil }
	formed := with(live("a", 20), func(c *candidate) {
		c.checkpoint, c.view.ReadErr, c.view.Members = k0s.Checkpoint{Member: 'a', Survivor: 'a', Isolated: true}, nil, c.view.Members[:1]
	})
	for name, c := range map[string]struct {
		candidates []candidate
		want       string // the survivor's name, a part of the error, or nothing if there's nothing to recover
	}{
		"the excluded host comes first":       {[]candidate{noted("b", halted, 9, 'a'), formed}, "a"},
		"others have joined since":            {[]candidate{with(formed, func(c *candidate) { c.view.Members = live("a", 0).view.Members })}, ""},
		"the checkpoint is about another one": {[]candidate{with(formed, func(c *candidate) { c.checkpoint.Member++ })}, ""},
		"the quorum has returned":             {[]candidate{noted("a", halted, 9, 'a'), with(live("b", 50), working)}, ""},
		"it has returned too late":            {[]candidate{with(noted("a", halted, 9, 'a'), isolated), with(live("b", 50), working)}, "ha-eject a"},
		"two control planes":                  {[]candidate{formed, with(live("b", 50), working)}, "a quorum of their own on b"},
	} {
		quorum := map[uint64]etcd.View{1: {Status: etcd.Status{ID: 1, Leader: 1}}}
		d, got := situation{state: etcd.State{Views: quorum}, candidates: c.candidates}, ""
		if !d.working() {
			i, err := d.survivor(health.Selection{})
			if got = c.candidates[i].name; err != nil {
				got = err.Error()
			}
		}
		if len(c.want) <= 1 && got != c.want || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// TestHostsThatRespondAreNotLost checks hosts that were unreachable for a moment, or that refuse the login.
func TestHostsThatRespondAreNotLost(t *testing.T) {
	lost := &host.UnreachableError{Err: errors.New("no route to host")}
	for name, c := range map[string]struct {
		err  error
		want string
	}{
		"still unreachable": {lost, ""},
		"reachable again":   {nil, "root@10.10.1.2:22: this host responds again"},
		"refuses the login": {errors.New("the host accepts none of the keys"), "root@10.10.1.2:22: this host responds again"},
	} {
		r := lostQuorum(t)
		r.silent = []*controlplane.Controller{{Machine: &machine.Machine{Entry: &config.HostEntry{
			Conn: config.Connection{SSH: &config.SSH{Address: "10.10.1.2", User: "root", Port: 22}},
		}}}}
		err := r.checkLost(t.Context(), func(_ context.Context, conn config.Connection) (machine.Conn, error) {
			return machinetest.NewConn(t, conn, "cp2"), c.err
		})
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}
