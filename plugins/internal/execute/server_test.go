package execute

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

func TestLoadBalancerThatIsAWorkerIsDrained(t *testing.T) {
	for name, c := range map[string]struct {
		address, bootID string // of the worker
		same            bool
	}{
		"the same connection":     {balancerIP, "one", true},
		"another address":         {workerIP, "one", true},
		"a worker with that name": {workerIP, "two", false},
	} {
		w := machinetest.New(t, strings.Replace(machinetest.ClusterFile, workerIP, c.address, 1))
		w.ControlPlane(cp1IP, cp2IP, cp3IP)
		w.JoinWorker(c.address, "https://"+balancerIP+":6443", machinetest.CA)
		w.Hosts[balancerIP].State.BootID = "one"
		w.Hosts[c.address].State.BootID, w.Hosts[c.address].State.Hostname = c.bootID, "lb1"
		node := &corev1.Node{Status: corev1.NodeStatus{
			Addresses:  []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: c.address}},
			Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}},
		}}
		node.Name = "lb1"
		client, dynamic := kubetest.New(node)
		e := executorOf(t, w, etcdtest.New(), &kube.Cluster{Client: client, Dynamic: dynamic})
		e.goal = plan.StartMaintenance{}
		state, err := e.Observe(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		all := plan.ServersOf(state, false)
		balancer, err := all.Find(balancerIP)
		if drain := e.server(balancer).steps.Drain; err == nil && drain.Run != nil {
			err = drain.Run(t.Context())
		}
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		node, err = client.CoreV1().Nodes().Get(t.Context(), node.Name, metav1.GetOptions{})
		if err != nil || node.Spec.Unschedulable != c.same {
			t.Errorf("%s: cordoned: %v, %v", name, node.Spec.Unschedulable, err)
		}
		if hasWorker := all[len(all)-1].Role == plan.WorkerRole; hasWorker == c.same {
			t.Errorf("%s: the hosts to reboot are %v", name, all.Hosts())
		}
	}
}

func TestStageOutlastsReconnect(t *testing.T) {
	site := newFakeSite(t, 3)
	e := site.executor()
	e.cp.Timeout = time.Minute
	ctx, err := e.Lock(t.Context(), plan.Stage{})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Unlock()
	if err := e.reconnect(ctx); err != nil || ctx.Err() != nil {
		t.Fatalf("reconnecting: %v; the stage's context: %v", err, ctx.Err())
	}
	lease, err := site.api.Operation(ctx, func(string) bool { return false })
	if err != nil || lease.Held == nil || !e.locks.controllers {
		t.Errorf("the command must have its locks again: %+v, %v", lease, err)
	}
}
