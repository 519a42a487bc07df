package harecover

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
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
		survivor: cp.Controllers()[0], members: make([]etcd.Member, 3),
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
	o.summary(&out, lostQuorum(t), step.Result{Changed: 8, Elapsed: 12 * time.Second},
		map[string][]string{"cp1": {k0s.KeptDataPath(time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC))}})
	golden.Compare(t, "summary", out.String())
}

func TestRestoreChecksTheData(t *testing.T) {
	const first, second = "10.10.0.2", "10.10.1.2"
	now, sum := time.Now(), []byte{1}
	for name, c := range map[string]struct {
		checkpoint *k0s.Checkpoint // on the first controller
		change     func(w *machinetest.World)
		views      []etcd.View
		restored   bool
		replaced   int
		refused    string
	}{
		"the cluster is running": {replaced: 1},
		"it's stopped":           {change: func(w *machinetest.World) { w.Stop(first) }, replaced: 1},
		"interrupted":            {checkpoint: &k0s.Checkpoint{Backup: sum, Began: now}, restored: true},
		"another one is joining": {checkpoint: &k0s.Checkpoint{Backup: sum, Began: now}, change: func(w *machinetest.World) { w.ControlPlane(second) }, restored: true},
		"k0s has never started":  {checkpoint: &k0s.Checkpoint{Backup: sum, Restoring: true, Unchanged: true}, change: func(w *machinetest.World) { w.Stop(first) }, restored: true},
		"another one has run instead": {
			checkpoint: &k0s.Checkpoint{Backup: sum, Restoring: true, Unchanged: true}, replaced: 2,
			change: func(w *machinetest.World) { w.ControlPlane(second); w.Stop(first) },
		},
		"another one was started by hand": {
			checkpoint: &k0s.Checkpoint{Backup: sum, Began: now}, replaced: 2,
			change: func(w *machinetest.World) { w.ControlPlane(second) },
			views:  []etcd.View{{Status: etcd.Status{ID: 1, Cluster: 1}}, {Status: etcd.Status{ID: 2, Cluster: 2}}},
		},
		"it's in use since":      {checkpoint: &k0s.Checkpoint{Backup: sum, Began: now.Add(-24 * time.Hour)}, replaced: 1},
		"its own steps are left": {checkpoint: &k0s.Checkpoint{Backup: sum, Restoring: true, Began: now.Add(-24 * time.Hour)}, restored: true},
		"another backup":         {checkpoint: &k0s.Checkpoint{Backup: []byte{2}, Began: now}, replaced: 1},
		"another cluster": {
			change:  func(w *machinetest.World) { w.Hosts[first].Files["/var/lib/k0s/pki/ca.crt"] = machinetest.OtherCA },
			refused: "cluster staging", replaced: 1,
		},
		"a worker of another cluster": {
			change:  func(w *machinetest.World) { w.JoinWorker("10.10.20.2", "https://10.10.4.10:6443", machinetest.OtherCA) },
			refused: "cluster staging", replaced: 1,
		},
		"data without a CA": {
			change:  func(w *machinetest.World) { w.Hosts[second].Files["/var/lib/k0s/etcd/member/snap/db"] = "" },
			refused: second, replaced: 2,
		},
	} {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane(first)
		if c.change != nil {
			c.change(w)
		}
		op := operationtest.New(t, w, etcdtest.New(), nil)
		op.ControlPlane.Controllers()[0].Checkpoint = c.checkpoint
		r := &restoration{backup: &backup.File{Backup: k0s.Backup{Snapshot: etcd.Snapshot{SHA256: sum}}}, began: now}
		r.backup.Fingerprint, _ = kube.Fingerprint([]byte(machinetest.CA))
		r.backup.Cluster = "staging"
		r.chooseSeed(op.ControlPlane, etcd.NewState(c.views))
		err := errors.Join(append(r.checkData(op.ControlPlane), r.checkOrigin(op))...)
		if r.restored != c.restored || len(r.replaced) != c.replaced || (err == nil) != (c.refused == "") || !strings.Contains(fmt.Sprint(err), c.refused) {
			t.Errorf("%s: restored is %v, %d are replaced, problems are %v", name, r.restored, len(r.replaced), err)
		}
	}
}

