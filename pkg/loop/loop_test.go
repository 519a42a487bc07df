package loop

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
)

var errScripted = errors.New("scripted failure")

// scripted is a Cluster that executes actions by applying their effects. It logs its calls.
type scripted struct {
	state *health.Snapshot
	// before has functions that run before a call, by the call's position in the log. An error makes the call fail.
	before map[int]func(*scripted) error
	log    []string
	lose   context.CancelFunc // ends the context of the first lock
}

func (c *scripted) call(ctx context.Context, name string) error {
	c.log = append(c.log, name)
	if change := c.before[len(c.log)-1]; change != nil {
		return errors.Join(change(c), ctx.Err())
	}
	return ctx.Err()
}

func (c *scripted) Observe(ctx context.Context) (*health.Snapshot, error) {
	err := c.call(ctx, "observe")
	return c.state, err
}

func (c *scripted) Check(ctx context.Context, stage plan.Stage) error {
	return errors.Join(append(stage.Problems, c.call(ctx, "check"))...)
}

func (c *scripted) Lock(ctx context.Context, _ plan.Stage) (context.Context, error) {
	if c.lose == nil {
		ctx, c.lose = context.WithCancel(ctx)
	}
	return ctx, c.call(ctx, "lock")
}

func (c *scripted) Unlock() { c.log = append(c.log, "unlock") }

func (c *scripted) Execute(ctx context.Context, p plan.Plan) error {
	err := c.call(ctx, "execute")
	if err == nil {
		c.state = plan.After(c.state, p[0].Actions...)
	}
	return err
}

// survivors returns five controllers, of which only the first ones run. Without a quorum, a recovery of two has two
// stages.
func survivors(running int) *health.Snapshot {
	s := &health.Snapshot{Objects: health.UnknownObjects(), Endpoint: &health.Endpoint{}}
	var members []etcd.Member
	for i, name := range []string{"cp1", "cp2", "cp3", "cp4", "cp5"} {
		address := netip.AddrFrom4([4]byte{10, 10, byte(i), 2})
		members = append(members, etcdtest.Member(uint64(0xc1+i), name, address.String()))
		c := health.Controller{Host: health.Host{ID: name, Name: name, Target: name}, Listed: true, Address: address}
		if i < running {
			c.Service, c.Running, c.CA, c.EtcdData, c.MemberID = "active", true, "CA", true, members[i].ID
		} else {
			c.SSH = &health.Cause{Kind: health.Unreachable, Text: "no route to host"}
		}
		s.Controllers = append(s.Controllers, c)
	}
	var views []etcd.View
	for _, m := range members[:running] {
		view := etcd.View{Status: etcd.Status{ID: m.ID}, Members: members}
		if running >= etcd.Quorum(len(members)) {
			view.Status.Leader = members[0].ID
		}
		views = append(views, view)
	}
	s.Etcd = etcd.NewState(views)
	return s
}

// run plans and applies a recovery.
func (c *scripted) run(ctx context.Context) error {
	p, err := Plan(ctx, c, plan.Recover{})
	if err != nil || len(p) == 0 {
		return err
	}
	return Apply(ctx, c, plan.Recover{}, p)
}

// The calls of a recovery with two stages, and the positions of those that tests change.
const (
	twoStages = "observe check lock observe check lock execute observe check lock execute unlock"

	afterLock       = 3
	afterFirstStage = 7
)

func TestLoop(t *testing.T) {
	becomes := func(s *health.Snapshot) func(*scripted) error {
		return func(c *scripted) error { c.state = s; return nil }
	}
	is := func(want error) func(error) bool { return func(err error) bool { return errors.Is(err, want) } }
	stopsBefore := func(host string) func(error) bool {
		return func(err error) bool {
			changed, ok := errors.AsType[*ChangedError](err)
			return ok && changed.MayPass() && strings.Contains(err.Error(), host)
		}
	}
	says := func(text string) func(error) bool {
		return func(err error) bool { return err != nil && strings.Contains(err.Error(), text) }
	}
	stopped := survivors(1)
	stopped.Controllers[1] = survivors(2).Controllers[1]
	stopped.Controllers[1].Service = "inactive"
	// The join refuses, because the survivor doesn't use the load balancer.
	bypassing := survivors(2)
	bypassing.Controllers[0].Bypasses = true

	for name, c := range map[string]struct {
		state  *health.Snapshot
		before map[int]func(*scripted) error
		calls  string
		result func(error) bool
	}{
		"nothing to do":                {survivors(3), nil, "observe", is(nil)},
		"one stage":                    {survivors(1), nil, "observe check lock observe check lock execute unlock", is(nil)},
		"locks are held across stages": {survivors(2), nil, twoStages, is(nil)},
		"a problem of the first stage": {stopped, nil, "observe check", says("cp2")},
		"a problem of a later stage doesn't block the first": {
			bypassing, nil, "observe check lock observe check lock execute observe check unlock", says("externalAddress"),
		},
		"the goal is reached during the question": {
			survivors(2), map[int]func(*scripted) error{afterLock: becomes(survivors(3))},
			"observe check lock observe unlock", is(nil),
		},
		"a problem appears during the question": {
			survivors(1), map[int]func(*scripted) error{afterLock: becomes(stopped)},
			"observe check lock observe check unlock", says("cp2"),
		},
		"a consequence appears during the question": {
			survivors(1), map[int]func(*scripted) error{afterLock: becomes(survivors(2))},
			"observe check lock observe check unlock", stopsBefore("cp2"),
		},
		"a consequence appears after a stage": {
			survivors(2), map[int]func(*scripted) error{afterFirstStage: func(c *scripted) error {
				c.state.Endpoint = &health.Endpoint{Unicast: true}
				return nil
			}},
			"observe check lock observe check lock execute observe check unlock", stopsBefore("cp1"),
		},
		"no progress": {
			survivors(2), map[int]func(*scripted) error{afterFirstStage: becomes(survivors(2))},
			"observe check lock observe check lock execute observe check unlock", is(ErrNoProgress),
		},
		"a lost lock ends later stages": {
			survivors(2), map[int]func(*scripted) error{afterFirstStage: func(c *scripted) error { c.lose(); return nil }},
			"observe check lock observe check lock execute observe unlock", is(context.Canceled),
		},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := &scripted{state: c.state, before: c.before}
			err := cluster.run(t.Context())
			if calls := strings.Join(cluster.log, " "); calls != c.calls || !c.result(err) {
				t.Errorf("got %v after: %s", err, calls)
			}
		})
	}
}

func TestAnyFailureStopsTheLoopAndReleasesTheLocks(t *testing.T) {
	calls := strings.Fields(twoStages)
	for i, name := range calls[:len(calls)-1] {
		cluster := &scripted{state: survivors(2), before: map[int]func(*scripted) error{
			i: func(*scripted) error { return errScripted },
		}}
		want := slices.Clone(calls[:i+1])
		if slices.Contains(want, "lock") { // even a failed Lock may hold some of the locks
			want = append(want, "unlock")
		}
		if err := cluster.run(t.Context()); !errors.Is(err, errScripted) || !slices.Equal(cluster.log, want) {
			t.Errorf("call %d, %s: got %v after %q", i, name, err, cluster.log)
		}
	}
}
