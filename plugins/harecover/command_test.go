package harecover

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

// lostQuorum returns the state in which only cp1 survives, with its hosts and the plan of its recovery.
func lostQuorum(t *testing.T) (*observe.Observer, *health.Snapshot, plan.Plan) {
	t.Helper()
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2")
	w.PowerOff("10.10.1.2")
	w.PowerOff("10.10.2.2")
	e := etcdtest.New(etcdtest.Member(1, "cp1", "10.10.0.2"), etcdtest.Member(2, "cp2", "10.10.1.2"), etcdtest.Member(3, "cp3", "10.10.2.2"))
	e.Leader = 0
	hosts := observetest.New(t, w, e, nil)
	state := hosts.State()
	return hosts, state, plan.Make(state, plan.Recover{})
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
			hosts, _, p := lostQuorum(t)
			confirmer := &cli.Confirmer{In: lineByLine(c.typed), Out: &out, Terminal: true, Yes: true}
			err := confirm(t.Context(), confirmer, p, describe(t.Context(), hosts.Scope(), time.Now()), c.poweredOff)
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
	hosts, state, p := lostQuorum(t)
	o := &Options{Options: *hosts.Options}
	o.Files = []string{"cluster.yaml"}
	var out bytes.Buffer
	printKept(&out, map[string][]string{"cp1": {k0s.KeptDataPath(time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC))}})
	o.printLeftovers(&out, p, state)
	golden.Compare(t, "summary", out.String())
}

// TestYesDoesNotReplaceACluster checks that only the cluster's name confirms a restore in place.
func TestYesDoesNotReplaceACluster(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2")
	hosts := observetest.New(t, w, etcdtest.New(), nil)
	o := &Options{Options: *hosts.Options}
	p := plan.Make(hosts.State(), plan.Restore{Backup: plan.Backup{CA: hosts.State().CA()}})
	for typed, want := range map[string]int{"y": cli.ExitRefused, "": cli.ExitRefused, w.File.Cluster.Name: cli.ExitDone} {
		confirmer := &cli.Confirmer{In: lineByLine(typed + "\n"), Out: io.Discard, Terminal: typed != "", Yes: true}
		if err := o.confirmRestore(t.Context(), confirmer, p, "10.10.4.10"); cli.ExitCode(err) != want {
			t.Errorf("%q: got %v", typed, err)
		}
	}
}

func TestJoinsShowTheirConsequencesWithoutAQuestion(t *testing.T) {
	p := plan.Plan{{Actions: []plan.Action{plan.UpdatePeers{On: plan.On{Hosts: []plan.Host{{Name: "cp1"}}}}}}}
	var out bytes.Buffer
	if err := confirm(t.Context(), &cli.Confirmer{Out: &out}, p, nil, nil); err != nil || !strings.Contains(out.String(), "cp1") {
		t.Errorf("got %v after:\n%s", err, &out)
	}
}
