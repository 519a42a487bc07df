package execute

import (
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"k8s.io/client-go/rest"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/pkg/loop"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
)

// The addresses in machinetest.ClusterFile.
const cp1IP, cp2IP, cp3IP, workerIP, balancerIP = "10.10.0.2", "10.10.1.2", "10.10.2.2", "10.10.20.2", "10.10.4.10"

// fakeSite has the hosts of machinetest.ClusterFile, with their etcd and API.
type fakeSite struct {
	*machinetest.World
	etcd *etcdtest.Cluster
	api  *kube.Cluster
	t    *testing.T
}

// newFakeSite returns a site in which the first controllers run a cluster behind HAProxy. The other hosts are new.
func newFakeSite(t *testing.T, members int) fakeSite {
	t.Helper()
	w := machinetest.New(t, machinetest.ClusterFile)
	var list []etcd.Member
	var servers []haproxy.BackendServer
	for i, address := range []string{cp1IP, cp2IP, cp3IP}[:members] {
		w.ControlPlane(address)
		name := w.Hosts[address].State.Hostname
		list = append(list, etcdtest.Member(uint64(0xc1+i), name, address))
		servers = append(servers, haproxy.BackendServer{Name: name, Address: netip.MustParseAddr(address), Active: true})
	}
	if lb := w.Hosts[balancerIP]; members > 0 {
		spec := haproxy.Spec{
			Name: "control-plane", Ports: haproxy.Ports(w.File.LoadBalancer.Ports), Check: haproxy.CheckTLS,
			StatsListen: w.File.LoadBalancer.Stats.Listen, NoLog: true,
		}
		lb.State.Services["haproxy"] = "active"
		lb.Files[haproxy.DefaultConfigPath] = string(haproxy.Render(spec.WithDefaults(), haproxy.NewSlots(servers, 2)))
	}
	for _, h := range w.Hosts {
		answerOn(h, "- - - - missing", "0 - - - - missing") // a file's state
		answerOn(h, "du -sckL", "1024")
		answerOn(h, "df -Pk", "10000000")
		answerOn(h, " -c -W ", "0\n") // HAProxy accepts a configuration
	}
	// Requests to other addresses, such as the load balancer's, must not reach a network.
	api, err := kube.ConnectTo(&rest.Config{Host: "https://localhost:6443", Proxy: func(*http.Request) (*url.URL, error) {
		return nil, machinetest.ErrBroken
	}})
	if err != nil {
		t.Fatal(err)
	}
	api.Client, api.Dynamic = kubetest.New()
	return fakeSite{w, etcdtest.New(list...), api, t}
}

// lostQuorumSite returns a site in which cp1 survives. etcd doesn't start on cp2, and cp3 is powered off.
func lostQuorumSite(t *testing.T) (site fakeSite, cp3 *machinetest.Conn) {
	t.Helper()
	site = newFakeSite(t, 3)
	site.File.Cluster.Hosts = site.File.Cluster.Controllers() // like ha recover
	site.etcd.Leader, site.etcd.Unreachable[0xc2] = 0, true
	return site, site.PowerOff(cp3IP)
}

// answerOn gives a host the output of commands that contain a text.
func answerOn(h *machinetest.Conn, part, output string) {
	other := h.Answer
	h.Answer = func(command string) (string, error) {
		switch {
		case strings.Contains(command, part):
			return output, nil
		case other != nil:
			return other(command)
		}
		return "", nil
	}
}

// executor returns an executor that has connected to the hosts.
func (s fakeSite) executor() *Executor {
	s.t.Helper()
	file := &backup.File{Name: "prod.tar.gz", Backup: k0s.Backup{Snapshot: etcd.Snapshot{SHA256: []byte{1}}}}
	file.K0s, file.CA = "v1.36.3+k0s.2", []byte(machinetest.CA)
	file.Fingerprint, _ = kube.Fingerprint(file.CA)
	file.Settings, _ = config.ParseObject([]byte("spec: {api: {externalAddress: " + balancerIP + "}}"))
	return New("kubectl test", observetest.New(s.t, s.World, s.etcd, s.api), Inputs{Backup: file})
}

// restoreOf returns the goal to restore the executor's backup.
func restoreOf(e *Executor) plan.Restore {
	return plan.Restore{Backup: plan.Backup{CA: e.Backup.Fingerprint, Snapshot: e.Backup.Snapshot.SHA256}}
}

// mustPlan returns a plan that has passed its checks.
func mustPlan(t *testing.T, e *Executor, goal plan.Goal) plan.Plan {
	t.Helper()
	p, err := loop.Plan(t.Context(), e, goal)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// plannedStep returns the step for the first action of a type in a plan.
func plannedStep[A plan.Action](t *testing.T, e *Executor, p plan.Plan) step.Step {
	t.Helper()
	a, found := plan.Find[A](p)
	if !found {
		t.Fatalf("the plan has no %T", a)
	}
	return e.step(a)
}

// expectOnlyReads fails the test if a host's files or services were changed.
func (s fakeSite) expectOnlyReads() {
	s.t.Helper()
	change := regexp.MustCompile(`(?m)^(write|upload|install|start|stop|restart|reload|enable|disable) |systemctl stop`)
	for _, h := range s.Hosts {
		// HAProxy can only validate a configuration in a file.
		if did := strings.ReplaceAll(h.Did(), "write "+haproxy.DefaultConfigPath+".kubectl-ha-candidate", ""); change.MatchString(did) {
			s.t.Errorf("%s was changed:\n%s", h.Name(), did)
		}
	}
}

// executorOf returns an executor that has connected to the hosts.
func executorOf(t *testing.T, w *machinetest.World, e *etcdtest.Cluster, api *kube.Cluster) *Executor {
	t.Helper()
	return New("kubectl test", observetest.New(t, w, e, api), Inputs{})
}

// mustUse makes the executor work on a scope.
func mustUse(t *testing.T, e *Executor, scope plan.Scope) {
	t.Helper()
	if err := e.use(plan.Stage{Scope: scope}); err != nil {
		t.Fatal(err)
	}
}
