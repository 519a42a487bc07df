package update

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/pkg/node"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

const cp1, cp2, cp3, previous = "10.10.0.2", "10.10.1.2", "10.10.2.2", "10.10.9.9"

// movedCluster returns a control plane whose etcd lists the members at these addresses.
func movedCluster(t *testing.T, listed ...string) (*machinetest.World, *etcdtest.Cluster) {
	t.Helper()
	w, e := machinetest.New(t, machinetest.ClusterFile), etcdtest.New()
	w.ControlPlane(cp1, cp2, cp3)
	for i, address := range []string{cp1, cp2, cp3} {
		id := uint64(i + 1)
		e.Add(etcdtest.Member(id, fmt.Sprint("cp", id), listed[i]))
		e.Moved[netip.MustParseAddr(address)] = id
	}
	e.Leader = 2
	return w, e
}

func TestFindAndCheckMoves(t *testing.T) {
	for name, c := range map[string]struct {
		listed         []string
		change         func(*machinetest.World, *etcdtest.Cluster)
		moves, problem string
	}{
		"none has moved": {listed: []string{cp1, cp2, cp3}},
		"one has moved":  {listed: []string{previous, cp2, cp3}, moves: "cp1 from 10.10.9.9 to 10.10.0.2"},
		"swapped": {
			listed: []string{cp3, cp2, cp1},
			moves:  "cp1 from 10.10.2.2 to 10.10.0.2 and cp3 from 10.10.0.2 to 10.10.2.2",
		},
		"only etcd has the new address": {
			listed: []string{cp1, cp2, cp3}, moves: "cp1 from 10.10.9.9 to 10.10.0.2",
			change: func(w *machinetest.World, _ *etcdtest.Cluster) {
				w.Hosts[cp1].Files[k0s.ConfigPath] = "spec: {storage: {etcd: {peerAddress: " + previous + "}}}"
			},
		},
		"it has both addresses": {
			listed: []string{previous, cp2, cp3}, problem: "10.10.9.9",
			change: func(w *machinetest.World, _ *etcdtest.Cluster) {
				w.Hosts[cp1].State.Addresses = append(w.Hosts[cp1].State.Addresses, netip.MustParseAddr(previous))
			},
		},
		"typo": {
			listed: []string{cp1, cp2, cp3}, problem: "has the address 10.10.9.9",
			change: func(w *machinetest.World, e *etcdtest.Cluster) {
				w.File.Cluster.Hosts[0].PrivateAddress, e.Moved[netip.MustParseAddr(previous)] = previous, 1
			},
		},
		"copy of another host": {
			listed: []string{previous, cp2, cp3}, problem: "one host is a copy",
			change: func(_ *machinetest.World, e *etcdtest.Cluster) { e.Moved[netip.MustParseAddr(cp1)] = 2 },
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, e := movedCluster(t, c.listed...)
			if c.change != nil {
				c.change(w, e)
			}
			client, dynamic := kubetest.New()
			hosts := observetest.New(t, w, e, &kube.Cluster{Client: client, Dynamic: dynamic})
			cp, state := hosts.Scope(), hosts.State()
			r := New(cp, hosts.LoadBalancer(cp), Compare(t.Context(), cp, plan.Apply{}, nil), node.Options{}, rollout.Gate{})
			setUpHAProxy := plan.Make(state, plan.Apply{})[0]
			p := plan.Make(plan.After(state, setUpHAProxy.Actions...), plan.Apply{})
			a, moves := plan.Find[plan.MoveMembers](p)
			if c.problem != "" {
				problems := append(p[0].Problems, r.CheckMoves(t.Context(), p)...)
				if err := errors.Join(problems...); !strings.Contains(fmt.Sprint(err), c.problem) {
					t.Errorf("got %v", err)
				}
				return
			}
			if moves != (c.moves != "") || a.Moves.String() != c.moves {
				t.Fatalf("got %v", a.Moves)
			}
			if err := r.MoveMembers(a).Run(t.Context()); err != nil {
				t.Fatal(err)
			}
			for i, address := range []string{cp1, cp2, cp3} {
				if got := e.List()[i].PeerURLs[0]; got != "https://"+address+":2380" {
					t.Errorf("member %d has %s", i+1, got)
				}
			}
		})
	}
}

func TestCheckStop(t *testing.T) {
	for name, c := range map[string]struct {
		voters  int
		healthy []uint64
		refused bool
	}{
		"the others don't accept it":  {3, []uint64{2, 3}, false},
		"all are healthy":             {3, []uint64{1, 2, 3}, false},
		"the quorum needs it":         {3, []uint64{1, 2}, true},
		"a restart always costs that": {1, []uint64{1}, false},
	} {
		s := etcd.State{Views: map[uint64]etcd.View{}}
		for id := range uint64(c.voters) {
			s.Members = append(s.Members, etcd.Member{ID: id + 1, Name: "cp"})
		}
		for _, id := range c.healthy {
			s.Views[id] = etcd.View{Status: etcd.Status{ID: id, Leader: 1}}
		}
		if err := checkStop(s, s.Members[0]); (err != nil) != c.refused {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
