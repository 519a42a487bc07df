//go:build e2e

package e2e

import (
	"cmp"
	"os"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// TestWorkers updates a single controller and its workers, and then removes the workers.
func TestWorkers(t *testing.T) {
	const first, second, third = "worker-1", "worker-2", "worker-3"
	all := []string{guide[0], first, second, third}
	s := newSite(t, append([]string{loadBalancer}, all...)...)
	file := clusterFile{members: append(controller(guide[0]), worker(all[1:]...)...)}
	s.write(file)
	s.mustInit()
	run := func(name string, f func(s *site)) { t.Run(name, func(t *testing.T) { f(s.in(t)) }) }

	run("settings, while one is down", func(s *site) {
		for i := range file.members {
			file.members[i].more = []string{
				"environment: {PROXY: hunter2}", `files: [{data: "welcome\n", dst: /etc/motd.d/ours}]`,
				`hooks: {upgrade: {before: ["test -e /etc/motd.d/ours || echo before >>/root/hooks"], after: ["cat /etc/motd.d/ours >>/root/hooks"]}}`,
			}
		}
		s.write(file)
		if r := s.apply(0, "--dry-run", "-v"); strings.Count(r.stdout, "+welcome") != 2 || strings.Contains(r.stdout, "hunter2") {
			s.t.Error("a dry run must show the file once for the controller and once for all workers, and no secret")
		}
		s.says(s.apply(3, "--yes=false"), "API is down")
		s.must(s.host(first).Kill(s.t.Context()))
		s.says(s.apply(1), s.host(first).Address().String())
		s.must(s.host(first).Start(s.t.Context()))
		s.apply(0)
		for _, name := range all {
			if got := s.sh(name, "cat /root/hooks"); got != "before\nwelcome" {
				s.t.Errorf("the hooks on %s wrote %q", name, got)
			}
		}
		s.checkUpdated(all...)
	})
	run("the only controller is down after an interruption", func(s *site) {
		s.editFile("api: {", "api: {extraArgs: {audit-policy-file: /etc/issue}, ")
		s.killedAt("update-controllers: restoring its", haApply, "--yes")
		s.write(file)
		s.apply(0)
		s.checkUpdated(all...)
	})
	run("kubelet", func(s *site) {
		s.needsContainers()
		before := s.sh(second, "pgrep -x kubelet")
		s.editFile(`-checks"]`, `-checks", "--kubelet-extra-args=--max-pots=9"]`)
		s.says(s.apply(1), "unknown flag: --max-pots")
		if s.sh(second, "pgrep -x kubelet") != before {
			s.t.Error("a wrong flag reached a second worker")
		}
		s.write(file)
		s.editFile("failCgroupV1: false", "failCgroupV1: false, maxPods: 77")
		s.apply(0)
		s.awaitCommand(guide[0], "k0s kubectl get nodes -o 'jsonpath={.items[*].status.capacity.pods}' | grep -x '77 77 77'")
	})
	run("new binary", func(s *site) {
		allow := s.protectedPod(first)
		s.editFile(k0sExecutable, s.otherK0s(k0sExecutable))
		s.says(s.apply(3, "--dry-run"), "default/protected", "--force")
		s.says(s.apply(3, "--dry-run", "--force"), "default/protected", "--delete-emptydir-data")
		s.editFile("  k0s:\n", "  options: {drain: {deleteEmptyDirData: true}}\n  k0s:\n")
		before := s.sh(first, "systemctl show -p MainPID k0sworker")
		s.killedAt("update-workers: Cannot evict", haApply, "--yes", "--force")
		s.says(s.apply(1, "--force", "--timeout=40s"), "disruption budget")
		if s.sh(first, "systemctl show -p MainPID k0sworker") != before {
			s.t.Error("k0s was restarted on a Node that isn't drained")
		}
		if r := s.apply(0, "--dry-run", "--force"); strings.Contains(r.stdout, second) {
			s.t.Error("the other workers must be updated")
		}
		s.checkSchedulable()
		allow()
		s.killedAt("update-workers: waiting for", haApply, "--yes", "--force")
		s.apply(0)
		s.checkSchedulable()
		s.checkUpdated(all...)
	})
	run("eject", func(s *site) {
		s.eject(0, first, "--dry-run")
		s.killedAt("reset", haEject, first, "--yes")
		s.eject(0, first, "--yes")
		s.checkClean(first)
		s.byKubeconfig(haEject, 0, second, "--yes", "--edit-file=false")
		s.checkClean(second)
		s.eject(0, s.host(second).Address().String(), "--yes") // only its entry is left
		s.must(s.host(third).Kill(s.t.Context()))
		s.says(s.eject(4, third, "--yes"), "--allow-unreachable")
		s.eject(0, third, "--yes", "--allow-unreachable")
		text, err := os.ReadFile(s.path("cluster.yaml"))
		s.must(err)
		if nodes, err := s.api().Nodes(s.t.Context()); err != nil || len(nodes) > 0 || strings.Contains(string(text), "role: worker") {
			s.t.Errorf("left: %v, %v\n%s", nodes, err, text)
		}
	})
}

// TestWorkersJoin adds workers with ha join: one that's in the cluster file, one that isn't, and one without k0s.
func TestWorkersJoin(t *testing.T) {
	const listed, unlisted, bare = "worker-1", "worker-2", "worker-3"
	s := newSite(t, loadBalancer, guide[0], listed, unlisted, bare+":bare")
	file := clusterFile{members: controller(guide[0])}
	s.write(file)
	s.mustInit()
	s.checkControlPlane(1)

	s.says(s.byKubeconfig(haJoin, 0, s.target(bare), "--role=worker"), "Added "+bare+".")
	file.members = append(file.members, worker(listed)...)
	file.members[1].more = []string{`hooks: {apply: {after: ["touch /root/after"]}}`}
	s.write(file)
	s.says(s.haJoin(0, "--dry-run"), listed+": install and start k0s as a worker")
	s.says(s.haJoin(0), "Added "+listed+".")
	s.sh(listed, "test -e /root/after")

	args := []string{s.target(unlisted), "--role=worker"}
	s.killedAt("join-workers: starting", haJoin, args...)
	s.haJoin(0, args...)
	s.checkEntry(unlisted)
	s.checkNoToken(unlisted)
	s.checkNodes(listed, unlisted, bare)
	s.says(s.haJoin(0), "Nothing changed")
	s.says(s.mustInit(), "Nothing changed")
	s.apply(0, "--dry-run", "--exit-code")
}

// protectedPod runs a pod with an emptyDir volume, which a PodDisruptionBudget protects until allow is called.
func (s *site) protectedPod(node string) (allow func()) {
	client, ctx := s.api().Client, s.t.Context()
	meta := metav1.ObjectMeta{Name: "protected", Labels: map[string]string{"app": "protected"}}
	_, err := client.CoreV1().Pods("default").Create(ctx, &corev1.Pod{ObjectMeta: meta, Spec: corev1.PodSpec{
		NodeName: node, Containers: []corev1.Container{{Name: "pause", Image: s.pauseImage(node)}},
		Volumes: []corev1.Volume{{Name: "scratch", VolumeSource: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}}},
	}}, metav1.CreateOptions{})
	s.must(err)
	budgets := client.PolicyV1().PodDisruptionBudgets("default")
	_, err = budgets.Create(ctx, &policyv1.PodDisruptionBudget{ObjectMeta: meta, Spec: policyv1.PodDisruptionBudgetSpec{
		MinAvailable: new(intstr.FromInt32(1)), Selector: &metav1.LabelSelector{MatchLabels: meta.Labels},
	}}, metav1.CreateOptions{})
	s.must(err)
	s.awaitCommand(guide[0], "k0s kubectl get pod protected | grep Running")
	return func() { s.must(budgets.Delete(ctx, meta.Name, metav1.DeleteOptions{})) }
}

// pauseImage returns the name of an image that every Node has.
func (s *site) pauseImage(node string) string {
	image := s.sh(node, `grep -rhoE '[a-z./0-9]+/pause:[0-9.-]+' /run/k0s/*.toml /etc/k0s 2>/dev/null | head -n 1`)
	return cmp.Or(image, "pause")
}

func (s *site) checkSchedulable() {
	s.t.Helper()
	if nodes := s.sh(guide[0], "k0s kubectl get nodes"); strings.Contains(nodes, "SchedulingDisabled") {
		s.t.Errorf("a Node is still cordoned:\n%s", nodes)
	}
}
