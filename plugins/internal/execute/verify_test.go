package execute

import (
	"context"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

func TestVerifyOnlyShowsTheCheckThatFailed(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	s := verify(w.Settings,
		verification{"broken", func(context.Context) (string, error) { return "", host.ErrDisconnected }},
		verification{"slow", func(ctx context.Context) (string, error) { <-ctx.Done(); return "", ctx.Err() }})
	if err := s.Run(t.Context()); err == nil || strings.Contains(w.Said(), "slow") {
		t.Errorf("got %v after:\n%s", err, w.Said())
	}
}

const (
	ready     = ""
	silent    = "Kubelet stopped posting node status."
	noNetwork = "container runtime network not ready: NetworkReady=false reason:NetworkPluginNotReady message:Network plugin returns " +
		"error: cni plugin not initialized"
)

// workerNode returns a Node that isn't ready for this reason. If it's empty, the Node is ready.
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
		change    func(w *machinetest.World)
		node      string // its Node's problem
		noNode    bool
		broken    bool   // the step fails on it
		tolerated bool   // by the plan
		fails     bool   // the command ends with an error
		left      string // to do; empty for nothing
	}{
		"healthy":                    {change: joined},
		"unreachable":                {change: func(w *machinetest.World) { delete(w.Hosts, address) }, node: silent, tolerated: true, left: "no route to host"},
		"Node isn't ready":           {change: joined, node: silent, tolerated: true, left: silent},
		"step fails":                 {change: joined, broken: true, fails: true},
		"step fails on a new worker": {change: func(*machinetest.World) {}, noNode: true, broken: true, fails: true},
		"k0s can't start": {change: func(w *machinetest.World) {
			joined(w)
			w.Hosts[address].State.Services[k0s.WorkerService] = "failed"
		}, node: silent, tolerated: true, broken: true, left: "broken"},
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
			e := executorOf(t, w, etcdtest.New(), &kube.Cluster{Client: client, Dynamic: dynamic})
			if c.tolerated {
				mustUse(t, e, plan.Scope{Tolerated: []plan.Host{plan.HostOf(e.State().Workers[0].Host)}})
			}
			steps := []step.Step{{ID: "work", Run: func(ctx context.Context) error {
				return e.cp.EachHost(ctx, e.cp.Hosts(), func(_ context.Context, m *machine.Machine) error {
					if c.broken && m.Name() == "w1" {
						return machinetest.ErrBroken
					}
					return nil
				})
			}}, e.awaitWorkers(), verify(w.Settings, verification{"nodes", e.checkNodes})}
			if _, err := step.Run(t.Context(), steps, w.Settings.Report); err != nil {
				t.Fatal(err)
			}
			if err := e.failures(); (err != nil) != c.fails || c.fails && !strings.Contains(err.Error(), address+":22: broken") {
				t.Errorf("got %v", err)
			}
			if left := strings.Join(e.leftToDo(), "\n"); (left != "") != (c.left != "") || !strings.Contains(left, c.left) {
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
			w.File.Cluster.Hosts = w.File.Cluster.Controllers()
			e := executorOf(t, w, etcdtest.New(), api)
			if _, err := e.checkNodes(t.Context()); (err == nil) != c.passes {
				t.Errorf("got %v", err)
			}
			if left := strings.Join(e.leftToDo(), "\n"); c.passes && (left == "") != (c.left == "") || !strings.Contains(left, c.left) {
				t.Errorf("left to do: got %q", left)
			}
		})
	}
}
