package hareset

import (
	"bytes"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/keepalived"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/pkg/loop"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

const (
	cp1, cp2, cp3 = "10.10.0.2", "10.10.1.2", "10.10.2.2"
	w1, lb1       = "10.10.20.2", "10.10.4.10"
	server        = "https://" + lb1 + ":6443"
)

// world is a cluster with one controller and a worker. The other controllers in its file are new.
type world struct {
	*machinetest.World
	etcd *etcdtest.Cluster
}

func newWorld(t *testing.T) *world {
	t.Helper()
	w := &world{machinetest.New(t, machinetest.ClusterFile), etcdtest.New(etcdtest.Member(1, "cp1", cp1))}
	w.ControlPlane(cp1)
	w.JoinWorker(w1, server, machinetest.CA)
	w.Hosts[w1].State.K0sPath = k0s.DefaultBinary
	w.configure("control-plane", machinetest.CA, cp1)
	return w
}

// configure gives the load balancer a managed block. Without a CA, its health checks need no certificate.
func (w *world) configure(name, ca string, servers ...string) {
	spec := haproxy.Spec{Name: name, Check: haproxy.CheckTLS}
	files := w.Hosts[lb1].Files
	clear(files)
	if ca != "" {
		spec.Check, spec.CAFile, spec.ClientFile = haproxy.CheckReadyz, haproxy.DefaultCAFile, haproxy.DefaultClientFile
		files[haproxy.DefaultCAFile], files[haproxy.DefaultClientFile] = ca, ""
	}
	var list []haproxy.BackendServer
	for _, address := range servers {
		list = append(list, haproxy.BackendServer{Name: address, Address: netip.MustParseAddr(address), Active: true})
	}
	files[haproxy.DefaultConfigPath] = string(haproxy.Render(spec.WithDefaults(), haproxy.NewSlots(list, 1)))
}

func (w *world) connect(t *testing.T) *observe.Observer {
	t.Helper()
	client, dynamic := kubetest.New()
	return observetest.New(t, w.World, w.etcd, &kube.Cluster{Client: client, Dynamic: dynamic})
}

// makePlan returns the checked plan, or the problems that prevent it.
func makePlan(t *testing.T, hosts *observe.Observer) (plan.Plan, []error) {
	t.Helper()
	backups, err := findBackups(t.Context(), hosts.Scope())
	if err != nil {
		t.Fatal(err)
	}
	p, err := loop.Plan(t.Context(), execute.New(commandName, hosts, execute.Inputs{}), plan.Reset{Began: time.Now(), Backups: backups})
	if refused, found := errors.AsType[*cli.RefusedError](err); found {
		return p, refused.Err.(interface{ Unwrap() []error }).Unwrap()
	}
	return p, machine.Problems(err)
}

// optionsOf returns the command's flags for the hosts.
func optionsOf(hosts *observe.Observer) *Options {
	hosts.Options.Files = []string{"cluster.yaml"}
	return &Options{Options: *hosts.Options}
}

func TestPlanRefusesOtherClusters(t *testing.T) {
	const stranger = "10.10.9.9"
	for name, c := range map[string]struct {
		change func(w *world)
		want   []string
	}{
		"its own hosts": {func(*world) {}, nil},
		"controller at another address": {func(w *world) {
			w.Hosts[cp1].Files[k0s.ConfigPath] = "spec: {api: {externalAddress: " + stranger + "}}"
		}, []string{"externalAddress is " + stranger}},
		"controller of a restored copy": {func(w *world) {
			w.ControlPlane(cp2)
			w.Hosts[cp2].Files[k0s.ConfigPath] = "spec: {api: {externalAddress: " + stranger + "}}"
		}, []string{cp2 + ":22: " + k0s.ConfigPath + ": externalAddress is " + stranger}},
		"member that isn't in the file": {func(w *world) {
			w.etcd = etcdtest.New(etcdtest.Member(1, "cp1", cp1), etcdtest.Member(2, "other", stranger))
		}, []string{"isn't in the cluster file"}},
		"worker with another CA": {func(w *world) { w.JoinWorker(w1, server, machinetest.OtherCA) },
			[]string{w1 + ":22: it belongs to another cluster"}},
		"worker of a restored copy": {func(w *world) { w.JoinWorker(w1, "https://"+stranger+":6443", machinetest.CA) },
			[]string{w1 + ":22: it belongs to another cluster"}},
		"worker without controllers": {func(w *world) {
			w.Hosts[cp1] = machinetest.NewConn(t, w.File.Cluster.Hosts[0].Conn, "cp1", cp1)
		}, []string{"neither a controller nor a backup"}},
		"stopped worker as a controller": {func(w *world) { w.Hosts[cp2].State.Services[k0s.WorkerService] = "inactive" },
			[]string{cp2 + ":22: k0s has another role"}},
		"etcd data on a worker": {func(w *world) { w.Hosts[w1].State.EtcdData = true }, []string{"k0s has another role"}},
		"another data directory": {func(w *world) {
			w.Hosts[cp2].State.K0sArgs = []string{"k0s", "controller", "--data-dir=/data"}
		}, []string{"k0s has its data in /data"}},
		"another Kubernetes": {func(w *world) { w.Hosts[cp3].State.ListeningTCP[10250] = "kubelet" },
			[]string{"kubelet without k0s"}},
		"block with another name": {func(w *world) { w.configure("other", machinetest.CA, cp1) },
			[]string{`for the load balancer "other"`}},
		"block with another CA": {func(w *world) { w.configure("control-plane", machinetest.OtherCA, cp1) },
			[]string{"uses another CA"}},
		"block of a restored copy": {func(w *world) { w.configure("control-plane", machinetest.CA, stranger) },
			[]string{"has the server " + stranger}},
		"outdated server":    {func(w *world) { w.configure("control-plane", machinetest.CA, cp1, stranger) }, nil},
		"block without a CA": {func(w *world) { w.configure("control-plane", "", cp1) }, nil},
		"other block without a CA": {func(w *world) { w.configure("control-plane", "", cp1, stranger) },
			[]string{"has the server " + stranger}},
		"only another CA": {func(w *world) {
			w.configure("control-plane", machinetest.OtherCA)
			delete(w.Hosts[lb1].Files, haproxy.DefaultConfigPath)
		}, []string{"isn't this cluster's CA"}},
		"another virtual address": {func(w *world) {
			instance := keepalived.Instance{Address: netip.MustParsePrefix(stranger + "/16"), Source: netip.MustParseAddr(lb1)}
			w.Hosts[lb1].Files[keepalived.IncludedPath] = string(instance.Config())
		}, []string{"assigns " + stranger}},
		"no reachable controller": {func(w *world) {
			for _, address := range []string{cp1, cp2, cp3} {
				delete(w.Hosts, address)
			}
		}, []string{cp1, cp2, cp3}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			c.change(w)
			_, problems := makePlan(t, w.connect(t))
			machinetest.ExpectProblems(t, problems, c.want...)
		})
	}
}

