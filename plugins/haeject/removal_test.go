package haeject

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation/operationtest"
	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

// world is a control plane of three controllers, cp1 to cp3. cp1 is the etcd leader.
type world struct {
	*machinetest.World
	*etcdtest.Cluster
	api *kube.Cluster
	op  *operation.Operation
	t   *testing.T
}

func newWorld(t *testing.T, change ...func(w *world)) *world {
	t.Helper()
	return newWorldOf(t, machinetest.ClusterFile, change...)
}

func newWorldOf(t *testing.T, file string, change ...func(w *world)) *world {
	t.Helper()
	addresses := []string{"10.10.0.2", "10.10.1.2", "10.10.2.2"}
	client, dynamic := kubetest.New(slices.Concat(kubetest.Controller("cp1", addresses[0], "a1"),
		kubetest.Controller("cp2", addresses[1], "b2"), kubetest.Controller("cp3", addresses[2], "c3"),
		[]runtime.Object{&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "w1"}, Status: corev1.NodeStatus{
			Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: "10.10.20.2"}},
		}}})...)
	w := &world{
		World: machinetest.New(t, file), api: &kube.Cluster{Client: client, Dynamic: dynamic}, t: t,
		Cluster: etcdtest.New(etcdtest.Member(0xa1, "cp1", addresses[0]), etcdtest.Member(0xb2, "cp2", addresses[1]),
			etcdtest.Member(0xc3, "cp3", addresses[2])),
	}
	w.ControlPlane(addresses...)
	for _, f := range change {
		f(w)
	}
	w.File.Cluster.Hosts = w.File.Cluster.Controllers()
	w.op = operationtest.New(t, w.World, w.Cluster, w.api)
	return w
}

func (w *world) cp() *controlplane.ControlPlane { return w.op.ControlPlane }

// find finds the controller to remove. If that fails, so does the test.
func (w *world) find(r removalOptions) *removal {
	w.t.Helper()
	l, err := findRemoval(w.t.Context(), w.cp(), w.op.Snapshot, r)
	if err != nil {
		w.t.Fatal(err)
	}
	l.leave()
	return l
}

// observe takes a new snapshot after the test has changed something.
func (w *world) observe() { w.op.Refresh(w.t.Context()) }

func names(controllers []*controlplane.Controller) string {
	var list []string
	for _, m := range controllers {
		list = append(list, m.Name())
	}
	return strings.Join(list, " ")
}

// dead makes the host and its etcd member unreachable.
func dead(address string) func(w *world) {
	return func(w *world) {
		delete(w.Hosts, address)
		for _, m := range w.List() {
			w.Silent[m.ID] = w.Silent[m.ID] || m.HasAddress(netip.MustParseAddr(address))
		}
	}
}

func twoMembers(w *world) { w.Drop(0xc3) }

func TestSeedIsARemainingController(t *testing.T) {
	w := newWorld(t)
	l := w.find(removalOptions{Name: "cp1"})
	if w.cp().Seed.Name() != "cp2" || names(w.cp().Controllers()) != "cp2 cp3" {
		t.Errorf("got seed %s, controllers %s", w.cp().Seed.Name(), names(w.cp().Controllers()))
	}
	if l.name() != "cp1" || l.member.ID != 0xa1 || l.node.Name != "cp1" || l.k0sName != "cp1" || l.etcdMember != "cp1" || l.host == nil || l.entry == nil {
		t.Errorf("got %+v", l)
	}
}

// moved gives cp2 a new hostname and address. etcd and the API still have the old ones.
func moved(w *world) {
	w.Hosts["10.10.3.3"] = w.Hosts["10.10.1.2"]
	w.Hosts["10.10.3.3"].State.Hostname = "renamed"
	w.Hosts["10.10.3.3"].State.Addresses = []netip.Addr{netip.MustParseAddr("10.10.3.3")}
	w.File.Cluster.Controllers()[1].Conn.SSH.Address = "10.10.3.3"
}

func withItsMember(w *world) { w.Moved[netip.MustParseAddr("10.10.3.3")] = 0xb2 }

func TestMovedHostIsFoundByItsEtcd(t *testing.T) {
	w := newWorld(t, twoMembers, moved, withItsMember)
	l := w.find(removalOptions{Name: "10.10.3.3"})
	if l.member.ID != 0xb2 || l.etcdMember != "cp2" {
		t.Errorf("got member %x, EtcdMember %q", l.member.ID, l.etcdMember)
	}
	machinetest.ExpectProblems(t, l.checkHost(t.Context(), w.op))
	machinetest.ExpectProblems(t, l.judge(w.op.Snapshot.Etcd, nil), "--allow-single")
}

