package etcdmembers

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/loop"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

// command runs one of the commands that change something.
type command func(*Options, context.Context) error

func remove(member string) command {
	return func(o *Options, ctx context.Context) error { return o.remove(ctx, member) }
}

func promote(member string) command {
	return func(o *Options, ctx context.Context) error { return o.promote(ctx, member) }
}

func moveLeader(member string) command {
	return func(o *Options, ctx context.Context) error { return o.moveLeader(ctx, member) }
}

func snapshot(file string) command {
	return func(o *Options, ctx context.Context) error { return o.snapshot(ctx, file) }
}

// Changes to the cluster before a command runs.

func unchanged(*fakeCluster) {}

func down(addresses ...string) func(*fakeCluster) {
	return func(c *fakeCluster) {
		for _, address := range addresses {
			delete(c.Hosts, address)
		}
	}
}

func withLearner(c *fakeCluster) {
	c.Add(etcdtest.Learner(0xd4, "cp4", "10.10.3.2"))
	c.Hosts["10.10.3.2"] = machinetest.NewConn(c.t, config.Connection{SSH: &config.SSH{Address: "10.10.3.2"}}, "cp4", "10.10.3.2")
	c.ControlPlane("10.10.3.2")
}

func withAlarm(kind string) func(*fakeCluster) {
	return func(c *fakeCluster) { c.Alarms = []etcd.Alarm{{Member: 0xb2, Type: kind}} }
}

func singleMember(c *fakeCluster) { c.Drop(0xb2); c.Drop(0xc3) }

func locked(err error) func(*fakeCluster) {
	return func(c *fakeCluster) {
		for _, h := range c.Hosts {
			h.LockErr = err
		}
	}
}