func TestRestoreFindsMembersThatTheFileLacks(t *testing.T) {
	cp1, cp9 := etcdtest.Member(1, "cp1", "10.10.0.2"), etcdtest.Member(9, "cp9", "10.10.9.2")
	stored := func(index uint64, members ...etcd.Member) health.Controller {
		return health.Controller{Stored: &etcd.View{Status: etcd.Status{Index: index}, Members: members}}
	}
	running := etcd.State{Members: []etcd.Member{cp1, cp9}, Views: map[uint64]etcd.View{1: {}, 9: {}}}
	for name, c := range map[string]struct {
		snapshot   health.Snapshot
		poweredOff []string
		refused    bool
	}{
		"k0s is stopped everywhere": {health.Snapshot{Controllers: []health.Controller{stored(5, cp1, cp9)}}, nil, true},
		"it's powered off":          {health.Snapshot{Controllers: []health.Controller{stored(5, cp1, cp9)}}, []string{"cp9"}, false},
		"only old files list it":    {health.Snapshot{Controllers: []health.Controller{stored(9, cp1), stored(5, cp1, cp9)}}, nil, false},
		"it responds":               {health.Snapshot{Etcd: running}, []string{"cp9"}, true},
	} {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane("10.10.0.2")
		op := operationtest.New(t, w, etcdtest.New(), nil)
		op.Snapshot = &c.snapshot
		r := &restoration{replaced: op.ControlPlane.Controllers()[:1]}
		if problems := r.checkMembers(op, c.poweredOff); len(problems) > 0 != c.refused {
			t.Errorf("%s: got %v", name, problems)
		}
	}
}

