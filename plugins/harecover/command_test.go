package harecover

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation/operationtest"
	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

func TestHelp(t *testing.T) {
	command := New(genericiooptions.NewTestIOStreamsDiscard(), nil)
	var out bytes.Buffer
	command.SetOut(&out)
	command.SetArgs([]string{"--help"})
	if err := command.Execute(); err != nil {
		t.Fatal(err)
	}
	golden.Compare(t, "help", out.String())
}

// lostQuorum returns a recovery in which cp1 survives.
func lostQuorum(t *testing.T) *recovery {
	t.Helper()
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2")
	cp := operationtest.New(t, w, etcdtest.New(), nil).ControlPlane
	return &recovery{
		survivor: cp.Controllers[0], copy: "/var/lib/k0s/etcd-20260102T150405Z", voters: 3,
		lost:     []etcd.Member{etcdtest.Member(2, "cp2", "10.10.1.2"), etcdtest.Member(3, "cp3", "10.10.2.2")},
		findings: []string{"cp1 (10.10.0.2): etcd data from 2026-01-02 15:04:05, 12s ago", "root@10.10.1.2:22: unreachable"},
	}
}

// TestConfirm checks that --yes doesn't confirm that unreachable controllers are powered off.
func TestConfirm(t *testing.T) {
	for name, c := range map[string]struct {
		typed      string
		poweredOff []string
		want       string // part of the error
	}{
		"confirmed":          {"cp2\ncp3\n", nil, ""},
		"wrong name":         {"cp2\ncp2\n", nil, "canceled"},
		"confirmed by flags": {"", []string{"cp2", "cp3"}, ""},
		"partly by flags":    {"", []string{"cp2"}, "canceled"},
	} {
		t.Run(name, func(t *testing.T) {
			var out bytes.Buffer
			err := lostQuorum(t).confirm(t.Context(), &cli.Confirmer{In: lineByLine(c.typed), Out: &out, Terminal: true, Yes: true}, c.poweredOff)
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
			if name == "confirmed" {
				golden.Compare(t, "confirm", out.String())
			}
		})
	}
}

// lineByLine returns one line at a time, like a terminal.
func lineByLine(text string) *terminal { return &terminal{strings.SplitAfter(text, "\n")} }

type terminal struct{ lines []string }

func (t *terminal) Read(p []byte) (int, error) {
	if len(t.lines) == 0 {
		return 0, nil
	}
	n := copy(p, t.lines[0])
	t.lines = t.lines[1:]
	return n, nil
}

func TestSummary(t *testing.T) {
	o := newOptions(genericiooptions.NewTestIOStreamsDiscard(), nil)
	o.File = "cluster.yaml"
	var out bytes.Buffer
	o.summary(&out, lostQuorum(t), step.Result{Changed: 8, Elapsed: 12 * time.Second})
	golden.Compare(t, "summary", out.String())
}

func TestRestoreContinuesAnInterruptedRun(t *testing.T) {
	const first, second = "10.10.0.2", "10.10.1.2"
	backup := k0s.Backup{CA: []byte(machinetest.CA), Config: []byte("spec: {}"), Taken: time.Unix(0, 0)}
	for name, c := range map[string]struct {
		role, stopped     string
		restored, refused bool
	}{
		"the data is incomplete":        {role: roleRestoring, stopped: first},
		"k0s hasn't started yet":        {role: "restored 1970-01-01T00:00:00Z", stopped: first, restored: true},
		"another backup was restored":   {role: "restored 2026-01-01T00:00:00Z", stopped: first, refused: true},
		"another controller is joining": {stopped: second},
	} {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane(first, c.stopped)
		w.Stop(c.stopped)
		w.Hosts[first].Files[k0s.RecoveryPath] = c.role
		r := &restoration{backup: backup}
		problems := r.check(t.Context(), operationtest.New(t, w, etcdtest.New(), nil).ControlPlane)
		if r.restored != c.restored || (len(problems) > 0) != c.refused {
			t.Errorf("%s: restored is %v, problems are %v", name, r.restored, problems)
		}
	}
}

func TestNextRunAddsTheOtherSurvivors(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2")
	cp := operationtest.New(t, w, etcdtest.New(), nil).ControlPlane
	other := cp.Controllers[1]
	if err := finish("", cp, other).Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	d, err := diagnose(t.Context(), cp, cp.Controllers, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if d.interrupted() {
		t.Error("it would repeat the steps, and delete the objects of the joining controller")
	}
	if awaited := d.awaited(cp.Controllers); len(awaited) != 1 || awaited[0] != other {
		t.Errorf("it would add %q, want only %s", sshAddresses(awaited), other.Address)
	}
}

func TestNoRecoveryIfTheQuorumHasReturned(t *testing.T) {
	for name, c := range map[string]struct {
		leader uint64
		role   string // of the second controller
		code   int
	}{
		"still lost":                {0, "", cli.ExitDone},
		"it has returned":           {1, "", cli.ExitRefused},
		"an earlier run isn't done": {1, roleExcluded, cli.ExitDone},
	} {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane("10.10.0.2", "10.10.1.2")
		w.Hosts["10.10.1.2"].Files[k0s.RecoveryPath] = c.role
		e := etcdtest.New(etcdtest.Member(1, "cp1", "10.10.0.2"))
		e.Leader = c.leader
		cp := operationtest.New(t, w, e, nil).ControlPlane
		err := recheck("", cp, &recovery{survivor: cp.Controllers[0], others: cp.Controllers[1:]}).Run(t.Context())
		if cli.ExitCode(err) != c.code {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestRestoreOnlyOverwritesItsOwnIncompleteData(t *testing.T) {
	for role, code := range map[string]int{"": cli.ExitRetry, roleRestoring: cli.ExitDone} {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane("10.10.0.2")
		w.Hosts["10.10.0.2"].Files[k0s.RecoveryPath] = role
		seed := operationtest.New(t, w, etcdtest.New(), nil).ControlPlane.Seed
		if err := checkEmpty("", seed, &restoration{}).Run(t.Context()); cli.ExitCode(err) != code {
			t.Errorf("role %q: got %v", role, err)
		}
	}
}

func TestFailedRerunDoesNotStartTheFormerControlPlane(t *testing.T) {
	for _, resumed := range []bool{false, true} {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane("10.10.0.2", "10.10.1.2")
		cp := operationtest.New(t, w, etcdtest.New(), nil).ControlPlane
		err := stopAll("", w.Settings, &recovery{survivor: cp.Controllers[0], others: cp.Controllers[1:], resumed: resumed}).Undo(t.Context())
		if did := w.Hosts["10.10.1.2"].Did(); strings.Contains(did, "start k0scontroller") == resumed {
			t.Errorf("resumed is %v: got %v after:\n%s", resumed, err, did)
		}
	}
}

func TestOtherSurvivorsKeepTheirNetworkPlugin(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2", "10.10.1.2")
	other := w.Hosts["10.10.1.2"]
	other.Answer = func(command string) (string, error) {
		if strings.HasPrefix(command, "for f in") {
			return "/etc/cni\n/opt/cni\n" + k0s.RecoveryPath, nil
		}
		return "", nil
	}
	cp := operationtest.New(t, w, etcdtest.New(), nil).ControlPlane
	err := reset("", w.Settings, &recovery{others: cp.Controllers[1:]}).Run(t.Context())
	if did := other.Did(); err != nil || strings.Contains(did, "/cni") || !strings.Contains(did, "rm -rf -- "+k0s.RecoveryPath) {
		t.Errorf("got %v after:\n%s", err, did)
	}
}
