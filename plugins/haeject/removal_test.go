package haeject

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

// These tests run parts of a plan on hosts in memory. The decisions are tested in pkg/plan.

// leave runs the actions that stop k0s and remove its member.
func (r run) leave() error {
	return r.execute("announce-removal", "end-connections", "stop-controller", "remove-member", "disable-controller")
}

func TestRemovalKeepsQuorum(t *testing.T) {
	stopped := "stop k0scontroller\ndisable k0scontroller"
	for name, c := range map[string]struct {
		address    string
		change     func(w *world)
		etcd, host string // expected changes, in order
		before     bool   // k0s is stopped before its member is removed
	}{
		"one of three: stop first":                 {"10.10.2.2", nothing, "a1 removes c3", stopped, true},
		"leader: another member removes it":        {"10.10.0.2", nothing, "b2 removes a1", stopped, true},
		"one of two: remove first":                 {"10.10.1.2", twoMembers, "a1 removes b2", "run " + endAPI + "\n" + stopped, false},
		"etcd refuses the first attempt":           {"10.10.2.2", func(w *world) { w.Refused = 1 }, "a1 removes c3, a1 removes c3", stopped, true},
		"unreachable: only remove":                 {"10.10.2.2", dead("10.10.2.2"), "a1 removes c3", "", false},
		"removed by an interrupted run: only stop": {"10.10.2.2", twoMembers, "", stopped, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel() // without HAProxy, ending the connections takes its whole timeout
			w := newWorld(t, c.change)
			r := w.start(c.address, "--allow-single")
			h, before := cmp.Or(w.Hosts[c.address], new(machinetest.Conn)), false
			h.Forget()
			h.OnStop = func() { before = w.Did() == "" }
			if err := errors.Join(r.refusal, r.leave()); err != nil {
				t.Fatal(err)
			}
			if w.Did() != c.etcd || withoutLooks(h.Did()) != c.host || before != c.before {
				t.Errorf("got %q in etcd, k0s stopped first: %t, and on the host:\n%s", w.Did(), before, h.Did())
			}
		})
	}
}

const endAPI = `pid=$(cat /run/k0s/kube-apiserver.pid 2>/dev/null) || exit 0
[ "$(cat "/proc/$pid/comm" 2>/dev/null)" != kube-apiserver ] || kill -TERM "$pid"`

func withoutLooks(log string) string {
	var lines []string
	for line := range strings.Lines(log) {
		if !strings.HasSuffix(strings.TrimSpace(line), " status -o json") {
			lines = append(lines, line)
		}
	}
	return strings.TrimSpace(strings.Join(lines, ""))
}

// marks returns the marks of all EtcdMembers.
func (w *world) marks() string {
	members, err := w.api.EtcdMembers(w.t.Context())
	if err != nil {
		w.t.Fatal(err)
	}
	var marks []string
	for _, m := range machine.Filter(members, func(m kube.EtcdMember) bool { return m.DrainedBy != "" }) {
		marks = append(marks, m.Name+": "+m.DrainedBy)
	}
	return strings.Join(marks, ", ")
}

func beginUpgrade(w *world) {
	upgrade := kubetest.Object("autopilot.k0sproject.io/v1beta2", "Plan", "autopilot", map[string]any{})
	plans := schema.GroupVersionResource{Group: "autopilot.k0sproject.io", Version: "v1beta2", Resource: "plans"}
	if _, err := w.api.Dynamic.Resource(plans).Create(w.t.Context(), upgrade, metav1.CreateOptions{}); err != nil {
		w.t.Fatal(err)
	}
}

func TestLastMomentChecksRollBack(t *testing.T) {
	for name, fault := range map[string]func(*world){
		"another member fails":     func(w *world) { w.Unreachable[0xb2] = true },
		"an upgrade begins":        beginUpgrade,
		"only two voters are left": func(w *world) { w.Drop(0xb2) },
	} {
		for whileStopping, want := range map[bool]string{false: "", true: "stop k0scontroller\nstart k0scontroller"} {
			w := newWorld(t)
			r, h := w.start("cp3"), w.Hosts["10.10.2.2"]
			if h.Forget(); whileStopping {
				h.OnStop = func() { fault(w) }
			} else {
				fault(w)
			}
			err := r.leave()
			if cli.ExitCode(err) != cli.ExitRefused || w.Did() != "" || h.Did() != want || w.marks() != "" {
				t.Errorf("%s, %t: got %v, %q in etcd, marks %q, and on the host:\n%s", name, whileStopping, err, w.Did(), w.marks(), h.Did())
			}
		}
	}
}

func TestNoRollbackAfterTheMemberIsRemoved(t *testing.T) {
	interrupt := func(w *world) { w.start("cp3").mustExecute("announce-removal"); twoMembers(w) }
	for name, change := range map[string]func(*world){"by this run": nothing, "by an interrupted run": interrupt} {
		w := newWorld(t)
		change(w)
		r, h := w.start("cp3"), w.Hosts["10.10.2.2"]
		h.Answer = func(string) (string, error) { return "", machinetest.ErrBroken }
		err := r.execute("announce-removal", "stop-controller", "remove-member", "reset")
		if !errors.Is(err, machinetest.ErrBroken) || strings.Contains(h.Did(), "start k0scontroller") || w.marks() != "cp3: "+health.EjectMark {
			t.Errorf("%s: got %v, marks %q, and on the host:\n%s", name, err, w.marks(), h.Did())
		}
	}
}

