package execute

import (
	"strings"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/pkg/loop"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

func TestInitChecksWithNewHosts(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	if _, err := loop.Plan(t.Context(), executorOf(t, w, nil, nil), plan.Init{}); err != nil {
		t.Error(err)
	}
	for _, h := range w.Hosts {
		if did := h.Did(); did != "" {
			t.Errorf("preflight changed %s:\n%s", h.Name(), did)
		}
	}
}

func TestInitChecksListEveryProblem(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	delete(w.Hosts, "10.10.1.2")
	w.Hosts["10.10.2.2"].State.ListeningTCP[6443] = "nginx"
	w.Hosts["10.10.20.2"].State.ClockOffset = time.Minute
	w.Hosts["10.10.4.10"].NoPackages = true
	_, err := loop.Plan(t.Context(), executorOf(t, w, nil, nil), plan.Init{})
	if cli.ExitCode(err) != cli.ExitRefused {
		t.Errorf("got exit code %d", cli.ExitCode(err))
	}
	const want = `preflight found 4 problems; nothing was changed:
  - connecting to root@10.10.1.2:22: no route to host
  - the clock is wrong on 10.10.20.2
    10.10.20.2 is off by 1m0s compared with 10.10.4.10.
    Synchronize the clocks, for example with chrony or systemd-timesyncd.
  - ops@10.10.2.2:22: port 6443, which k0s needs, is in use by nginx: stop it
  - root@10.10.4.10:22: package "haproxy" isn't available: add a repository that has it, or install it manually`
	if err == nil || err.Error() != want {
		t.Errorf("got  %v\nwant %s", err, want)
	}
}

func TestInitChecksWithoutReachableHosts(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	clear(w.Hosts)
	_, err := loop.Plan(t.Context(), executorOf(t, w, nil, nil), plan.Init{})
	if err == nil || strings.Count(err.Error(), "no route to host") != 5 {
		t.Errorf("got %v", err)
	}
}

func TestJoinNeedsRunningControlPlane(t *testing.T) {
	for name, c := range map[string]struct {
		change func(w *machinetest.World)
		says   []string
	}{
		"new hosts": {func(*machinetest.World) {}, []string{"found 1 problem", "kubectl ha apply"}},
		"control plane is down": {func(w *machinetest.World) {
			w.ControlPlane("10.10.0.2")
			w.Stop("10.10.0.2")
		}, []string{"systemctl start k0scontroller"}},
		"no reachable host":            {func(w *machinetest.World) { clear(w.Hosts) }, []string{"found 3 problems", "connecting to root@10.10.0.2:22: no route to host"}},
		"only new hosts are reachable": {func(w *machinetest.World) { delete(w.Hosts, "10.10.0.2") }, []string{"connecting to root@10.10.0.2:22"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, strings.Replace(machinetest.ClusterFile, "    - {role: worker, ssh: {address: 10.10.20.2, user: root}}\n", "", 1))
			c.change(w)
			_, err := loop.Plan(t.Context(), executorOf(t, w, nil, nil), plan.Join{})
			for _, says := range c.says {
				if cli.ExitCode(err) != cli.ExitRefused || !strings.Contains(err.Error(), says) {
					t.Errorf("got %v, want %s", err, says)
				}
			}
		})
	}
}

func TestJoinChecksListEveryProblem(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2")
	w.Hosts["10.10.1.2"].State.ListeningTCP[2380] = "socat"
	w.JoinWorker("10.10.20.2", "https://10.10.9.9:6443", machinetest.OtherCA)
	e := etcdtest.New(etcdtest.Member(1, "cp1", "10.10.0.2"))
	e.Complaints = []string{"disk failed"}
	client, dynamic := kubetest.New()
	_, err := loop.Plan(t.Context(), executorOf(t, w, e, &kube.Cluster{Client: client, Dynamic: dynamic}), plan.Join{})
	for _, says := range []string{"port 2380", "disk failed", "its HAProxy isn't configured", "belongs to another cluster"} {
		if cli.ExitCode(err) != cli.ExitRefused || !strings.Contains(err.Error(), says) {
			t.Errorf("got %v, want %s", err, says)
		}
	}
}

func TestJoinNeedsFreeNodeNames(t *testing.T) {
	for name, refused := range map[string]bool{"cp2": true, "w1": true, "w9": false} {
		site := newFakeSite(t, 1)
		site.api.Client, site.api.Dynamic = kubetest.New(kubetest.Controller(name, "10.10.30.2", "")[0])
		_, err := loop.Plan(t.Context(), site.executor(), plan.Join{})
		if (err != nil) != refused || refused && !strings.Contains(err.Error(), `Node "`+name+`"`) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// Such a member keeps receiving traffic.
func TestStepsKnowTheMembersThatTheFileLacks(t *testing.T) {
	site := newFakeSite(t, 1)
	site.etcd.Add(etcdtest.Member(9, "cp9", "10.10.9.2"))
	e := site.executor()
	mustUse(t, e, plan.Scope{Members: site.etcd.List()})
	servers, complete := e.cp.MemberServers()
	if len(servers) != 2 || servers[1].Name != "cp9" || !complete {
		t.Errorf("got %v, %v", servers, complete)
	}
}
