package controlplane

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// starts makes k0s respond on the host after this many requests without a response.
func starts(h *machinetest.Conn, silent int32) {
	answer, asked := h.Answer, new(atomic.Int32)
	h.Answer = func(command string) (string, error) {
		if strings.HasSuffix(command, " status -o json") && asked.Add(1) <= silent {
			return "", errors.New("status: can't connect to k0s")
		}
		return answer(command)
	}
}

func TestAwaitStart(t *testing.T) {
	for name, c := range map[string]struct {
		starting bool
		takes    time.Duration
		want     bool
	}{
		"k0s starts slowly":            {true, 110 * time.Second, true},
		"k0s doesn't start":            {true, time.Hour, false},
		"an API server restarts":       {false, 15 * time.Second, true},
		"etcd has lost its quorum":     {false, 30 * time.Second, false},
		"everything is already set up": {true, 0, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := machinetest.New(t, machinetest.ClusterFile)
				w.ControlPlane("10.10.0.2", "10.10.1.2")
				w.Settings.Timeout = 5 * time.Minute
				if c.starting {
					starts(w.Hosts["10.10.1.2"], 1)
				}
				cp, began := inspect(t, w, nil, nil), time.Now()
				err := cp.AwaitStart(t.Context(), "etcd responds", func(context.Context) error {
					if time.Since(began) < c.takes {
						return machinetest.ErrBroken
					}
					return nil
				})
				if (err == nil) != c.want || err != nil && !errors.Is(err, machinetest.ErrBroken) {
					t.Errorf("got %v after %s", err, time.Since(began))
				}
				if said := strings.Count(w.Said(), "waiting until etcd responds"); said != min(1, int(c.takes)) {
					t.Errorf("said %d times what it's waiting for", said)
				}
			})
		})
	}
}

// A controller that's restarted after the inspection gets as much time as one that was already starting.
func TestAwaitUpAfterALateRestart(t *testing.T) {
	for restarted, want := range map[bool]time.Duration{false: readyTimeout, true: readyTimeout + startTimeout} {
		synctest.Test(t, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			w.ControlPlane("10.10.0.2")
			w.Settings.Timeout = 5 * time.Minute
			cp, began := inspect(t, w, nil, nil), time.Now()
			if cp.Seed.Running() && restarted {
				starts(w.Hosts["10.10.0.2"], 1)
			}
			if err := cp.awaitUp(t.Context(), cp.Seed); err == nil || time.Since(began) != want {
				t.Errorf("restarted %v: got %v after %s", restarted, err, time.Since(began))
			}
		})
	}
}

// TestRestartingControlPlane starts commands while k0s is starting on every controller, such as after a power failure.
func TestRestartingControlPlane(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2", "10.10.1.2")
	w.Settings.Timeout = time.Minute
	w.Stop("10.10.0.2")
	starts(w.Hosts["10.10.1.2"], 2)
	apiServer(t, w.Hosts["10.10.1.2"], "ok", "v1.36.3+k0s")
	e := etcdtest.New(etcdtest.Member(1, "cp1", "10.10.0.2"), etcdtest.Member(2, "cp2", "10.10.1.2"))
	cp := inspect(t, w, e, apiWith())
	if members, err := cp.RunningMembers(t.Context()); err != nil || len(members) != 2 || cp.Seed.Name() != "cp2" {
		t.Errorf("got %v, %v, seed %s", members, err, cp.Seed.Name())
	}
	w.Hosts["10.10.1.2"].State.Services[k0s.ControllerService] = "inactive"
	if _, err := inspect(t, w, e, apiWith()).RunningMembers(t.Context()); err == nil || !strings.Contains(err.Error(), "k0s isn't running") {
		t.Errorf("k0s is stopped: got %v", err)
	}
}

// TestUnlistedMembersHaveTheSameKeys polls a member that isn't in the file, and only accepts the user and the key of cp3.
func TestUnlistedMembersHaveTheSameKeys(t *testing.T) {
	w := machinetest.New(t, strings.Replace(machinetest.ClusterFile, "{address: 10.10.2.2, user: ops}", "{address: 10.10.2.2, user: ops, keyPath: /key}", 1))
	w.ControlPlane("10.10.0.2")
	w.Hosts["10.10.9.2"] = machinetest.NewConn(t, config.Connection{}, "cp9", "10.10.9.2")
	w.ControlPlane("10.10.9.2")
	e := etcdtest.New(etcdtest.Member(1, "cp1", "10.10.0.2"), etcdtest.Member(9, "cp9", "10.10.9.2"))
	cp := New(w.Settings, w.File, Connectors{
		Host: func(ctx context.Context, conn config.Connection) (machine.Conn, error) {
			if conn.Address() == "10.10.9.2" && (conn.SSH.User != "ops" || conn.SSH.KeyPath != "/key") {
				return nil, errors.New("the host accepts none of the keys")
			}
			return w.Connect(ctx, conn)
		},
		Etcd: func(_ context.Context, m *Controller) (Etcd, error) { return e.At(m.Address), nil },
	})
	cp.Inspect(t.Context())
	s, _ := cp.Poll(t.Context())
	if len(s.Views) != 2 || len(s.Silent) > 0 {
		t.Errorf("got %+v", s)
	}
}
