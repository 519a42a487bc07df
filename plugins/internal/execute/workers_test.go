package execute

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane/controlplanetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
)

// If a run is interrupted after it changed the file, a running kubelet would never read the new one. So k0s is stopped during the
// change, and the next run starts it.
func TestRepointWhileK0sIsStopped(t *testing.T) {
	const conf = "/var/lib/k0s/kubelet.conf"
	run := func(fail map[string]error) (h *machinetest.Conn, failure error) {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane("10.10.0.2")
		w.JoinWorker("10.10.20.2", "https://10.10.0.2:6443", machinetest.CA)
		h = w.Hosts["10.10.20.2"]
		if fail != nil {
			h.Fail = fail
		}
		cp := observetest.New(t, w, nil, nil).Scope()
		if err := repointWorkers(cp, w.File.LoadBalancer, cp.All.Workers).Run(t.Context()); err != nil {
			t.Errorf("a worker's failure must not end the run: %v", err)
		}
		return h, cp.All.Workers[0].Problem
	}
	h, err := run(nil)
	if want := "stop k0sworker\nwrite " + conf + "\nstart k0sworker"; err != nil || h.Did() != want {
		t.Errorf("got %v after:\n%s", err, h.Did())
	}
	if !strings.Contains(h.Files[conf], "server: https://10.10.4.10:6443\n") {
		t.Errorf("got kubelet.conf %s", h.Files[conf])
	}

	h, err = run(map[string]error{"write " + conf: machinetest.ErrBroken})
	if want := "stop k0sworker\nwrite " + conf + "\nstart k0sworker"; err == nil || h.Did() != want {
		t.Errorf("want k0s to start again, got %v after:\n%s", err, h.Did())
	}
	h, err = run(map[string]error{"stop k0sworker": machinetest.ErrBroken})
	if err == nil || err.Error() != "root@10.10.20.2:22: broken" || h.Did() != "stop k0sworker" {
		t.Errorf("got %v after:\n%s", err, h.Did())
	}
}

func TestWorkersThatBypassTheLoadBalancer(t *testing.T) {
	for server, want := range map[string]bool{
		"":                                 false, // it hasn't joined
		"https://10.10.4.10:6443":          false,
		"https://[::ffff:10.10.4.10]:6443": false,
		"https://10.10.0.2:6443":           true,
	} {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane("10.10.0.2")
		if server != "" {
			w.JoinWorker("10.10.20.2", server, machinetest.CA)
		}
		if got := observetest.New(t, w, nil, nil).State().Workers[0].Bypasses; got != want {
			t.Errorf("with the server %q: got %t, want %t", server, got, want)
		}
	}
}

// The warning comes before the conversion, because the run may be interrupted after that. A dry run also shows it.
func TestWarningAboutWorkersNotInTheFile(t *testing.T) {
	w, e := withoutAddress(t)
	hosts := observetest.New(t, w, e, controlplanetest.API(
		&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "w1"}}, // a worker can set the label, too
		&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "w9", Labels: map[string]string{kube.ControlPlaneLabel: "control-plane"}}}))
	const said = "worker w9 isn't in the cluster file"
	s := conversion(t, hosts, e.List())
	lines, err := s.Detail(t.Context())
	got := strings.Join(lines, "\n")
	if err != nil || !strings.HasSuffix(lines[0], "; restart k0s") || !strings.Contains(got, "\n"+said) ||
		!strings.Contains(got, "\n+    externalAddress: 10.10.4.10\n") {
		t.Errorf("dry run: got %s, %v", got, err)
	}
	e.Unreachable[3] = true // the first restart is refused
	if err := s.Run(t.Context()); cli.ExitCode(err) != cli.ExitRefused {
		t.Errorf("got %v", err)
	}
	if got := w.Output.String(); strings.Count(got, "warning:") != 1 || !strings.Contains(got, "warning: "+said) {
		t.Errorf("got output: %s", got)
	}
}
