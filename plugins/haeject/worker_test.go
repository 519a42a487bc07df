package haeject

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// workers is a cluster with the workers w1 and w2.
type workers struct {
	*world
	ca     *machinetest.Authority
	w1, w2 *machinetest.Conn
	nodes  []*corev1.Node
}

func TestWorkerCannotChooseWhatIsRemoved(t *testing.T) {
	const first, second = "10.10.20.2", "10.10.20.3"
	copyNode := func(w *workers) { w.nodes[0].Status = w.nodes[1].Status }
	copyHost := func(w *workers) { w.w1.State = w.w2.State }
	for name, c := range map[string]struct {
		argument   string
		attack     func(w *workers)
		unlisted   bool
		node, host string // that are removed
	}{
		"honest":                      {"w1", func(*workers) {}, false, "w1", first},
		"honest, not in the file":     {"w1", func(*workers) {}, true, "w1", first},
		"Node copies another":         {"w1", copyNode, false, "w1", first},
		"the same, not in the file":   {"w1", copyNode, true, "w1", ""},
		"the victim can be removed":   {second, copyNode, false, "w2", second},
		"host copies another":         {first, copyHost, false, "w1", first},
		"host poses as the other one": {"w2", copyHost, false, "w2", second},
		"host hides its certificate":  {first, func(w *workers) { copyHost(w); clear(w.w1.Files) }, false, "", first},
		"host forges a certificate": {first, func(w *workers) {
			machinetest.NewAuthority(t).Certify(w.w1, "w2")
		}, false, "w1", first},
		"host has another's certificate, but not its key": {first, func(w *workers) {
			const end = "-----END CERTIFICATE-----"
			certificate, _, _ := strings.Cut(w.w2.Files[machinetest.KubeletFile], end)
			_, key, _ := strings.Cut(w.w1.Files[machinetest.KubeletFile], end)
			w.w1.Files[machinetest.KubeletFile] = certificate + end + key
		}, false, "w1", first},
		"host has joined another cluster with the same name": {"w1", func(w *workers) {
			other := machinetest.NewAuthority(t)
			w.JoinWorker(first, "https://10.10.4.10:6443", other.PEM)
			other.Certify(w.w1, "w1")
		}, false, "w1", ""},
		"Node has a controller's label": {"w1", func(w *workers) {
			w.nodes[0].Labels = map[string]string{kube.ControlPlaneLabel: kube.ControlPlaneRole}
		}, false, "w1", first},
	} {
		t.Run(name, func(t *testing.T) {
			w := &workers{ca: machinetest.NewAuthority(t)}
			const entry = "    - {role: worker, ssh: {address: " + second + "}}\n"
			file := strings.Replace(machinetest.ClusterFile, "  k0s:", entry+"  k0s:", 1)
			w.world = newWorldOf(t, file, func(inner *world) {
				for _, h := range inner.File.Cluster.Controllers() {
					inner.Hosts[h.Address()].Files["/var/lib/k0s/pki/ca.crt"] = w.ca.PEM
				}
			})
			if c.unlisted {
				w.workers = nil
			}
			w.w1, w.w2 = w.join(first), w.join(second)
			c.attack(w)
			w.register()
			w.hosts.Refresh(t.Context())
			r := w.start(c.argument)
			deletion, _ := plan.Find[plan.DeleteTargetNode](r.plan)
			node, host := deletion.Node, ""
			if _, resets := plan.Find[plan.ResetTarget](r.plan); resets {
				host = r.entry().Address()
			}
			if node != c.node || host != c.host {
				t.Errorf("it removes the Node %q and resets %q, want %q and %q", node, host, c.node, c.host)
			}
		})
	}
}

// join makes a host a worker with a Node.
func (w *workers) join(address string) *machinetest.Conn {
	h := w.Hosts[address]
	h.State.MachineID = "id of " + address
	w.JoinWorker(address, "https://10.10.4.10:6443", w.ca.PEM)
	w.ca.Certify(h, h.State.Hostname)
	n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: h.State.Hostname}}
	n.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: address}}
	n.Status.NodeInfo.MachineID = h.State.MachineID
	w.nodes = append(w.nodes, n)
	return h
}

// register creates the Nodes.
func (w *workers) register() {
	for _, n := range w.nodes {
		err := w.api.DeleteNode(w.t.Context(), n.Name)
		if err == nil {
			_, err = w.api.Client.CoreV1().Nodes().Create(w.t.Context(), n, metav1.CreateOptions{})
		}
		if err != nil {
			w.t.Fatal(err)
		}
	}
}

func TestWorkerOfAnotherClusterIsNotReset(t *testing.T) {
	for name, change := range map[string]func(*host.Facts){
		"k0s with another data directory": func(f *host.Facts) {
			f.Services[k0s.WorkerService], f.K0sArgs = "active", []string{"worker", "--data-dir=/srv/k0s"}
		},
		"kubeadm": func(f *host.Facts) { f.ListeningTCP[10250] = "kubelet" },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			change(&w.Hosts["10.10.20.2"].State)
			w.start("10.10.20.2").expectRefusal("another cluster")
		})
	}
}