// The host was reinstalled with a new address, and its old member is still in etcd. The old address may belong to another machine by now.
func TestOldAddressOfReinstalledHostIsNotUsed(t *testing.T) {
	w := newWorld(t, moved, func(w *world) {
		w.Hosts["10.10.3.3"].State.Hostname = "cp2"
		reinstall(w.Hosts["10.10.3.3"])
		w.Hosts["10.10.1.2"] = machinetest.NewConn(w.t, config.Connection{}, "stranger", "10.10.1.2")
	})
	l := w.find(removalOptions{Name: "cp2"})
	if got := names(w.cp().Inspected()); l.member.ID != 0xb2 || got != "cp1 cp2 cp3" {
		t.Errorf("got member %x; connected to %s", l.member.ID, got)
	}
}

// Otherwise, a join would report the data of a removed member, and suggest resetting the host.
func TestMovedHostIsStillAMember(t *testing.T) {
	w := newWorld(t, moved, withItsMember)
	machinetest.ExpectProblems(t, w.cp().CompareMembers(w.List()), "etcd lists it at https://10.10.1.2:2380, not at 10.10.3.3")
}

func TestHostWithUnknownMemberIsRefused(t *testing.T) {
	w := newWorld(t, twoMembers, moved) // its etcd doesn't respond
	l := w.find(removalOptions{Name: "10.10.3.3"})
	machinetest.ExpectProblems(t, l.checkHost(t.Context(), w.op), "can't tell which etcd member")
}

// A kubelet can change its Node's labels, addresses and annotations, and register under any free name.
func TestWorkerCannotImpersonateAController(t *testing.T) {
	claim := func(w *world, name, address string) {
		worker := &corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{kube.ControlPlaneLabel: "control-plane"}},
			Status:     corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: address}}},
		}
		controlNode := &unstructured.Unstructured{Object: map[string]any{
			"apiVersion": "autopilot.k0sproject.io/v1beta2", "kind": "ControlNode", "metadata": map[string]any{"name": name},
			"status": map[string]any{"addresses": []any{map[string]any{"type": "InternalIP", "address": address}}},
		}}
		_, err := w.api.Client.CoreV1().Nodes().Create(t.Context(), worker, metav1.CreateOptions{})
		_, err2 := w.api.Dynamic.Resource(kube.ControlNodesResource()).Create(t.Context(), controlNode, metav1.CreateOptions{})
		if err := errors.Join(err, err2); err != nil {
			t.Fatal(err)
		}
		w.observe()
	}
	w := newWorld(t)
	for i, address := range []string{"10.10.0.2", "10.10.1.2", "10.10.2.2"} {
		claim(w, fmt.Sprintf("impostor%d", i+1), address)
	}
	if _, err := findRemoval(t.Context(), w.cp(), w.op.Snapshot, removalOptions{Name: "impostor1"}); cli.ExitCode(err) != cli.ExitError {
		t.Errorf("the worker's name matches a controller: %v", err)
	}
	for _, argument := range []string{"cp1", "10.10.0.2"} {
		w := newWorld(t)
		claim(w, "impostor", "10.10.0.2")
		if l := w.find(removalOptions{Name: argument}); l.member.ID != 0xa1 || l.node.Name != "cp1" || l.k0sName != "cp1" {
			t.Errorf("%s: got member %x, Node %s", argument, l.member.ID, l.node.Name)
		}
	}
}

// renameNodes makes the Nodes prod-1 to prod-3, as with the field hostname in k0sctl. The other objects keep their names.
func renameNodes(w *world) {
	for i, name := range []string{"cp1", "cp2", "cp3"} {
		node, err := w.api.Client.CoreV1().Nodes().Get(w.t.Context(), name, metav1.GetOptions{})
		if err == nil {
			err = w.api.DeleteNode(w.t.Context(), name)
		}
		if err == nil {
			node.Name = fmt.Sprintf("prod-%d", i+1)
			_, err = w.api.Client.CoreV1().Nodes().Create(w.t.Context(), node, metav1.CreateOptions{})
		}
		w.Hosts[fmt.Sprintf("10.10.%d.2", i)].State.K0sArgs = config.WithKubeletArgs(nil,
			"--hostname-override="+node.Name)
		members := w.api.Dynamic.Resource(kube.EtcdMembersResource())
		object, err2 := members.Get(w.t.Context(), name, metav1.GetOptions{})
		if err2 == nil {
			object.SetLabels(map[string]string{"k0s.k0sproject.io/controller-lease": "k0s-ctrl-" + node.Name})
			_, err2 = members.Update(w.t.Context(), object, metav1.UpdateOptions{})
		}
		if err := errors.Join(err, err2); err != nil {
			w.t.Fatal(err)
		}
	}
}