func TestACopyDoesNotUseTheAddressOfItsOriginal(t *testing.T) {
	parse := func(spec string) config.Object {
		object, err := config.ParseObject([]byte("spec: " + spec))
		if err != nil {
			t.Fatal(err)
		}
		return object
	}
	external := parse("{api: {externalAddress: 10.0.0.1}}")
	virtual := func(address string) config.Object {
		return parse("{network: {controlPlaneLoadBalancing: {enabled: true, keepalived: {vrrpInstances: [{virtualIPs: [" + address + "/24]}]}}}}")
	}
	for name, c := range map[string]struct {
		backup, file config.Object
		lb           config.LoadBalancer
		want         string // externalAddress and the virtual address
	}{
		"in place":                     {external, nil, config.LoadBalancer{Address: "10.0.0.1"}, "10.0.0.1"},
		"without a load balancer":      {external, nil, config.LoadBalancer{Address: "10.0.0.2", None: true}, ""},
		"with k0s's own":               {external, virtual("10.0.0.2"), config.LoadBalancer{Address: "10.0.0.2", CPLB: true}, "10.0.0.2"},
		"another virtual address":      {virtual("10.0.0.1"), virtual("10.0.0.2"), config.LoadBalancer{Address: "10.0.0.2", CPLB: true}, "10.0.0.2"},
		"HAProxy instead of k0s's own": {virtual("10.0.0.1"), nil, config.LoadBalancer{Address: "10.0.0.2"}, ""},
		"in place, with k0s's own":     {virtual("10.0.0.1"), nil, config.LoadBalancer{Address: "10.0.0.1", CPLB: true}, "10.0.0.1"},
	} {
		file := &config.File{Cluster: &config.Cluster{K0s: config.K0s{Config: c.file}}, LoadBalancer: &c.lb}
		settings := restoredSettings(&backup.File{Settings: c.backup}, file)
		if got := settings.ExternalAddress() + settings.VirtualAddress(); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestChooseVersion(t *testing.T) {
	const v34, v35, v36 = "v1.34.1+k0s.0", "v1.35.4+k0s.0", "v1.36.3+k0s.0"
	for name, c := range map[string]struct {
		backup  string
		wants   config.K0s
		running string
		keep    bool
		want    string // or part of the error
	}{
		"an upgrade is undone":     {v35, config.K0s{Version: v36}, v36, false, v35},
		"from k0s backup":          {"", config.K0s{}, v36, false, v36},
		"the file's version stays": {v35, config.K0s{Version: v36}, "", true, v36},
		"the backup is too old":    {v34, config.K0s{}, v36, true, "can't run a backup"},
		"the backup is too new":    {v36, config.K0s{}, v35, true, "can't run a backup"},
		"other pinned checksums":   {v35, config.K0s{Version: v36, SHA256: map[string]string{}}, v36, false, "checksums"},
	} {
		got, err := chooseVersion(c.backup, c.wants, c.running, c.keep)
		if err == nil && got != c.want || err != nil && (c.want[0] == 'v' || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: got %s, %v", name, got, err)
		}
	}
}

// TestYesDoesNotReplaceACluster checks that only the cluster's name confirms a restore in place.
func TestYesDoesNotReplaceACluster(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2")
	op := operationtest.New(t, w, etcdtest.New(), nil)
	cp := op.ControlPlane
	r := &restoration{backup: &backup.File{}, binaries: &binaries{}, replaced: cp.Controllers()[:1]}
	for typed, want := range map[string]int{"y": cli.ExitRefused, "": cli.ExitRefused, cp.File.Cluster.Name: cli.ExitDone} {
		confirmer := &cli.Confirmer{In: lineByLine(typed + "\n"), Out: io.Discard, Terminal: typed != "", Yes: true}
		if err := r.confirm(t.Context(), confirmer, op, nil, ""); cli.ExitCode(err) != want {
			t.Errorf("%q: got %v", typed, err)
		}
	}
}

func TestNextRunAddsTheOtherSurvivors(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	controllers := operationtest.New(t, w, etcdtest.New(), nil).ControlPlane.Controllers()
	d := situation{candidates: []candidate{with(live("a", 1), func(c *candidate) { c.checkpoint.Joining = sshAddresses(controllers[1:2]) })}}
	if awaited := d.awaited(controllers); len(awaited) != 1 || awaited[0] != controllers[1] {
		t.Errorf("it would add %q, want only %s", sshAddresses(awaited), controllers[1].Address)
	}
}

func TestRecheck(t *testing.T) {
	for name, c := range map[string]struct {
		leader   uint64
		survivor int
		code     int
	}{
		"still lost":                   {0, 0, cli.ExitDone},
		"the quorum has returned":      {1, 0, cli.ExitRefused},
		"another one is the only live": {0, 1, cli.ExitRetry},
	} {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane("10.10.0.2", "10.10.1.2")
		e := etcdtest.New(etcdtest.Member(1, "cp1", "10.10.0.2"), etcdtest.Member(2, "cp2", "10.10.1.2"))
		e.Leader, e.Silent[2] = c.leader, true
		op := operationtest.New(t, w, e, nil)
		cp := op.ControlPlane
		r := &recovery{survivor: cp.Controllers()[c.survivor], others: cp.Controllers()[1-c.survivor:][:1]}
		if err := recheck("", op, r).Run(t.Context()); cli.ExitCode(err) != c.code {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestRestoreRefusesDataThatHasJustAppeared(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	op := operationtest.New(t, w, etcdtest.New(), nil)
	w.ControlPlane("10.10.0.2")
	if err := recheckData("", op, &restoration{}).Run(t.Context()); cli.ExitCode(err) != cli.ExitRetry {
		t.Errorf("got %v", err)
	}
}

func TestFailedRerunDoesNotStartThePreviousControlPlane(t *testing.T) {
	for _, resumed := range []bool{false, true} {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane("10.10.0.2", "10.10.1.2")
		cp := operationtest.New(t, w, etcdtest.New(), nil).ControlPlane
		err := stopAll("", w.Settings, &recovery{survivor: cp.Controllers()[0], others: cp.Controllers()[1:], resumed: resumed}).Undo(t.Context())
		if did := w.Hosts["10.10.1.2"].Did(); strings.Contains(did, "start k0scontroller") == resumed {
			t.Errorf("resumed is %v: got %v after:\n%s", resumed, err, did)
		}
	}
}

func TestOtherSurvivorsKeepTheirManifests(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2", "10.10.1.2")
	cp := operationtest.New(t, w, etcdtest.New(), nil).ControlPlane
	err := keepData("", w.Settings, &recovery{others: cp.Controllers()[1:]}).Run(t.Context())
	if did := w.Hosts["10.10.1.2"].Did(); err != nil || !strings.Contains(did, "/var/lib/k0s/manifests") {
		t.Errorf("got %v after:\n%s", err, did)
	}
}

func TestOtherSurvivorsKeepTheirNetworkPlugin(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2", "10.10.1.2")
	other := w.Hosts["10.10.1.2"]
	other.Answer = func(command string) (string, error) {
		if strings.HasPrefix(command, "for f in") {
			return "/etc/cni\n/opt/cni\n" + k0s.ConfigPath, nil
		}
		return "", nil
	}
	cp := operationtest.New(t, w, etcdtest.New(), nil).ControlPlane
	err := reset("", w.Settings, &recovery{others: cp.Controllers()[1:]}).Run(t.Context())
	if did := other.Did(); err != nil || strings.Contains(did, "/cni") || !strings.Contains(did, "remove "+k0s.ConfigPath) {
		t.Errorf("got %v after:\n%s", err, did)
	}
}
