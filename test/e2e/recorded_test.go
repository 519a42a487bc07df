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

// byKubeconfig runs a plugin without -f, and checks the exit code. The plugin has to use the cluster file that ha init has
// recorded in the kubeconfig.
func (s *site) byKubeconfig(plugin string, code int, args ...string) result {
	s.t.Helper()
	r := s.run(s.t.Context(), plugin, append([]string{"--kubeconfig", s.path("kubeconfig")}, args...)...)
	s.t.Logf("%s %s: exit code %d after %s\n%s%s", plugin, strings.Join(args, " "), r.code, r.took.Round(time.Millisecond), r.stderr, r.stdout)
	if r.code != code {
		s.t.Fatalf("exit code %d, want %d", r.code, code)
	}
	return r
}

// withRecordedFile removes cp5 and adds it again without -f.
func (s *site) withRecordedFile() {
	all := append(slices.Clone(guide), "cp4", "cp5")
	s.checkConfigMap(all...)

	// A restored copy has the same CA. No API responds at its address.
	kubeconfig, err := os.ReadFile(s.path("kubeconfig"))
	s.must(err)
	ofCopy := strings.Replace(string(kubeconfig), "https://"+s.lbAddress(), "https://192.0.2.1", 1)
	s.must(os.WriteFile(s.path("copy"), []byte(ofCopy), 0o600))
	s.byKubeconfig(haEject, 3, "cp5", "--yes", "--skip-snapshot", "--kubeconfig", s.path("copy"))
	s.must(os.Rename(s.path("cluster.yaml"), s.path("moved.yaml")))
	s.says(s.byKubeconfig(haEject, 2, "cp5", "--yes", "--skip-snapshot"), "-f FILE")
	s.must(os.Rename(s.path("moved.yaml"), s.path("cluster.yaml")))
	s.checkServers(loadBalancer, all...)

	s.says(s.byKubeconfig(haEject, 0, "cp5", "--yes", "--skip-snapshot"), s.path("cluster.yaml"))
	s.checkServers(loadBalancer, all[:4]...)
	s.checkConfigMap(all[:4]...)
	if file, err := os.ReadFile(s.path("cluster.yaml")); err != nil || string(file) != s.textOf(all[:4]...) {
		s.t.Errorf("the cluster file must no longer list cp5: %v\n%s", err, file)
	}

	// Only ha status needs the ConfigMap to find the load balancer, and ha join creates the ConfigMap again.
	s.must(s.api().ConfigMaps().Delete(s.t.Context(), kube.ConfigMapName, metav1.DeleteOptions{}))
	s.must(s.RestoreFiles(s.t.Context()))
	s.byKubeconfig(haJoin, 0, s.target("cp5"))
	s.checkServers(loadBalancer, all...)
	s.checkControlPlane(5)
	s.checkConfigMap(all...)
	s.checkEntry("cp5")
	s.says(s.byKubeconfig(haJoin, 0), "Nothing changed")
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
}

func (s *site) writeConfigMap(text string) {
	s.t.Helper()
	if err := s.api().WriteConfigMap(s.t.Context(), kube.ConfigMap{File: text}); err != nil {
		s.t.Fatal(err)
	}
}

// checkConfigMap checks that the ConfigMap kubectl-ha contains exactly these controllers, and the load balancer.
func (s *site) checkConfigMap(names ...string) {
	s.t.Helper()
	saved, err := s.api().SavedFile(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	for _, h := range s.Hosts() {
		wanted := slices.Contains(names, h.Name()) || h.Name() == loadBalancer
		if listed := strings.Contains(saved, "address: "+h.Address().String()+"\n"); listed != wanted {
			s.t.Errorf("the ConfigMap contains %s: %v, want %v:\n%s", h.Name(), listed, wanted, saved)
		}
	}
	if strings.Contains(saved, s.KeyPath()) {
		s.t.Errorf("the ConfigMap contains a path of this machine:\n%s", saved)
	}
}