// TestActions checks which changes the commands make, through which member, and what they refuse to do.
func TestActions(t *testing.T) {
	const defragAll = "b2 defragments, c3 defragments, a1 defragments"
	for _, c := range []struct {
		name   string
		change func(c *fakeCluster)
		run    command
		code   int
		calls  string // changes in etcd
		output string // part of the output or error
	}{
		{"remove a follower", unchanged, remove("cp3"), 0, "a1 removes c3", "kubectl ha eject cp3 -f cluster.yaml"},
		{"remove by ID", unchanged, remove("0xC3"), 0, "a1 removes c3", "Removed cp3 (c3)"},
		{"remove by a name from -o name", unchanged, remove(namePrefix + "cp3"), 0, "a1 removes c3",
			"kubectl delete etcdmember cp3"},
		{"remove the leader", unchanged, remove("CP1"), 0, "a1 hands over to b2, b2 removes a1",
			"Removed cp1 (a1)"},
		{"remove a dead member", down("10.10.2.2"), remove("cp3"), 0, "a1 removes c3", "Removed cp3 (c3)"},
		{"remove an unknown member", unchanged, remove("cp9"), 1, "", "choose one of cp1 (a1), cp2 (b2), cp3 (c3)"},
		{"remove while another member is down", down("10.10.2.2"), remove("cp2"), 3, "", "would lose its quorum"},
		{"remove during a k0s upgrade", func(c *fakeCluster) { c.upgrade = "Schedulable" }, remove("cp3"), 3, "",
			"a k0s upgrade is in progress (Schedulable)"},
		{"remove without the API", func(c *fakeCluster) { c.noAPI = true }, remove("cp3"), 4, "",
			"without checking for a k0s upgrade"},
		{"remove a voter while there's a learner", withLearner, remove("cp3"), 3, "", "cp4 (d4)"},
		{"remove the learner", withLearner, remove("cp4"), 0, "a1 removes d4", "Removed cp4 (d4)"},
		{"remove while there's an alarm", withAlarm(etcd.NoSpace), remove("cp3"), 3, "", "NOSPACE on cp2 (b2)"},
		{"remove the last member", singleMember, remove("cp1"), 3, "", "cp1 (a1)"},
		{"remove, but etcd refuses", func(c *fakeCluster) { c.Refused = 1 }, remove("cp3"), 3, "a1 removes c3", etcd.ErrUnsafe.Error()},
		{"remove without a terminal", func(c *fakeCluster) { c.o.Yes = false }, remove("cp3"), 3, "", "rerun with --yes"},
		{"remove while another command runs", locked(machinetest.HeldLock()),
			remove("cp3"), 4, "", "another command is changing the control plane"},
		{"remove, but locking fails", locked(errBroken), remove("cp3"), 1, "", "broken"},
		{"remove while all members are down", down("10.10.0.2", "10.10.1.2", "10.10.2.2"), remove("cp3"), 1, "",
			"can't reach any etcd member"},

		{"promote a learner", withLearner, promote("cp4"), 0, "", "Promoted cp4 (d4)"},
		{"promote a learner that's still starting", func(c *fakeCluster) { withLearner(c); c.Starting = 0xd4 }, promote("cp4"), 0, "",
			"Promoted cp4 (d4)"},
		{"promote a dead learner", func(c *fakeCluster) { withLearner(c); c.Unreachable[0xd4] = true }, promote("cp4"), 3, "", "cp4 (d4)"},
		{"promote a voter", unchanged, promote("cp3"), 0, "", "cp3 (c3)"},
		{"remove a member again", unchanged, remove("8e9e05c52164694d"), 0, "", "8e9e05c52164694d"},
		{"promote too early", func(c *fakeCluster) { withLearner(c); c.Behind = true }, promote("d4"), 3,
			"", etcd.ErrUnsafe.Error()},
		{"promote while a member is down", func(c *fakeCluster) { withLearner(c); down("10.10.1.2")(c) }, promote("cp4"), 3, "",
			"cp2 (b2)"},

		{"transfer leadership to a member", unchanged, moveLeader("cp3"), 0, "a1 hands over to c3",
			"cp3 (c3) is now the leader"},
		{"transfer leadership", func(c *fakeCluster) { c.Lag = map[uint64]uint64{0xb2: 9} }, moveLeader(""), 0, "a1 hands over to c3",
			"cp3 (c3) is now the leader"},
		{"transfer leadership to the leader", unchanged, moveLeader("cp1"), 0, "", "cp1 (a1) is already the leader"},
		{"transfer leadership to a dead member", down("10.10.2.2"), moveLeader("cp3"), 3, "", "cp3 (c3)"},
		{"transfer leadership while another member is down", down("10.10.2.2"), moveLeader("cp2"), 0,
			"a1 hands over to b2", ""},
		{"transfer leadership with a single member", singleMember, moveLeader(""), 3, "", "no other voter is healthy"},

		{"defragment", unchanged, (*Options).defrag, 0, defragAll, "20 MB before, 20 MB now"},
		{"defragment a full database", withAlarm(etcd.NoSpace), (*Options).defrag, 0, "b2 compacts, " + defragAll, ""},
		{"defragment while a member is down", down("10.10.2.2"), (*Options).defrag, 3, "", "cp3 (c3)"},
		{"defragment, but it fails", func(c *fakeCluster) { c.ChangeErr = errBroken }, (*Options).defrag, 1, "b2 defragments", "cp2 (b2): broken"},

		{"show no alarms", unchanged, (*Options).showAlarms, 0, "", "No alarms."},
		{"show an alarm", withAlarm(etcd.NoSpace), (*Options).showAlarms, 1, "", "NOSPACE on cp2 (b2)"},
		{"disarm without alarms", unchanged, (*Options).disarm, 0, "", "No alarms."},
		{"disarm", withAlarm(etcd.NoSpace), (*Options).disarm, 0, "a1 disarms NOSPACE on b2", "Disarmed NOSPACE on cp2 (b2)"},
		{"disarm while a database is corrupt", withAlarm(etcd.Corrupt), (*Options).disarm, 3, "", "cp2 (b2)"},
	} {
		t.Run(c.name, func(t *testing.T) {
			cluster := newCluster(t)
			cluster.o.Yes = true
			c.change(cluster)
			err := c.run(cluster.o, t.Context())
			if cli.ExitCode(err) != c.code {
				t.Errorf("got exit code %d, want %d: %v", cli.ExitCode(err), c.code, err)
			}
			if got := cluster.Did(); got != c.calls {
				t.Errorf("got the changes %q, want %q", got, c.calls)
			}
			output := cluster.out.String() + cluster.errOut.String()
			if err != nil {
				output += err.Error()
			}
			if !strings.Contains(output, c.output) {
				t.Errorf("got %s, want %s", output, c.output)
			}
		})
	}
}