func TestEtcdMemberCannotChooseWhichHostIsReset(t *testing.T) {
	for argument, status := range map[string]map[string]any{
		"w1":         {"peerAddress": "10.10.1.2"},
		"10.10.20.2": {"peerAddress": "10.10.20.2", "memberID": "b2"},
	} {
		w := newWorld(t)
		forged := kubetest.Object("etcd.k0sproject.io/v1beta1", "EtcdMember", "w1", status)
		_, err := w.api.Dynamic.Resource(kube.EtcdMembersResource()).Create(t.Context(), forged, metav1.CreateOptions{})
		if w.observe(); err == nil {
			_, err = findRemoval(t.Context(), w.cp(), w.op.Snapshot, removalOptions{Name: argument})
		}
		if cli.ExitCode(err) != cli.ExitRefused {
			t.Errorf("%s: got %v", argument, err)
		}
	}
}

func TestRenamedNode(t *testing.T) {
	for _, argument := range []string{"cp2", "prod-2"} {
		for state, change := range map[string]func(w *world){"reachable": func(*world) {}, "unreachable": dead("10.10.1.2")} {
			w := newWorld(t, renameNodes, change)
			l := w.find(removalOptions{Name: argument})
			if l.member.ID != 0xb2 || l.node == nil || l.node.Name != "prod-2" {
				t.Fatalf("%s, %s: got member %x, Node %+v", argument, state, l.member.ID, l.node)
			}
			lines, err := deleteObjects("", w.cp(), l).Detail(t.Context())
			if err != nil || !slices.Equal(lines, []string{"delete Node prod-2, ControlNode cp2, EtcdMember cp2"}) {
				t.Errorf("%s, %s: got %q, %v", argument, state, lines, err)
			}
		}
	}
}

func TestUnreachableHostIsFoundByEtcdAndAPI(t *testing.T) {
	w := newWorld(t, dead("10.10.0.2"))
	for _, argument := range []string{"cp1", "10.10.0.2", "a1"} {
		if l := newWorld(t, dead("10.10.0.2")).find(removalOptions{Name: argument}); l.name() != "cp1" || l.host != nil || l.entry == nil ||
			l.member.ID != 0xa1 || l.problem == nil {
			t.Errorf("%s: got %+v", argument, l)
		}
	}
	l := w.find(removalOptions{Name: "cp1"})
	machinetest.ExpectProblems(t, l.judge(w.op.Snapshot.Etcd, nil))
}

func TestArgumentIsNotAController(t *testing.T) {
	for argument, isWorker := range map[string]bool{"cp9": false, "w1": true, "10.10.20.2": true} {
		w, r := newWorld(t), removalOptions{Name: argument}
		if _, err := findRemoval(t.Context(), w.cp(), w.op.Snapshot, r); !errors.Is(err, errUnknown) {
			t.Errorf("%s: got %v", argument, err)
		}
		found, err := findWorker(t.Context(), w.op, r, machinetest.New(t, machinetest.ClusterFile).File.Cluster.Workers())
		if err != nil || (found != nil) != isWorker || isWorker && (found.name() != "w1" || found.entry == nil) {
			t.Errorf("%s: got %+v, %v", argument, found, err)
		}
	}
}

// The tests of pkg/etcd cover etcd's rules in detail.
func TestJudge(t *testing.T) {
	for name, c := range map[string]struct {
		controller string
		change     func(w *world)
		removal    removalOptions
		want       []string
	}{
		"one of three":                   {"cp3", func(*world) {}, removalOptions{}, nil},
		"leader":                         {"cp1", func(*world) {}, removalOptions{}, nil},
		"stopped member":                 {"cp3", func(w *world) { w.Silent[0xc3] = true }, removalOptions{}, nil},
		"one of two":                     {"cp2", twoMembers, removalOptions{}, []string{"use --allow-single"}},
		"one of two with --allow-single": {"cp2", twoMembers, removalOptions{AllowSingle: true}, nil},
		"stopped one of two":             {"cp2", func(w *world) { twoMembers(w); w.Silent[0xb2] = true }, removalOptions{AllowSingle: true}, []string{"lost its quorum"}},
		"another host is unreachable":    {"cp2", dead("10.10.2.2"), removalOptions{}, []string{"cp3 (c3) is unreachable: connecting to", "would lose its quorum"}},
		"another member doesn't respond": {"cp2", func(w *world) { w.Silent[0xc3] = true }, removalOptions{}, []string{"connection refused", "would lose its quorum"}},
		"alarm":                          {"cp3", func(w *world) { w.Alarms = []etcd.Alarm{{Member: 0xa1, Type: etcd.NoSpace}} }, removalOptions{}, []string{"NOSPACE on cp1"}},
		"another member is a learner":    {"cp3", func(w *world) { w.Add(etcdtest.Learner(0xd4, "cp4", "10.10.5.2")) }, removalOptions{}, []string{"cp4 (d4) is still a learner", "cp4 (d4) is unreachable"}},
		"learner":                        {"d4", func(w *world) { w.Add(etcdtest.Learner(0xd4, "cp4", "10.10.5.2")) }, removalOptions{}, nil},
		"already removed from etcd":      {"cp3", twoMembers, removalOptions{}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, c.change)
			c.removal.Name = c.controller
			l := w.find(c.removal)
			machinetest.ExpectProblems(t, l.judge(w.op.Snapshot.Etcd, nil), c.want...)
		})
	}
}

