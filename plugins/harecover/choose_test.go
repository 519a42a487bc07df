package harecover

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

func TestChoose(t *testing.T) {
	for name, c := range map[string]struct {
		voters     int
		candidates []candidate
		want       string // the survivor's name, or a part of the error
	}{
		"only one responds": {3, []candidate{{name: "a"}, {name: "b", data: available, index: 7}}, "b"},
		"most recent data":  {5, []candidate{{name: "a", data: available, index: 7}, {name: "b", data: available, index: 9}}, "b"},
		"equal data":        {5, []candidate{{name: "a", data: available, index: 9}, {name: "b", data: available, index: 9}}, "a"},
		"damaged data":      {5, []candidate{{name: "a", data: broken}, {name: "b", data: available, index: 1}}, "b"},
		"network failure":   {3, []candidate{{name: "a", data: available}, {name: "b", data: available}}, "2 of 3 etcd members respond, which is enough"},
		"stopped":           {5, []candidate{{name: "a", data: available, index: 7}, {name: "b", data: stopped}}, "k0s is stopped on b."},
		"no data":           {0, []candidate{{name: "a"}}, "restore a backup with --from-backup"},
		"only damaged data": {0, []candidate{{name: "a", data: broken}}, "etcd doesn't start on a"},
		"interrupted before the survivor was the only member": {0, []candidate{
			{name: "a", data: stopped, role: roleExcluded}, {name: "b", data: stopped, role: roleSurvivor + " /var/lib/k0s/etcd-1"},
		}, "b"},
		"interrupted while the others were stopped": {5, []candidate{
			{name: "a", data: available, index: 9, role: roleSurvivor + " /x"}, {name: "b", data: available, index: 10},
		}, "a"},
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
		r := recovery{voters: c.voters, lost: make([]etcd.Member, c.lost)}
		if got := r.mayHaveQuorum(); got != c.want {
			t.Errorf("%d of %d lost: got %v", c.lost, c.voters, got)
		}
	}
}

func TestSettled(t *testing.T) {
	three := []etcd.Member{{ID: 1, Name: "a"}, {ID: 2, Name: "b"}, {ID: 3, Name: "c"}}
	quorum := map[uint64]etcd.View{1: {Status: etcd.Status{ID: 1, Leader: 1}}}
	for name, c := range map[string]struct {
		views      map[uint64]etcd.View
		candidates []candidate
		want       bool
	}{
		"quorum":                 {quorum, []candidate{{data: available}, {data: broken}}, true},
		"two hosts are lost":     {nil, []candidate{{data: available}}, true},
		"etcd is starting":       {nil, []candidate{{data: available}, {data: broken}}, false},
		"no leader yet":          {nil, []candidate{{data: available}, {data: available}}, false},
		"interrupted recovery":   {nil, []candidate{{data: broken, role: roleSurvivor + " /x"}}, true},
		"k0s is stopped on both": {nil, []candidate{{data: stopped}, {data: stopped}}, true},
	} {
		d := diagnosis{state: etcd.State{Members: three, Views: c.views}, candidates: c.candidates}
		if got := d.settled(); got != c.want {
			t.Errorf("%s: got %v", name, got)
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