func TestMoveLeader(t *testing.T) {
	for argument, want := range map[string]string{"cp1": "a1 hands over to b2", "cp2": ""} {
		w := newWorld(t)
		if w.start(argument).mustExecute("move-leader"); w.Did() != want {
			t.Errorf("%s: got %q", argument, w.Did())
		}
	}
}

func TestSnapshotBeforeRemoval(t *testing.T) {
	w := newWorld(t)
	r := w.start("cp2")
	r.mustExecute("snapshot")
	if info, err := os.Stat(r.executor.Removal.Snapshot); err != nil || info.Mode().Perm() != 0o600 || w.Did() != "b2 is copied" {
		t.Errorf("got %v, %v after %q", info, err, w.Did())
	}
}

func TestOtherControllersKeepTheirObjects(t *testing.T) {
	w := newWorld(t)
	w.start("cp2").mustExecute("delete-objects")
	nodes, err := w.api.Nodes(t.Context())
	members, err2 := w.api.EtcdMembers(t.Context())
	controlNodes, err3 := w.api.ControlNodes(t.Context())
	if err := errors.Join(err, err2, err3); err != nil || len(nodes) != 3 || len(members) != 2 || len(controlNodes) != 2 {
		t.Errorf("got %v, %v, %v: %v", nodes, members, controlNodes, err)
	}
}

func TestReset(t *testing.T) {
	w := newWorld(t, func(w *world) { w.Hosts["10.10.2.2"].Files[k0s.ConfigBackupPath] = "# written by hand" })
	w.start("cp3").mustExecute("reset")
	if did := w.Hosts["10.10.2.2"].Did(); !strings.Contains(did, "k0s reset") || !strings.Contains(did, "\nremove ") {
		t.Errorf("got:\n%s", did)
	}
	if !strings.Contains(w.Said(), k0s.ConfigBackupPath) {
		t.Errorf("the output must name the original configuration:\n%s", w.Said())
	}

	w = newWorld(t, reinstalled, func(w *world) { w.Unreachable[0xc3] = true })
	w.start("cp3").mustExecute("reset")
	if did := w.Hosts["10.10.2.2"].Did(); strings.Contains(did, "/etc/cni") {
		t.Errorf("the files of other software were deleted:\n%s", did)
	}
}

func TestRemoveBackups(t *testing.T) {
	for name, c := range map[string]struct{ scheduled, hasBackups, keepData, unschedules, deletes bool }{
		"scheduled":                 {true, true, false, true, true},
		"no longer scheduled":       {false, true, false, true, true},
		"with --keep-data":          {true, true, true, true, false},
		"kept, no longer scheduled": {false, true, true, false, false},
		"none":                      {false, false, false, false, false},
	} {
		w := newWorld(t, func(w *world) {
			if c.scheduled {
				w.Hosts["10.10.2.2"].Files["/etc/k0s/kubectl-ha.schedule"] = "EVERY=\"12h\"\nOFFSET=\"0s\"\nKEEP=\"5\"\n"
			}
			if c.hasBackups {
				hasBackup(w)
			}
		})
		w.start("cp3", fmt.Sprint("--keep-data=", c.keepData)).mustExecute("remove-backups")
		did := w.Hosts["10.10.2.2"].Did()
		if strings.Contains(did, "disable --now kubectl-ha-backup.timer") != c.unschedules || strings.Contains(did, "discard "+k0s.BackupDir) != c.deletes {
			t.Errorf("%s:\n%s", name, did)
		}
	}
}

func TestChecks(t *testing.T) {
	for name, c := range map[string]struct {
		flag   string
		change func(w *world)
		want   string
	}{
		"no problem":                    {"--yes", nothing, ""},
		"different data directory":      {"--yes", func(w *world) { w.File.Cluster.Hosts[2].DataDir = "/home" }, "change dataDir to /var/lib/k0s"},
		"worker":                        {"--yes", func(w *world) { w.Hosts["10.10.2.2"].State.Services["k0sworker"] = "active" }, "runs k0s as a worker"},
		"no k0s binary":                 {"--yes", func(w *world) { w.Hosts["10.10.2.2"].State.K0sPath = "" }, "no k0s executable"},
		"no directory for the snapshot": {"--snapshot=/nowhere/at/all/etcd.db", nothing, "/nowhere/at/all"},
		"no cluster file":               {"--edit-file", nothing, "--edit-file=false"},
	} {
		t.Run(name, func(t *testing.T) { newWorld(t, c.change).start("cp3", c.flag).expectRefusal(c.want) })
	}
}

