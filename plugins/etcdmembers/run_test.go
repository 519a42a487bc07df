package etcdmembers

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

// TestRun checks what the command shows in all states of a cluster.
func TestRun(t *testing.T) {
	for _, c := range []struct {
		name    string
		outputs string
		change  func(c *fakeCluster)
		healthy bool
	}{
		{"healthy", "table wide json yaml name", unchanged, true},
		{"unreachable", "table wide json", down("10.10.1.2"), false},
		{"not-responding", "wide", func(c *fakeCluster) { c.Unreachable[0xc3] = true }, false},
		{"no-quorum", "table name", func(c *fakeCluster) {
			down("10.10.0.2", "10.10.1.2")(c)
			c.Leader, c.apiErr = 0, errors.New("etcdserver: request timed out")
		}, false},
		{"quorum-unreachable", "table", down("10.10.0.2", "10.10.1.2"), false},
		{"learner", "table wide", func(c *fakeCluster) { withLearner(c); c.Lag = map[uint64]uint64{0xd4: 34} }, true},
		{"orphan", "table json", func(c *fakeCluster) {
			c.Add(member(0xd4, "cp4", "10.10.3.2"))
			c.Add(etcd.Member{ID: 0xe5, PeerURLs: []string{"https://cp5.example:2380"}})
		}, false},
		{"objects-differ", "table", func(c *fakeCluster) {
			c.objects[0].Name, c.objects[1].PeerAddress, c.objects[2].Joined = "other", c.objects[0].PeerAddress, false
			c.objects = append(c.objects,
				object("gone", "10.10.9.2", "f6"), object("left", "10.10.9.3", "f7"), object("new", "10.10.9.4", ""))
			c.objects[4].Joined = false
		}, false},
		{"another-kubeconfig", "table", func(c *fakeCluster) { c.objects = c.objects[:1]; c.objects[0].MemberID = "1" }, false},
		{"no-objects", "table", func(c *fakeCluster) { c.objects = nil }, true},
		{"no-object-yet", "table", func(c *fakeCluster) { c.objects = c.objects[:2] }, true},
		{"not-compared", "table", func(c *fakeCluster) { c.apiErr = errBroken }, true},
		{"alarm", "table wide", withAlarm(etcd.NoSpace), false},
		{"corrupt", "table", withAlarm(etcd.Corrupt), false},
		{"not-yet-joined", "table", func(c *fakeCluster) { c.Drop(0xc3); c.objects = c.objects[:2] }, true},
		{"no-ssh-possible", "table json", down("10.10.0.2", "10.10.1.2", "10.10.2.2"), false},
		{"no-ssh-wanted", "table wide json name", func(c *fakeCluster) { c.o.SSH, c.objects[2].Joined = false, false }, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			var all strings.Builder
			for output := range strings.FieldsSeq(c.outputs) {
				cluster := newCluster(t)
				cluster.o.Output = output
				c.change(cluster)
				err := cluster.o.Run(t.Context())
				if (err == nil) != c.healthy || err != nil && cli.ExitCode(err) != cli.ExitError {
					t.Errorf("%s: got %v, healthy: %v", output, err, c.healthy)
				}
				all.WriteString("# -o " + output + "\n" + cluster.out.String())
				if cluster.errOut.Len() > 0 {
					all.WriteString("# standard error\n" + cluster.errOut.String())
				}
				if err != nil {
					all.WriteString("error: " + err.Error() + "\n")
				}
			}
			golden.Compare(t, c.name, all.String())
		})
	}
}

func TestRunFailsIfItFindsNoMembers(t *testing.T) {
	for name, c := range map[string]struct {
		change func(c *fakeCluster)
		want   string // part of the error
	}{
		"all hosts are down": {func(c *fakeCluster) { c.noAPI = true; down("10.10.0.2", "10.10.1.2", "10.10.2.2")(c) },
			"connecting to root@10.10.0.2:22: no route to host"},
		"k0s is stopped": {func(c *fakeCluster) {
			c.noAPI, c.Unreachable = true, map[uint64]bool{0xa1: true, 0xb2: true, 0xc3: true}
		},
			"etcd doesn't work on cp1, cp2 and cp3"},
		"new hosts": {func(c *fakeCluster) {
			c.noAPI = true
			for _, h := range c.Hosts {
				clear(h.Files)
			}
		}, "no control plane yet"},
		"no SSH, and the API is down": {func(c *fakeCluster) { c.o.SSH, c.apiErr = false, errBroken }, "broken"},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := newCluster(t)
			c.change(cluster)
			if err := cluster.o.Run(t.Context()); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %s", err, c.want)
			}
			if cluster.out.Len() > 0 {
				t.Errorf("printed %s", cluster.out)
			}
		})
	}
}

func TestWatchShowsOtherMembersAndReconnectsIfOneDoesNotRespond(t *testing.T) {
	c := newCluster(t)
	c.o.Watch, c.o.Interval = true, time.Nanosecond // members may need longer than the interval to respond
	ctx, cancel := context.WithCancel(t.Context())
	out := &tables{c: c, cancel: cancel}
	c.o.Out = out
	if err := c.o.Run(ctx); err != nil {
		t.Error(err)
	}
	if strings.Count(out.last, " healthy  ") != 2 {
		t.Errorf("got %s", out.last)
	}
}

// tables silences a member after the first table, and interrupts the command once it has connected again.
type tables struct {
	c      *fakeCluster
	cancel func()
	last   string
}

func (w *tables) Write(p []byte) (int, error) {
	if w.last == "" {
		w.c.Unreachable[0xc3] = true
	}
	w.last = string(p)
	if w.c.opened.Load() > 1 {
		w.cancel()
	}
	return len(p), nil
}

func TestInterruptIsNotReportedAsAProblem(t *testing.T) {
	c := newCluster(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := c.o.Run(ctx); !errors.Is(err, context.Canceled) || c.out.Len() > 0 {
		t.Errorf("got %v, %s", err, c.out)
	}
}
