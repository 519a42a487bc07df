package operation

import (
	"context"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

const (
	ready     = ""
	silent    = "Kubelet stopped posting node status."
	noNetwork = "container runtime network not ready: NetworkReady=false reason:NetworkPluginNotReady message:Network plugin returns " +
		"error: cni plugin not initialized"
)

// node returns a Node that isn't ready for this reason. If it's empty, the Node is ready.
func workerNode(name, address, problem string) runtime.Object {
	n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}
	n.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: address}}
	condition := corev1.NodeCondition{Type: corev1.NodeReady, Status: corev1.ConditionTrue, Message: problem}
	if problem != "" {
		condition.Status = corev1.ConditionFalse
	}
	n.Status.Conditions = []corev1.NodeCondition{condition}
	return n
}

// TestWorkersThatAreDown runs a command on a cluster whose controllers are fine. Its only worker, w1, has a problem.
func TestWorkersThatAreDown(t *testing.T) {
	const address, balancer = "10.10.20.2", "https://10.10.4.10:6443"
	joined := func(w *machinetest.World) { w.JoinWorker(address, balancer, machinetest.CA) }
	for name, c := range map[string]struct {
		change func(w *machinetest.World)
		node   string // its Node's problem
		noNode bool
		broken bool         // the step fails on it
		part   machine.Part // that the plan gives it
		fails  bool         // the command ends with an error
		left   string       // to do; empty for nothing
	}{
		"healthy":                    {change: joined},
		"unreachable":                {change: func(w *machinetest.World) { delete(w.Hosts, address) }, node: silent, part: machine.Tolerated, left: "no route to host"},
		"Node isn't ready":           {change: joined, node: silent, part: machine.Tolerated, left: silent},
		"step fails":                 {change: joined, broken: true, fails: true},
		"step fails on a new worker": {change: func(*machinetest.World) {}, noNode: true, broken: true, fails: true},
		"k0s can't start": {change: func(w *machinetest.World) {
			joined(w)
			w.Hosts[address].State.Services[k0s.WorkerService] = "failed"
		}, node: silent, part: machine.Tolerated, broken: true, left: "broken"},
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			w.ControlPlane("10.10.0.2", "10.10.1.2", "10.10.2.2")
			c.change(w)
			nodes := []runtime.Object{workerNode("cp1", "10.10.0.2", ready), workerNode("cp2", "10.10.1.2", ready)}
			if !c.noNode {
				nodes = append(nodes, workerNode("w1", address, c.node))
			}
			client, dynamic := kubetest.New(nodes...)
			op := inspected(t, w, etcdtest.New(), &kube.Cluster{Client: client, Dynamic: dynamic})
			op.Workers[0].Part = c.part
			steps := []step.Step{{ID: "work", Run: func(ctx context.Context) error {
				return op.Settings.EachHost(ctx, op.Hosts(), func(_ context.Context, m *machine.Machine) error {
					if c.broken && m.Name() == "w1" {
						return machinetest.ErrBroken
					}
					return nil
				})
			}}, op.AwaitWorkers(""), Verify("verify", "", op.Settings, Check{"nodes", op.checkNodes})}
			if _, err := step.Run(t.Context(), steps, w.Settings.Report); err != nil {
				t.Fatal(err)
			}
			if err := op.Failures(); (err != nil) != c.fails || c.fails && !strings.Contains(err.Error(), address+":22: broken") {
				t.Errorf("got %v", err)
			}
			if left := strings.Join(op.remaining, "\n"); (left != "") != (c.left != "") || !strings.Contains(left, c.left) {
				t.Errorf("left to do: got %q, want %q", left, c.left)
			}
		})
	}
}

// With network.provider custom, users install the network plugin after the control plane is up.
func TestNodesWithoutNetworkPlugin(t *testing.T) {
	const both = "[" + noNetwork + ", CSINode is not yet initialized]"
	for name, c := range map[string]struct {
		provider string
		nodes    [2]string // their problems
		passes   bool
		left     string
	}{
		"plugin is installed later":  {"custom", [2]string{noNetwork, noNetwork}, true, "network plugin"},
		"k0s installs the plugin":    {"kuberouter", [2]string{noNetwork, noNetwork}, false, ""},
		"plugin runs on one Node":    {"custom", [2]string{ready, noNetwork}, false, ""},
		"plugin runs on both":        {"custom", [2]string{ready, ready}, true, ""},
		"one has a different reason": {"custom", [2]string{silent, noNetwork}, false, ""},
		"one has two reasons":        {"custom", [2]string{noNetwork, both}, false, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			w.ControlPlane("10.10.0.2", "10.10.1.2", "10.10.2.2")
			w.Hosts["10.10.0.2"].Files[k0s.ConfigPath] = "spec: {network: {provider: " + c.provider + "}}"
			api := &kube.Cluster{Client: fake.NewClientset(workerNode("cp1", "10.10.0.2", c.nodes[0]), workerNode("cp2", "10.10.1.2", c.nodes[1]))}
			op := inspected(t, w, etcdtest.New(), api)
			op.Workers = nil
			if _, err := op.checkNodes(t.Context()); (err == nil) != c.passes {
				t.Errorf("got %v", err)
			}
			if left := strings.Join(op.remaining, "\n"); c.passes && (left == "") != (c.left == "") || !strings.Contains(left, c.left) {
				t.Errorf("left to do: got %q", left)
			}
		})
	}
}