// The stage that joins the replacement has the checks of the removal.
func TestReplacementChecksTheRemovalFirst(t *testing.T) {
	r := newWorldOf(t, withNewHost()).start("cp3", "--replace-with=10.10.5.2", "--snapshot=/nowhere/at/all/etcd.db")
	r.expectRefusal("/nowhere/at/all")
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestRemoveEntry(t *testing.T) {
	const entry = "    - {role: controller+worker, noTaints: true, ssh: {address: 10.10.1.2, user: root}}\n"
	for flag, want := range map[string]string{
		"--edit-file": strings.Replace(machinetest.ClusterFile, entry, "", 1), "--edit-file=false": machinetest.ClusterFile,
	} {
		path := filepath.Join(t.TempDir(), "cluster.yaml")
		writeFile(t, path, machinetest.ClusterFile)
		r := newWorld(t, func(w *world) { w.File.Name = path }).start("cp2", flag)
		for range 2 {
			r.mustExecute("remove-from-file")
		}
		if got, err := os.ReadFile(path); err != nil || string(got) != want {
			t.Errorf("%s: got %v\n%s", flag, err, got)
		}
	}
}

// The only entry can't be removed from a file, unless another one is added before.
func TestOnlyEntryCanBeReplaced(t *testing.T) {
	file := options.NewOptions(genericiooptions.NewTestIOStreamsDiscard())
	file.Files = []string{filepath.Join(t.TempDir(), "cluster.yaml")}
	writeFile(t, file.Files[0], machinetest.ClusterFile)
	if err := file.Complete(); err != nil {
		t.Fatal(err)
	}
	_, entries, err := file.AddHosts("", "10.10.5.2")
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, file.Files[0], `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
metadata: {name: prod}
spec:
  hosts:
    - {role: controller, ssh: {address: 10.10.0.2, user: root}}
`)
	for replacement, refuses := range map[string]bool{"": true, "10.10.5.2": false} {
		w := newWorldOf(t, withNewHost(), func(w *world) { w.File.Name = file.Files[0] })
		o := w.options("cp1", "--edit-file", "--replace-with="+replacement)
		o.entries = entries
		if err := w.startWith(o).refusal; strings.Contains(fmt.Sprint(err), "--edit-file=false") != refuses {
			t.Errorf("replacement %q: got %v", replacement, err)
		}
	}
}

// fiveMembers adds cp4 and cp5 to etcd, but not to the cluster file. cp3 and cp5 are down.
func fiveMembers(w *world) {
	w.Add(etcdtest.Member(0xd4, "cp4", "10.10.3.2"))
	w.Add(etcdtest.Member(0xe5, "cp5", "10.10.5.2"))
	w.Hosts["10.10.3.2"] = machinetest.NewConn(w.t, config.Connection{SSH: &config.SSH{Address: "10.10.3.2"}}, "cp4", "10.10.3.2")
	w.ControlPlane("10.10.3.2")
	dead("10.10.2.2")(w)
	w.Unreachable[0xe5] = true
}

func TestQuestionAndSummary(t *testing.T) {
	const by = "--replace-with=10.10.5.2"
	var all strings.Builder
	for _, c := range []struct {
		title, file string
		change      func(w *world)
		args        []string
	}{
		{"alive", machinetest.ClusterFile, hasBackup, []string{"cp3"}},
		{"not drained, and kept", machinetest.ClusterFile, nothing, []string{"cp3", "--skip-drain", "--keep-data"}},
		{"dead", machinetest.ClusterFile, dead("10.10.2.2"), []string{"cp3"}},
		{"another one is dead, too", machinetest.ClusterFile, fiveMembers, []string{"cp3", "--allow-unhealthy"}},
		{"removed already", machinetest.ClusterFile, twoMembers, []string{"cp3"}},
		{"a worker", machinetest.ClusterFile, nothing, []string{"w1"}},
		{"replace a living one", withNewHost(), nothing, []string{"cp3", by}},
		{"replace a dead one", withNewHost(), dead("10.10.2.2"), []string{"cp3", by}},
		{"the new one has joined", withNewHost(), joined, []string{"cp3", by}},
		{"the old one is removed, too", withNewHost(), joined, []string{"cp9", by}},
	} {
		r := newWorldOf(t, c.file, c.change).start(c.args...)
		fmt.Fprintln(&all, "#", c.title)
		if r.describe(&all, r.plan); len(r.plan) == 1 {
			if err := r.execute("delete-objects"); err != nil {
				t.Fatal(err)
			}
			r.summary(&all, r.plan, step.Result{Changed: 1})
		}
	}
	golden.Compare(t, "removal", all.String())
}

// The command leaves cp2 alone, but the quorum needs its member.
func TestAFailedControllerIsRemovedWhileAnotherIsOutOfService(t *testing.T) {
	w := newWorld(t, func(w *world) {
		w.Unreachable[0xc3] = true
		if err := w.api.MarkEtcdMember(t.Context(), "cp2", health.MaintenanceMark); err != nil {
			t.Fatal(err)
		}
	})
	r := w.start("cp3")
	r.mustExecute("remove-member")
	if servers, _ := r.executor.Scope().MemberServers(); len(servers) != 1 || servers[0].Name != "cp1" {
		t.Errorf("only cp1 should receive traffic, but got %v", servers)
	}
}