// fiveMembers adds cp4 and cp5 to etcd, but not to the cluster file. cp3 and cp5 are down.
func fiveMembers(w *world) {
	w.Add(etcdtest.Member(0xd4, "cp4", "10.10.3.2"))
	w.Add(etcdtest.Member(0xe5, "cp5", "10.10.5.2"))
	w.Hosts["10.10.3.2"] = machinetest.NewConn(w.t, config.Connection{SSH: &config.SSH{Address: "10.10.3.2"}}, "cp4", "10.10.3.2")
	w.ControlPlane("10.10.3.2")
	dead("10.10.2.2")(w)
	w.Silent[0xe5] = true
}

func TestAllowUnhealthy(t *testing.T) {
	for name, c := range map[string]struct {
		removal removalOptions
		want    []string
	}{
		"without the flag": {removalOptions{Name: "cp3"}, []string{"cp5 (e5) is unreachable", "cp3 (c3) isn't the only unhealthy member: bring the others back first, or use --allow-unhealthy"}},
		"with the flag":    {removalOptions{Name: "cp3", AllowUnhealthy: true}, nil},
		"healthy member":   {removalOptions{Name: "cp2", AllowUnhealthy: true}, []string{"cp3 (c3) is unreachable", "cp5 (e5) is unreachable", "would lose its quorum"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, fiveMembers)
			l := w.find(c.removal)
			s := w.op.Snapshot.Etcd
			l.acceptDown(s)
			machinetest.ExpectProblems(t, l.judge(s, nil), c.want...)
			if !c.removal.AllowUnhealthy || len(c.want) > 0 {
				return
			}
			l.checkRemaining(w.cp(), w.op.Snapshot)
			if got := summaryOf(w, l); !strings.Contains(got, "4 controllers and can't tolerate a failure while cp5 (e5) is down") {
				t.Errorf("got %s", got)
			}
		})
	}
}

func TestLastControllerCannotBeRemoved(t *testing.T) {
	w := newWorld(t, one)
	_, err := findRemoval(t.Context(), w.cp(), w.op.Snapshot, removalOptions{Name: "cp1", AllowSingle: true})
	if cli.ExitCode(err) != cli.ExitRefused || !strings.Contains(err.Error(), "cp1 (a1) is the last voting member") {
		t.Errorf("got %v", err)
	}
}

func TestUpgradePreventsRemoval(t *testing.T) {
	w := newWorld(t)
	l := w.find(removalOptions{Name: "cp3"})
	plan := &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "autopilot.k0sproject.io/v1beta2", "kind": "Plan", "metadata": map[string]any{"name": "autopilot"},
	}}
	plans := schema.GroupVersionResource{Group: "autopilot.k0sproject.io", Version: "v1beta2", Resource: "plans"}
	if _, err := w.api.Dynamic.Resource(plans).Create(t.Context(), plan, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := checkQuorum("", w.cp(), l).Run(t.Context()); cli.ExitCode(err) != cli.ExitRefused || !strings.Contains(err.Error(), "a k0s upgrade is in progress") {
		t.Errorf("got %v", err)
	}
}

func TestRemovalKeepsQuorum(t *testing.T) {
	stopped := "stop k0scontroller\ndisable k0scontroller"
	for name, c := range map[string]struct {
		controller string
		change     func(w *world)
		etcd, host string // expected changes, in order
		before     bool   // k0s is stopped before its member is removed
	}{
		"one of three: stop first":                 {"cp3", func(*world) {}, "a1 removes c3", stopped, true},
		"leader: another member removes it":        {"cp1", func(*world) {}, "b2 removes a1", stopped, true},
		"one of two: remove first":                 {"cp2", twoMembers, "a1 removes b2", "run " + endAPI + "\n" + stopped, false},
		"etcd refuses the first attempt":           {"cp3", func(w *world) { w.Refused = 1 }, "a1 removes c3, a1 removes c3", stopped, true},
		"unreachable: only remove":                 {"cp3", dead("10.10.2.2"), "a1 removes c3", "", false},
		"removed by an interrupted run: only stop": {"cp3", twoMembers, "", stopped, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, c.change)
			l := w.find(removalOptions{Name: c.controller, AllowSingle: true})
			w.op.LoadBalancer.Hosts = nil // the end-to-end tests cover HAProxy
			removedWhenStopped := false
			if l.host != nil {
				w.host(l).OnStop = func() { removedWhenStopped = w.Did() != "" }
			}
			s := removeMember("", w.cp(), w.op.LoadBalancer, l)
			if err := s.Run(t.Context()); err != nil {
				t.Fatal(err)
			}
			if got := w.Did(); got != c.etcd {
				t.Errorf("got changes in etcd: %s", got)
			}
			if l.host != nil && withoutLooks(w.host(l).Did()) != c.host {
				t.Errorf("got changes on the host:\n%s", w.host(l).Did())
			}
			if c.etcd != "" && l.host != nil && removedWhenStopped == c.before {
				t.Error("wrong order")
			}
			if reason, err := s.Skip(t.Context()); err != nil || (reason == "") == (l.host == nil) {
				t.Errorf("after the removal: got %q, %v", reason, err)
			}
		})
	}
}