// TestDryRuns checks that a dry run performs the safety checks and prints the steps, but neither asks nor changes anything.
func TestDryRuns(t *testing.T) {
	file := filepath.Join(t.TempDir(), "etcd.db")
	var all strings.Builder
	for _, k := range []struct {
		name   string
		change func(c *fakeCluster)
		run    command
		code   int
	}{
		{"remove cp3", unchanged, remove("cp3"), 0},
		{"remove the leader", unchanged, remove("cp1"), 0},
		{"remove a dead leader", func(c *fakeCluster) { down("10.10.0.2")(c); c.Leader = 0xb2 }, remove("cp1"), 0},
		{"remove a member that the quorum needs", down("10.10.2.2"), remove("cp2"), 3},
		{"promote", withLearner, promote("cp4"), 0},
		{"move-leader", unchanged, moveLeader(""), 0},
		{"defrag", unchanged, (*Options).defrag, 0},
		{"defrag while a member is down", down("10.10.2.2"), (*Options).defrag, 3},
		{"alarms disarm", withAlarm(etcd.NoSpace), (*Options).disarm, 0},
		{"snapshot", unchanged, snapshot(file), 0},
		{"snapshot to an existing file", func(*fakeCluster) {
			if err := os.WriteFile(file, []byte("mine"), 0o600); err != nil {
				t.Fatal(err)
			}
		}, snapshot(file), 0},
	} {
		c := newCluster(t)
		c.o.DryRun = "client"
		k.change(c)
		err := k.run(c.o, t.Context())
		if cli.ExitCode(err) != k.code {
			t.Errorf("%s: got %v", k.name, err)
		}
		if c.Did() != "" {
			t.Errorf("%s: got the changes %q", k.name, c.Did())
		}
		fmt.Fprintf(&all, "# %s\n%s", k.name, c.out)
		if err != nil {
			fmt.Fprintf(&all, "error: %v\n", err)
		}
	}
	if data, err := os.ReadFile(file); string(data) != "mine" {
		t.Errorf("the file contains %q, %v", data, err)
	}
	golden.Compare(t, "dryrun", strings.ReplaceAll(all.String(), filepath.Dir(file)+"/", ""))
}

func TestSnapshot(t *testing.T) {
	file := filepath.Join(t.TempDir(), "etcd.db")
	for _, k := range []struct {
		yes  bool
		err  error
		code int
		want string // content of the file
	}{
		{false, nil, cli.ExitDone, "data"}, {false, nil, cli.ExitRefused, "old"}, {true, errBroken, cli.ExitError, "old"}, {true, nil, cli.ExitDone, "data"},
	} {
		c := newCluster(t)
		c.o.Yes, c.ChangeErr = k.yes, k.err
		down("10.10.0.2", "10.10.1.2")(c) // a snapshot doesn't need the quorum
		if err := c.o.snapshot(t.Context(), file); cli.ExitCode(err) != k.code {
			t.Errorf("%+v: got %v", k, err)
		}
		if data, err := os.ReadFile(file); string(data) != k.want {
			t.Errorf("%+v: got %q, %v", k, data, err)
		}
		if err := os.WriteFile(file, []byte("old"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestFindRequiresAUniqueMember(t *testing.T) {
	members := []etcd.Member{
		member(0xa1, "twin", "10.10.0.2"), member(0xb2, "twin", "10.10.1.2"), member(0xc3, "b2", "10.10.2.2"), {ID: 0xd4},
	}
	for argument, want := range map[string]uint64{
		"twin": 0, "a1": 0xa1, "b2": 0xc3, "0xb2": 0xb2, "d4": 0xd4, "": 0, "0": 0, "zz": 0,
	} {
		if m, err := find(members, argument); m.ID != want || (err == nil) != (want != 0) {
			t.Errorf("%q: got %v, %v", argument, m, err)
		}
	}
}

// TestChangesAfterThePrompt changes the cluster between the first plan and the lock.
func TestChangesAfterThePrompt(t *testing.T) {
	for name, k := range map[string]struct {
		meanwhile func(*fakeCluster, *connection)
		code      int
		calls     string
	}{
		"another member fails": {func(c *fakeCluster, _ *connection) { c.Unreachable[0xb2] = true }, cli.ExitRefused, ""},
		"all members fail": {func(c *fakeCluster, _ *connection) {
			c.Unreachable[0xa1], c.Unreachable[0xb2], c.Unreachable[0xc3] = true, true, true
		}, cli.ExitRefused, ""},
		"an upgrade begins": {func(c *fakeCluster, conn *connection) {
			c.upgrade = "Schedulable"
			conn.api = c.api()
		}, cli.ExitRefused, ""},
		"the member is gone": {func(c *fakeCluster, _ *connection) { c.Drop(0xc3) }, cli.ExitDone, ""},
		"the member becomes the leader": {func(c *fakeCluster, _ *connection) { c.Leader = 0xc3 }, cli.ExitDone,
			"c3 hands over to a1, a1 removes c3"},
	} {
		c := newCluster(t)
		conn, state, err := c.o.connectToMembers(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		e, goal := &executor{conn: conn, state: state}, plan.NoMember{Member: 0xc3}
		p, err := loop.Plan(t.Context(), e, goal)
		if err != nil {
			t.Fatal(err)
		}
		k.meanwhile(c, conn)
		if err = loop.Apply(t.Context(), e, goal, p); cli.ExitCode(err) != k.code || c.Did() != k.calls {
			t.Errorf("%s: got %v, after the changes %q", name, err, c.Did())
		}
	}
}
