package haeject

import (
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/pkg/loop"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
)

// world is a control plane of three controllers, cp1 to cp3. cp1 is the etcd leader.
type world struct {
	*machinetest.World
	*etcdtest.Cluster
	api   *kube.Cluster
	hosts *observe.Observer
	t     *testing.T

	workers []*config.HostEntry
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
	w.workers, w.File.Cluster.Hosts = w.File.Cluster.Workers(), w.File.Cluster.Controllers()
	w.hosts = observetest.New(t, w.World, w.Cluster, w.api)
	w.hosts.Balancers.Hosts = nil // the end-to-end tests cover HAProxy
	return w
}

// options returns the options of a command line.
func (w *world) options(args ...string) *Options {
	w.t.Helper()
	o, flags := newOptions(genericiooptions.NewTestIOStreamsDiscard()), pflag.NewFlagSet("", pflag.ContinueOnError)
	o.addFlags(flags)
	if err := flags.Parse(append([]string{"--edit-file=false", "--snapshot", filepath.Join(w.t.TempDir(), "etcd.db")}, args...)); err != nil {
		w.t.Fatal(err)
	}
	o.Name, o.Cluster, o.workers, o.SkipDrain = flags.Arg(0), w.File, w.workers, o.drain.SkipDrain
	if o.ReplaceWith != "" {
		o.replacement = w.File.Cluster.Find(o.ReplaceWith)
		o.Replacement = o.replacement.Conn.ID()
	}
	w.hosts.Options.EditFile = o.EditFile
	return o
}

// find returns the target of a command line, or the command's error.
func (w *world) find(args ...string) (plan.Target, error) {
	return w.options(args...).findTarget(w.t.Context(), w.hosts)
}

// run is a command that has made its plan.
type run struct {
	dialog
	plan    plan.Plan
	refusal error // of the plan's checks
	t       *testing.T
}

// start plans a command line. If there's no target, the test fails.
func (w *world) start(args ...string) run {
	w.t.Helper()
	return w.startWith(w.options(args...))
}

func (w *world) startWith(o *Options) run {
	w.t.Helper()
	target, err := o.findTarget(w.t.Context(), w.hosts)
	if err != nil {
		w.t.Fatal(err)
	}
	r := run{dialog: o.dialog(o.executor(w.hosts), target), t: w.t}
	r.plan, r.refusal = loop.Plan(w.t.Context(), r.executor, r.Eject)
	return r
}

// execute runs those actions of the plan's last stage that have these IDs.
func (r run) execute(ids ...string) error {
	stage := r.plan[len(r.plan)-1]
	stage.Actions = machine.Filter(stage.Actions, func(a plan.Action) bool { return slices.Contains(ids, a.Describe().ID) })
	return r.executor.Execute(r.t.Context(), plan.Plan{stage})
}

func (r run) mustExecute(ids ...string) {
	r.t.Helper()
	if err := errors.Join(r.refusal, r.execute(ids...)); err != nil {
		r.t.Fatal(err)
	}
}

// expectRefusal checks that the checks have refused with a text. If that's empty, they must not have refused.
func (r run) expectRefusal(text string) {
	r.t.Helper()
	if (r.refusal == nil) != (text == "") || !strings.Contains(fmt.Sprint(r.refusal), text) {
		r.t.Errorf("got %v, want %q", r.refusal, text)
	}
}

func nothing(*world) {}

// dead makes the host and its etcd member unreachable.
func dead(address string) func(w *world) {
	return func(w *world) {
		delete(w.Hosts, address)
		for _, m := range w.List() {
			w.Unreachable[m.ID] = w.Unreachable[m.ID] || m.HasAddress(netip.MustParseAddr(address))
		}
	}
}

func twoMembers(w *world) { w.Drop(0xc3) }

// reinstalled makes cp3's host a machine without k0s. Other software may use its pod network.
func reinstalled(w *world) { reinstall(w.Hosts["10.10.2.2"]) }

func reinstall(h *machinetest.Conn) {
	h.Files = map[string]string{}
	h.State.K0sPath, h.State.K0sVersion, h.State.Services = "", "", map[string]string{}
}

// withNewHost is a cluster file that also has the new controller cp4.
func withNewHost() string {
	const third = "    - {role: controller, ssh: {address: 10.10.2.2, user: ops}}\n"
	return strings.Replace(machinetest.ClusterFile, third, third+"    - {role: controller, ssh: {address: 10.10.5.2, user: root}}\n", 1)
}

// joined makes cp4 a member.
func joined(w *world) {
	w.ControlPlane("10.10.5.2")
	w.Add(etcdtest.Member(0xd4, "cp4", "10.10.5.2"))
}

// hasBackup gives cp3 a backup that it has written itself.
func hasBackup(w *world) {
	h := w.Hosts["10.10.2.2"]
	others := h.Answer
	h.Answer = func(command string) (string, error) {
		if strings.HasSuffix(command, "own "+k0s.BackupDir+"/") {
			return k0s.BackupDir + "/backup.tar.gz\n", nil
		}
		return others(command)
	}
}