const endAPI = `pid=$(cat /run/k0s/kube-apiserver.pid 2>/dev/null) || exit 0
[ "$(cat "/proc/$pid/comm" 2>/dev/null)" != kube-apiserver ] || kill -TERM "$pid"`

// host returns the host of the controller to remove.
func (w *world) host(l *removal) *machinetest.Conn { return w.Hosts[l.entry.Conn.Address()] }

func withoutLooks(log string) string {
	var lines []string
	for line := range strings.Lines(log) {
		if !strings.HasSuffix(strings.TrimSpace(line), " status -o json") {
			lines = append(lines, line)
		}
	}
	return strings.TrimSpace(strings.Join(lines, ""))
}

func TestRemovalStopsIfAnotherMemberFails(t *testing.T) {
	w := newWorld(t)
	l := w.find(removalOptions{Name: "cp3"})
	w.host(l).OnStop = func() { w.Silent[0xb2], w.Silent[0xc3] = true, true }
	s := l.untilRemoved([]step.Step{removeMember("", w.cp(), w.op.LoadBalancer, l)})[0]
	err := s.Run(t.Context())
	if cli.ExitCode(err) != cli.ExitRefused || !strings.Contains(err.Error(), "cp2 (b2) is unreachable") || w.Did() != "" {
		t.Errorf("got %v, %q", err, w.Did())
	}
	w.host(l).Forget()
	if err := s.Undo(t.Context()); err != nil || w.host(l).Did() != "start k0scontroller" {
		t.Errorf("before the removal: want k0s to start again, got %v\n%s", err, w.host(l).Did())
	}
	l.removed, l.stopped = true, true
	w.host(l).Forget()
	if err := s.Undo(t.Context()); !errors.Is(err, step.ErrIrreversible) || w.host(l).Did() != "" {
		t.Errorf("after the removal: want no changes, got %v\n%s", err, w.host(l).Did())
	}
}

func TestFailedRerunDoesNotStartARemovedMember(t *testing.T) {
	w := newWorld(t, twoMembers)
	l := w.find(removalOptions{Name: "cp3", AllowSingle: true})
	failing := step.Step{Run: func(context.Context) error { return machinetest.ErrBroken }}
	steps := l.untilRemoved([]step.Step{checkQuorum("", w.cp(), l), removeMember("", w.cp(), w.op.LoadBalancer, l), failing})
	_, err := step.Run(t.Context(), steps, w.op.Settings.Report)
	if did := w.host(l).Did(); !errors.Is(err, machinetest.ErrBroken) || strings.Contains(did, "start k0scontroller") {
		t.Errorf("got %v after:\n%s", err, did)
	}
}

func TestMoveLeader(t *testing.T) {
	w := newWorld(t)
	if reason, err := moveLeader("", w.cp(), w.find(removalOptions{Name: "cp2"})).Skip(t.Context()); err != nil || reason != "cp2 isn't the leader" {
		t.Errorf("got %q, %v", reason, err)
	}
	w = newWorld(t)
	s := moveLeader("", w.cp(), w.find(removalOptions{Name: "cp1"}))
	if lines, err := s.Detail(t.Context()); err != nil || !slices.Equal(lines, []string{"from cp1 (a1) to cp2 (b2)"}) {
		t.Errorf("got %q, %v", lines, err)
	}
	if err := s.Run(t.Context()); err != nil || w.Did() != "a1 hands over to b2" {
		t.Errorf("got %q, %v", w.Did(), err)
	}
	if reason, err := s.Skip(t.Context()); err != nil || reason == "" {
		t.Errorf("got %q, %v", reason, err)
	}
}

func TestSnapshotBeforeRemoval(t *testing.T) {
	w := newWorld(t)
	l := w.find(removalOptions{Name: "cp2", Snapshot: filepath.Join(t.TempDir(), "etcd.db")})
	s := snapshot("", w.cp(), l)
	if err := s.Run(t.Context()); err != nil || w.Did() != "b2 is copied" {
		t.Errorf("got %q, %v", w.Did(), err)
	}
	if info, err := os.Stat(l.Snapshot); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("got %v, %v", info, err)
	}
	w.Drop(0xb2)
	if reason, err := s.Skip(t.Context()); err != nil || reason != alreadyRemoved {
		t.Errorf("got %q, %v", reason, err)
	}
}

