package haeject

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
)

// moved gives cp2 a new hostname and address. etcd and the API still have the old ones.
func moved(w *world) {
	w.Hosts["10.10.3.3"] = w.Hosts["10.10.1.2"]
	w.Hosts["10.10.3.3"].State.Hostname = "renamed"
	w.Hosts["10.10.3.3"].State.Addresses = []netip.Addr{netip.MustParseAddr("10.10.3.3")}
	w.File.Cluster.Controllers()[1].Conn.SSH.Address = "10.10.3.3"
}

func withItsMember(w *world) { w.Moved[netip.MustParseAddr("10.10.3.3")] = 0xb2 }

func TestMovedHostIsFoundByItsEtcd(t *testing.T) {
	r := newWorld(t, twoMembers, moved, withItsMember).start("10.10.3.3")
	if r.Target.Member.ID != 0xb2 || r.Target.EtcdMember != "cp2" {
		t.Errorf("got %+v", r.Target)
	}
	r.expectRefusal("--allow-single")
}

// The host was reinstalled with a new address, and its old member is still in etcd. The old address may belong to another machine by now.
func TestOldAddressOfReinstalledHostIsNotUsed(t *testing.T) {
	w := newWorld(t, moved, func(w *world) {
		w.Hosts["10.10.3.3"].State.Hostname = "cp2"
		reinstall(w.Hosts["10.10.3.3"])
		w.Hosts["10.10.1.2"] = machinetest.NewConn(w.t, config.Connection{}, "stranger", "10.10.1.2")
	})
	target, err := w.find("cp2")
	if connected := len(w.hosts.Scope().Inspected()); err != nil || target.Member.ID != 0xb2 || connected != 3 {
		t.Errorf("got %+v, %v; connected to %d hosts", target, err, connected)
	}
}

// Otherwise, the command would report the data of a removed member, and suggest resetting the host.
func TestMovedHostIsStillAMember(t *testing.T) {
	newWorld(t, moved, withItsMember).start("cp3").expectRefusal("etcd lists it at https://10.10.1.2:2380, not at 10.10.3.3")
}

func TestHostWithUnknownMemberIsRefused(t *testing.T) {
	newWorld(t, moved).start("10.10.3.3").expectRefusal("which etcd member") // its etcd doesn't respond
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
		w.hosts.Refresh(t.Context())
	}
	w := newWorld(t)
	for i, address := range []string{"10.10.0.2", "10.10.1.2", "10.10.2.2"} {
		claim(w, fmt.Sprintf("impostor%d", i+1), address)
	}
	if target, err := w.find("impostor1"); err != nil || !target.Worker {
		t.Errorf("the worker's name matches a controller: %+v, %v", target, err)
	}
	for _, argument := range []string{"cp1", "10.10.0.2"} {
		if got, err := w.find(argument); err != nil || got.Member.ID != 0xa1 || got.Node != "cp1" || got.ControlNode != "cp1" {
			t.Errorf("%s: got %+v, %v", argument, got, err)
		}
	}
	w.start("impostor1").mustExecute("drain-node", "stop-worker", "reset", "delete-objects")
	if did := w.Hosts["10.10.0.2"].Did(); strings.Contains(did, "stop") || strings.Contains(did, "reset") {
		t.Errorf("the controller was changed:\n%s", did)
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
		if w.hosts.Refresh(t.Context()); err == nil {
			_, err = w.find(argument)
		}
		if cli.ExitCode(err) != cli.ExitRefused {
			t.Errorf("%s: got %v", argument, err)
		}
	}
}

func TestRenamedNode(t *testing.T) {
	for _, argument := range []string{"cp2", "prod-2"} {
		for state, change := range map[string]func(w *world){"reachable": nothing, "unreachable": dead("10.10.1.2")} {
			got, err := newWorld(t, renameNodes, change).find(argument)
			if err != nil || got.Member.ID != 0xb2 || got.Node != "prod-2" || got.ControlNode != "cp2" || got.EtcdMember != "cp2" {
				t.Errorf("%s, %s: got %+v, %v", argument, state, got, err)
			}
		}
	}
}

func TestUnreachableHostIsFoundByEtcdAndAPI(t *testing.T) {
	for _, argument := range []string{"cp1", "10.10.0.2", "a1"} {
		r := newWorld(t, dead("10.10.0.2")).start(argument)
		if r.expectRefusal(""); r.Target.Name != "cp1" || !r.Target.Listed || r.Target.Member.ID != 0xa1 {
			t.Errorf("%s: got %+v", argument, r.Target)
		}
	}
}

// The member is removed, and the host isn't in the cluster file. Only the saved address leads to the host.
func TestUnlistedHostIsFoundAfterAnInterruption(t *testing.T) {
	w := newWorld(t, func(w *world) { w.File.Cluster.Hosts = slices.Delete(w.File.Cluster.Hosts, 2, 3) })
	w.start("cp3").mustExecute("save-address")
	w.Drop(0xc3)
	delete(w.Hosts["10.10.2.2"].Files, "/var/lib/k0s/etcd/member/snap/db") // the reset has begun
	w.hosts = observetest.New(t, w.World, w.Cluster, w.api)
	if _, resets := plan.Find[plan.ResetTarget](w.start("cp3").plan); !resets {
		t.Error("the host isn't reset")
	}
}

func TestArgumentIsNotAController(t *testing.T) {
	for _, argument := range []string{"w1", "10.10.20.2"} {
		if got, err := newWorld(t).find(argument); err != nil || !got.Worker || got.Name != "w1" || !got.Listed {
			t.Errorf("%s: got %+v, %v", argument, got, err)
		}
	}
}

func TestInvalidReplacement(t *testing.T) {
	for name, c := range map[string]struct {
		argument string
		change   func(w *world)
		code     int
		says     string
	}{
		"same host":          {"10.10.5.2", joined, cli.ExitUsage, "root@10.10.5.2:22 is the controller to remove"},
		"same hostname":      {"10.10.2.2", func(w *world) { w.Hosts["10.10.5.2"].State.Hostname = "cp3" }, cli.ExitUsage, "same name"},
		"unknown controller": {"cp9", nothing, cli.ExitError, "kubectl ha join root@10.10.5.2:22"},
		"worker":             {"w1", nothing, cli.ExitUsage, "--role=worker"},
	} {
		_, err := newWorldOf(t, withNewHost(), c.change).find(c.argument, "--replace-with=10.10.5.2")
		if cli.ExitCode(err) != c.code || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: got %v, want %s", name, err, c.says)
		}
	}
}

func TestRerunAfterTheLastChange(t *testing.T) {
	w := newWorld(t)
	w.start("cp3").mustExecute("remove-member", "record-removal", "delete-objects")
	w.File.Cluster.Hosts = w.File.Cluster.Hosts[:2]
	w.hosts = observetest.New(t, w.World, w.Cluster, w.api)
	for name, want := range map[string]error{"cp3": nil, "cp33": plan.ErrNoController} {
		if err := w.options(name).eject(t.Context(), w.hosts); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", name, err, want)
		}
	}
}