func TestPlanComparesTheVirtualAddress(t *testing.T) {
	settings := func(address string) string {
		return "{spec: {network: {controlPlaneLoadBalancing: {enabled: true, type: Keepalived, keepalived: " +
			"{vrrpInstances: [{virtualIPs: [" + address + "/16], authPass: secret}]}}}}}"
	}
	file, _, _ := strings.Cut(machinetest.ClusterFile, "---")
	const own, refusal = "10.10.4.100", "doesn't have the virtual address"
	for onHost, want := range map[string][]string{
		settings(own): nil, settings("10.10.9.9"): {refusal}, "spec: {}": {refusal},
	} {
		w := &world{machinetest.New(t, file+"    config: "+settings(own)), etcdtest.New(etcdtest.Member(1, "cp1", cp1))}
		w.ControlPlane(cp1)
		w.Hosts[cp1].Files[k0s.ConfigPath] = onHost
		_, problems := makePlan(t, w.connect(t))
		machinetest.ExpectProblems(t, problems, want...)
	}
}

func TestUnreachableHostsAreNamed(t *testing.T) {
	w := newWorld(t)
	for _, address := range []string{cp3, w1, lb1} {
		delete(w.Hosts, address)
	}
	hosts := w.connect(t)
	o := optionsOf(hosts)
	o.DeleteCluster, o.SkipBackup = "prod", true
	err := o.reset(t.Context(), hosts)
	if cli.ExitCode(err) != cli.ExitRetry || !strings.Contains(w.Hosts[cp1].Did(), "stop") {
		t.Fatalf("got %v, after %s", err, w.Hosts[cp1].Did())
	}
	for _, address := range []string{cp3, w1, lb1} {
		if !strings.Contains(err.Error(), address) {
			t.Errorf("%s isn't in %v", address, err)
		}
	}
}

func TestNothingChangesWithoutTheName(t *testing.T) {
	w := newWorld(t)
	hosts := w.connect(t)
	hosts.Options.Yes = true
	o := optionsOf(hosts)
	o.SkipBackup = true
	err := o.reset(t.Context(), hosts)
	if cli.ExitCode(err) != cli.ExitRefused || strings.Contains(w.Hosts[cp1].Did(), "stop") {
		t.Errorf("got %v, after %s", err, w.Hosts[cp1].Did())
	}
}

// saveFile writes a changed cluster file to the ConfigMap.
func saveFile(t *testing.T, hosts *observe.Observer, from, to string) {
	t.Helper()
	file := machinetest.New(t, strings.Replace(machinetest.ClusterFile, from, to, 1)).File
	text, err := config.Write(file.Portable(file.Cluster.Controllers(), ""))
	if err != nil {
		t.Fatal(err)
	}
	k, err := hosts.Scope().API(t.Context())
	if err == nil {
		err = k.WriteConfigMap(t.Context(), kube.ConfigMap{File: string(text)})
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestPlanReadsTheConfigMap(t *testing.T) {
	hosts := newWorld(t).connect(t)
	saveFile(t, hosts, "name: prod", "name: test")
	_, problems := makePlan(t, hosts)
	machinetest.ExpectProblems(t, problems, `belongs to the cluster "test"`)

	w := newWorld(t)
	hosts = w.connect(t)
	saveFile(t, hosts, lb1, "10.10.4.11")
	_, problems = makePlan(t, hosts)
	machinetest.ExpectProblems(t, problems)
	if said := w.Said(); !strings.Contains(said, "(10.10.4.11)") {
		t.Errorf("got %q", said)
	}
}

func TestOutput(t *testing.T) {
	hosts := newWorld(t).connect(t)
	p, _ := makePlan(t, hosts)
	var out bytes.Buffer
	announce(&out, hosts.Scope(), hosts.Balancers, p)
	optionsOf(hosts).summary(&out, p, step.Result{Changed: 1, Elapsed: time.Second})
	golden.Compare(t, "output", out.String())
}