func TestOtherControllersKeepTheirObjects(t *testing.T) {
	w := newWorld(t)
	s := deleteObjects("", w.cp(), w.find(removalOptions{Name: "cp2"}))
	if lines, err := s.Detail(t.Context()); err != nil || !slices.Equal(lines, []string{"delete Node cp2, ControlNode cp2, EtcdMember cp2"}) {
		t.Errorf("got %q, %v", lines, err)
	}
	if err := s.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	if reason, err := s.Skip(t.Context()); err != nil || reason == "" {
		t.Errorf("got %q, %v", reason, err)
	}
	nodes, err := w.api.Nodes(t.Context())
	members, err2 := w.api.EtcdMembers(t.Context())
	if err := errors.Join(err, err2); err != nil || len(nodes) != 3 || len(members) != 2 {
		t.Errorf("got %d Nodes and %d EtcdMembers, want 3 and 2: %v", len(nodes), len(members), err)
	}
}

func TestSkipAwaitQuiet(t *testing.T) {
	for name, c := range map[string]struct {
		change func(w *world)
		skip   bool
	}{
		"running":     {func(*world) {}, false},
		"unreachable": {dead("10.10.2.2"), true},
		"stopped":     {func(w *world) { w.Hosts["10.10.2.2"].State.Services["k0scontroller"] = "inactive" }, true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, c.change)
			l := w.find(removalOptions{Name: "cp3"}) // HAProxy doesn't respond
			reason, err := awaitQuiet("", w.op.LoadBalancer, l).Skip(t.Context())
			if c.skip != (reason != "") || c.skip != (err == nil) {
				t.Errorf("got %q, %v", reason, err)
			}
		})
	}
}

// reinstalled makes cp3's host a machine without k0s. Other software may use its pod network.
func reinstalled(w *world) { reinstall(w.Hosts["10.10.2.2"]) }

func reinstall(h *machinetest.Conn) {
	h.Files = map[string]string{}
	h.State.K0sPath, h.State.K0sVersion, h.State.Services = "", "", map[string]string{}
}

func TestReset(t *testing.T) {
	for name, c := range map[string]struct {
		removal removalOptions
		change  func(w *world)
		skip    string
		did     string
	}{
		"member":           {removalOptions{}, func(*world) {}, "", "k0s reset"},
		"with --keep-data": {removalOptions{KeepData: true}, func(*world) {}, "disabled by --keep-data", ""},
		"unreachable":      {removalOptions{}, dead("10.10.2.2"), "the host is unreachable", ""},
		"other software":   {removalOptions{}, reinstalled, "k0s isn't on the host", ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, c.change)
			c.removal.Name = "cp3"
			l := w.find(c.removal)
			s := reset("", w.Settings, l.removalOptions, l.hosts())
			reason, err := s.Skip(t.Context())
			if err != nil || reason != c.skip {
				t.Fatalf("got %q, %v", reason, err)
			}
			if c.skip != "" {
				return
			}
			if err := s.Run(t.Context()); err != nil || !strings.Contains(w.host(l).Did(), c.did) || !strings.Contains(w.host(l).Did(), "\nremove ") {
				t.Errorf("%v\n%s", err, w.host(l).Did())
			}
		})
	}
}

func TestResetNamesTheOriginalConfiguration(t *testing.T) {
	w := newWorld(t, func(w *world) { w.Hosts["10.10.2.2"].Files[k0s.ConfigBackupPath] = "# written by hand" })
	l := w.find(removalOptions{Name: "cp3"})
	if err := reset("", w.Settings, l.removalOptions, l.hosts()).Run(t.Context()); err != nil || !strings.Contains(w.Said(), k0s.ConfigBackupPath) {
		t.Errorf("got %v after:\n%s", err, w.Said())
	}
}

