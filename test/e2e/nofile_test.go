//go:build e2e

package e2e

import (
	"os"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// byKubeconfig runs a plugin without a cluster file, and checks the exit code. The plugin has to find the control plane through
// the kubeconfig.
func (s *site) byKubeconfig(plugin string, code int, args ...string) result {
	s.t.Helper()
	r := s.run(s.t.Context(), plugin, append([]string{"--kubeconfig", s.path("kubeconfig"), "--ssh-key", s.KeyPath()}, args...)...)
	s.t.Logf("%s %s: exit code %d after %s\n%s%s", plugin, strings.Join(args, " "), r.code, r.took.Round(time.Millisecond), r.stderr, r.stdout)
	if r.code != code {
		s.t.Fatalf("exit code %d, want %d", r.code, code)
	}
	return r
}

// withoutAFile removes cp5 and adds it again without a cluster file. The commands only have the kubeconfig, and the ConfigMap
// kubectl-ha that ha-init and ha-join wrote.
func (s *site) withoutAFile() {
	all := append(slices.Clone(guide), "cp4", "cp5")
	joiner := s.host("cp5").Address().String()
	file, err := os.ReadFile(s.path("cluster.yaml"))
	if err != nil {
		s.t.Fatal(err)
	}
	s.checkNote(all...)

	s.byKubeconfig(haEject, 0, "cp5", "--yes", "--skip-snapshot")
	s.checkServers(loadBalancer, all[:4]...)
	s.checkNote(all[:4]...)

	maps := s.api().Client.CoreV1().ConfigMaps(metav1.NamespaceSystem)
	if err := maps.Delete(s.t.Context(), kube.ConfigMapName, metav1.DeleteOptions{}); err != nil {
		s.t.Fatal(err)
	}
	for _, args := range [][]string{{haJoin, joiner}, {haEject, "cp4", "--yes"}} {
		if r := s.byKubeconfig(args[0], 1, args[1:]...); !strings.Contains(r.stderr, "pass -f FILE or --lb") {
			s.t.Error("the error must name the flags that help")
		}
	}
	dry := s.byKubeconfig(haJoin, 0, "root@"+joiner, "--lb", "root@"+s.host(loadBalancer).Address().String(), "--dry-run=client")
	if !strings.Contains(dry.stdout, "cp5: write k0s.yaml") || !strings.Contains(dry.stdout, "Nothing changed") {
		s.t.Error("a dry run must show the join")
	}
	// A command with a cluster file creates the ConfigMap again.
	s.write(clusterFile{members: controller(all[:4]...)})
	s.haJoin(0)
	s.checkNote(all[:4]...)
	if err := os.WriteFile(s.path("cluster.yaml"), file, 0o600); err != nil {
		s.t.Fatal(err)
	}

	// Someone else could have changed the ConfigMap, so its content isn't trusted.
	note, err := s.api().Note(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Setenv("LAB_SECRET", "hunter2")
	s.writeNote(strings.Replace(note, "user: root", `user: "${LAB_SECRET:-root}"`, 1))
	if r := s.byKubeconfig(haJoin, 1, "root@"+joiner); !strings.Contains(r.stderr, kube.ConfigMapName+":") || strings.Contains(r.stderr, "hunter2") {
		s.t.Error("ha-join must refuse a variable, and not expand it")
	}
	s.writeNote(strings.ReplaceAll(note, "- role: controller\n", "- role: controller\n      installFlags: [--labels=from=configmap]\n"))

	// ha-join copies k0s from a controller, because there's no other source.
	s.sh("cp5", "rm /usr/local/bin/k0s")
	unreachable := guide[1]
	s.must(s.RestoreFiles(s.t.Context()))
	s.sh(unreachable, "systemctl stop ssh.socket ssh 2>/dev/null; ! ss -ltn | grep -q ':22 '")
	r := s.byKubeconfig(haJoin, 0, "root@"+joiner)
	s.sh(unreachable, "systemctl start ssh")
	if !strings.Contains(r.stderr, s.host(unreachable).Address().String()) || !strings.Contains(r.stderr, "its API server reports ready") {
		s.t.Error("the output must name the unreachable controller")
	}
	s.checkServers(loadBalancer, all...)
	s.checkControlPlane(5)
	s.checkNote(all...)
	const checksum = "sha256sum /usr/local/bin/k0s"
	if got, want := s.sh("cp5", checksum), s.sh(guide[0], checksum); got != want {
		s.t.Errorf("the new controller has another k0s: %s, want %s", got, want)
	}
	if unit := s.sh("cp5", "systemctl cat k0scontroller"); strings.Contains(unit, "from=configmap") {
		s.t.Errorf("k0s runs with a flag from the ConfigMap: %s", unit)
	}
	if r := s.byKubeconfig(haJoin, 0, "root@"+joiner); !strings.Contains(r.stdout, "Nothing changed") {
		s.t.Error("a second run must change nothing")
	}
	secrets, err := s.api().Client.CoreV1().Secrets(metav1.NamespaceSystem).List(s.t.Context(), metav1.ListOptions{})
	if err != nil {
		s.t.Fatal(err)
	}
	for _, secret := range secrets.Items {
		if secret.Type == corev1.SecretTypeBootstrapToken {
			s.t.Errorf("the bootstrap token %s still exists: %s", secret.Name, secret.Data["description"])
		}
	}
	if token := s.sh("cp5", "cat /etc/k0s/kubectl-ha.token"); !strings.HasPrefix(token, "#") {
		s.t.Error("the join token is still on the host")
	}
	if now, err := os.ReadFile(s.path("cluster.yaml")); err != nil || string(now) != string(file) {
		s.t.Errorf("the cluster file was changed without -f: %v\n%s", err, now)
	}
}

func (s *site) writeNote(text string) {
	s.t.Helper()
	if err := s.api().WriteNote(s.t.Context(), kube.ConfigMap{File: text}); err != nil {
		s.t.Fatal(err)
	}
}

// checkNote checks that the ConfigMap kubectl-ha contains exactly these controllers, and the load balancer.
func (s *site) checkNote(names ...string) {
	s.t.Helper()
	note, err := s.api().Note(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	for _, h := range s.Hosts() {
		wanted := slices.Contains(names, h.Name()) || h.Name() == loadBalancer
		if noted := strings.Contains(note, "address: "+h.Address().String()+"\n"); noted != wanted {
			s.t.Errorf("the ConfigMap contains %s: %v, want %v:\n%s", h.Name(), noted, wanted, note)
		}
	}
	if strings.Contains(note, s.KeyPath()) {
		s.t.Errorf("the ConfigMap contains a path of this machine:\n%s", note)
	}
}