func TestRemoveBackups(t *testing.T) {
	scheduled := func(w *world) {
		w.Hosts["10.10.2.2"].Files["/etc/k0s/kubectl-ha.schedule"] = "EVERY=\"12h\"\nOFFSET=\"0s\"\nKEEP=\"5\"\n"
	}
	for name, c := range map[string]struct {
		keepData bool
		backups  []string
		change   func(w *world)
		skip     string
		deletes  bool
	}{
		"scheduled":                 {false, []string{"a"}, scheduled, "", true},
		"no longer scheduled":       {false, []string{"a"}, func(*world) {}, "", true},
		"with --keep-data":          {true, []string{"a"}, scheduled, "", false},
		"kept, no longer scheduled": {true, []string{"a"}, func(*world) {}, "it has none", false},
		"none":                      {false, nil, func(*world) {}, "it has none", false},
		"unreachable":               {false, nil, dead("10.10.2.2"), "the host is unreachable", false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, c.change)
			l := w.find(removalOptions{Name: "cp3", KeepData: c.keepData})
			l.backups = c.backups
			s := removeBackups("", l)
			reason, err := s.Skip(t.Context())
			if err != nil || reason != c.skip {
				t.Fatalf("got %q, %v", reason, err)
			}
			if c.skip != "" {
				return
			}
			err = s.Run(t.Context())
			if did := w.host(l).Did(); err != nil || !strings.Contains(did, "disable --now kubectl-ha-backup.timer") ||
				strings.Contains(did, "discard "+k0s.BackupDir) != c.deletes {
				t.Errorf("%v\n%s", err, did)
			}
		})
	}
}

func TestCheckHost(t *testing.T) {
	for name, c := range map[string]struct {
		removal removalOptions
		change  func(w *world)
		want    []string
	}{
		"no problem":                    {removalOptions{}, func(*world) {}, nil},
		"different data directory":      {removalOptions{}, func(w *world) { w.File.Cluster.Hosts[2].DataDir = "/home" }, []string{"change dataDir to /var/lib/k0s"}},
		"worker":                        {removalOptions{}, func(w *world) { w.Hosts["10.10.2.2"].State.Services["k0sworker"] = "active" }, []string{"runs k0s as a worker"}},
		"no k0s binary":                 {removalOptions{}, func(w *world) { w.Hosts["10.10.2.2"].State.K0sPath = "" }, []string{"no k0s executable"}},
		"no directory for the snapshot": {removalOptions{Snapshot: "/nowhere/at/all/etcd.db"}, func(*world) {}, []string{"the directory /nowhere/at/all"}},
		"no cluster file":               {removalOptions{EditFile: true}, func(*world) {}, []string{"use --edit-file=false"}},
		"unreachable":                   {removalOptions{}, dead("10.10.2.2"), nil},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, c.change)
			c.removal.Name = "cp3"
			l := w.find(c.removal)
			machinetest.ExpectProblems(t, l.checkHost(t.Context(), w.op), c.want...)
		})
	}
}

// The host needn't be in the cluster file, so the check of all controllers may not have seen it.
func TestHostOfAnotherClusterIsNotReset(t *testing.T) {
	w := newWorld(t, func(*world) {})
	l := w.find(removalOptions{Name: "cp3"})
	l.host.CA = "another"
	machinetest.ExpectProblems(t, l.checkHost(t.Context(), w.op), "belongs to a different cluster")
}

// summaryOf returns the summary of a removal, without the first and the last line.
func summaryOf(w *world, l *removal) string {
	var out strings.Builder
	l.summary(&out, w.op, step.Result{})
	_, text, _ := strings.Cut(out.String(), "\n")
	return text[:strings.LastIndex(strings.TrimSpace(text), "\n")+1]
}

func TestConsequencesAndSummary(t *testing.T) {
	var all strings.Builder
	for _, k := range []struct {
		title   string
		removal removalOptions
		change  func(w *world)
	}{
		{"alive", removalOptions{Name: "cp3"}, func(*world) {}},
		{"not drained, and kept", removalOptions{Name: "cp3", DrainFlags: operation.DrainFlags{SkipDrain: true}, KeepData: true}, func(*world) {}},
		{"dead", removalOptions{Name: "cp3"}, dead("10.10.2.2")},
		{"removed already", removalOptions{Name: "cp3"}, twoMembers},
	} {
		w := newWorld(t, k.change)
		l := w.find(k.removal)
		w.cp().CompareMembers(slices.DeleteFunc(w.List(), func(m etcd.Member) bool { return m.ID == 0xc3 }))
		fmt.Fprintf(&all, "# %s\n%s\n%s", k.title, strings.Join(l.consequences(w.cp()), "\n"), summaryOf(w, l))
	}
	golden.Compare(t, "removal", all.String())
}

func TestRemoveEntry(t *testing.T) {
	path := filepath.Join(t.TempDir(), "cluster.yaml")
	if err := os.WriteFile(path, []byte(machinetest.ClusterFile), 0o600); err != nil {
		t.Fatal(err)
	}
	w := newWorld(t, func(w *world) { w.File.Name = path })
	l := w.find(removalOptions{Name: "cp2", EditFile: true})
	s := removeEntry("", w.op.Options, l.removalOptions, l.entry)
	if reason, err := s.Skip(t.Context()); err != nil || reason != "" {
		t.Errorf("got %q, %v", reason, err)
	}
	lines, err := s.Detail(t.Context())
	changed := slices.DeleteFunc(lines, func(line string) bool { return !strings.HasPrefix(line, "+ ") && !strings.HasPrefix(line, "- ") })
	if want := []string{"-    - {role: controller+worker, noTaints: true, ssh: {address: 10.10.1.2, user: root}}"}; err != nil || !slices.Equal(changed, want) {
		t.Errorf("got %q, %v", lines, err)
	}
	if err := s.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	if exists, err := config.RemoveHost(path, l.entry.Conn); err != nil || exists {
		t.Errorf("got %v, %v", exists, err)
	}
	if reason, err := s.Skip(t.Context()); err != nil || reason == "" {
		t.Errorf("got %q, %v", reason, err)
	}
}

// The only entry can't be removed from a file, unless another one was added before.
func TestOnlyEntryCanBeReplaced(t *testing.T) {
	file := filepath.Join(t.TempDir(), "cluster.yaml")
	if err := os.WriteFile(file, []byte(machinetest.ClusterFile), 0o600); err != nil {
		t.Fatal(err)
	}
	o := operation.NewOptions(genericiooptions.NewTestIOStreamsDiscard())
	o.File = file
	if err := o.Complete(); err != nil {
		t.Fatal(err)
	}
	growth, entries, err := o.AddHosts("", "10.10.5.2")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(`apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
metadata: {name: prod}
spec:
  hosts:
    - {role: controller, ssh: {address: 10.10.0.2, user: root}}
`), 0o600); err != nil {
		t.Fatal(err)
	}
	w := newWorld(t, func(w *world) { w.File.Name = file })
	l := w.find(removalOptions{Name: "cp1", EditFile: true})
	if _, _, err := l.editedFile(file, l.entry); err == nil {
		t.Error("want an error, because the list of hosts would be empty")
	}
	l.ReplacedBy = &Replacement{Growth: growth, Entries: entries}
	if _, after, err := l.editedFile(file, l.entry); err != nil || after == nil {
		t.Errorf("got %q, %v", after, err)
	}
}

// If a command is killed, the annotation stays. If the removal is undone, the annotation is removed.
func TestAnnotate(t *testing.T) {
	w := newWorld(t)
	l := w.find(removalOptions{Name: "cp2"})
	s := l.untilRemoved([]step.Step{annotate("", w.cp(), l)})[0]
	expect := func(what, want string) {
		t.Helper()
		members, err := w.api.EtcdMembers(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range members {
			if m.Name == "cp2" && m.DrainedBy != want || m.Name != "cp2" && m.DrainedBy != "" {
				t.Errorf("%s: got %s annotated by %q", what, m.Name, m.DrainedBy)
			}
		}
	}
	for range 2 { // the second time, an interrupted run has left the annotation
		if reason, err := s.Skip(t.Context()); reason != "" || err != nil {
			t.Errorf("got %q, %v", reason, err)
		}
		if err := s.Run(t.Context()); err != nil {
			t.Fatal(err)
		}
		expect("annotated", annotatedBy)
	}
	for _, c := range []struct {
		removed bool
		want    string
	}{{true, annotatedBy}, {false, ""}} {
		l.removed = c.removed
		if err := s.Undo(t.Context()); (err != nil) != c.removed {
			t.Fatal(err)
		}
		expect(fmt.Sprintf("undone, removed %v", c.removed), c.want)
	}
	if err := w.api.MarkEtcdMember(t.Context(), "cp2", "maintenance"); err != nil {
		t.Fatal(err)
	}
	if reason, err := s.Skip(t.Context()); err != nil || !strings.Contains(reason, "kubectl-ha.io/drain=maintenance") {
		t.Errorf("someone else's annotation: got %q, %v", reason, err)
	}
	if err := w.api.DeleteEtcdMember(t.Context(), "cp2"); err != nil {
		t.Fatal(err)
	}
	if reason, err := s.Skip(t.Context()); reason == "" || err != nil {
		t.Errorf("without an EtcdMember: got %q, %v", reason, err)
	}
}

func TestRerunAfterTheLastChange(t *testing.T) {
	w := newWorld(t)
	if err := deleteObjects("", w.cp(), w.find(removalOptions{Name: "cp3"})).Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	o := newOptions(genericiooptions.NewTestIOStreamsDiscard())
	for name, want := range map[string]error{"cp3": nil, "cp33": errUnknown} {
		o.Name = name
		if err := o.finishRemoved(t.Context(), w.op, errUnknown); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", name, err, want)
		}
	}
}

func TestVerificationEndsIfAConnectionIsLost(t *testing.T) {
	w := newWorld(t, dead("10.10.1.2"))
	l := w.find(removalOptions{Name: "cp3"})
	s := w.op.Snapshot.Etcd
	s.Silent[0xb2] = host.ErrDisconnected
	if err := l.checkMembers(s); !errors.Is(err, host.ErrDisconnected) {
		t.Errorf("got %v", err)
	}
}
