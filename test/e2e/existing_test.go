//go:build e2e

package e2e

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// TestASingleControllerBecomesHighlyAvailable starts with a controller that has no externalAddress, and runs without konnectivity.
func TestASingleControllerBecomesHighlyAvailable(t *testing.T) {
	t.Parallel()
	s := newSite(t, "guide", "worker-1", "worker-2")
	s.startByHand(guide[0], "", "", "--disable-components=konnectivity-server")
	s.workerByHand("worker-1", guide[0])
	s.workerByHand("worker-2", guide[0]) // not in the cluster file
	before, err := s.direct(guide[0])
	if err != nil {
		t.Fatal(err)
	}
	deployment, err := before.Client.AppsV1().Deployments("default").Create(t.Context(), demoDeployment(), metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}

	kubeconfig, err := s.directKubeconfig(guide[0])
	if err != nil {
		t.Fatal(err)
	}
	s.startKubeProxy("worker-1", kubeconfig)
	s.askFromInside("worker-1", guide[0])

	s.write(clusterFile{members: append(controllerWorker(guide...), worker("worker-1")...)})
	s.editFile("--disable-components=", "--disable-components=konnectivity-server,")
	if r := s.haInit(); r.code != 3 || !strings.Contains(r.stderr, "--yes") {
		t.Errorf("ha init must ask before it restarts the controller: exit code %d\n%s", r.code, r.stderr)
	}
	r := s.mustInit("--yes")
	if !strings.Contains(r.stderr, "worker worker-2 isn't in the cluster file") {
		t.Errorf("ha init must warn about a worker that isn't in the cluster file")
	}
	s.checkControlPlane(3)
	s.checkBackends(loadBalancer, map[string]string{"kubeAPI_backend": "6443", "controllerJoinAPI_backend": "9443"}, guide...)
	if ports := s.sh(loadBalancer, "ss -Hltn"); strings.Contains(ports, ":8132 ") {
		t.Errorf("HAProxy must not listen on konnectivity's port: %s", ports)
	}

	after := s.api()
	kept, err := after.Client.AppsV1().Deployments("default").Get(t.Context(), deployment.Name, metav1.GetOptions{})
	if err != nil || kept.UID != deployment.UID {
		t.Errorf("the Deployment must still exist: %v, %v", kept, err)
	}
	s.checkService(s.lbAddress())
	s.eventually("kube-proxy uses the load balancer", func(context.Context) error {
		if leads := s.leadsTo("worker-1"); leads != s.lbAddress()+":6443" {
			return fmt.Errorf("it uses %q", leads)
		}
		return nil
	})
	s.askFromInside("worker-1", guide[0])
	s.checkKubelet("worker-1", s.lbAddress())
	if copied := s.sh(guide[0], "cat /etc/k0s/k0s.yaml.kubectl-ha-backup"); !strings.HasPrefix(copied, "# written by hand") {
		t.Errorf("the backup must contain the user's k0s.yaml: %s", copied)
	}
	s.eventually("worker-1 is ready", func(ctx context.Context) error {
		nodes, err := after.Nodes(ctx)
		for _, n := range nodes {
			if n.Name == "worker-1" && n.Ready {
				return nil
			}
		}
		return fmt.Errorf("worker-1 isn't ready: %+v, %w", nodes, err)
	})
	if again := s.mustInit(); !strings.Contains(again.stdout, "Nothing changed") {
		t.Errorf("a second run must change nothing: %s", again.stdout)
	}
}

// editFile replaces a text in cluster.yaml.
func (s *site) editFile(before, after string) {
	s.t.Helper()
	text, err := os.ReadFile(s.path("cluster.yaml"))
	s.must(err)
	s.must(os.WriteFile(s.path("cluster.yaml"), []byte(strings.ReplaceAll(string(text), before, after)), 0o600))
}

// checkService waits until the Service kubernetes.default points at this address, and nowhere else.
func (s *site) checkService(address string) {
	s.t.Helper()
	s.eventually("kubernetes.default points at "+address, func(ctx context.Context) error {
		slices, err := s.api().Client.DiscoveryV1().EndpointSlices("default").List(ctx,
			metav1.ListOptions{LabelSelector: "kubernetes.io/service-name=kubernetes"})
		if err != nil {
			return err
		}
		var addresses []string
		for _, slice := range slices.Items {
			for _, endpoint := range slice.Endpoints {
				addresses = append(addresses, endpoint.Addresses...)
			}
		}
		if !sameSet(addresses, []string{address}) {
			return fmt.Errorf("it points at %q", addresses)
		}
		return nil
	})
}

// checkKubelet checks the address at which a worker's kubelet connects to the API.
func (s *site) checkKubelet(name, address string) {
	s.t.Helper()
	if server := s.sh(name, "grep server: /var/lib/k0s/kubelet.conf"); !strings.Contains(server, address) {
		s.t.Errorf("the kubelet of %s connects to %s, not to %s", name, server, address)
	}
}

func demoDeployment() *appsv1.Deployment {
	labels := map[string]string{"app": "kept"}
	replicas := int32(1)
	return &appsv1.Deployment{
		ObjectMeta: metav1.ObjectMeta{Name: "kept"},
		Spec: appsv1.DeploymentSpec{
			Replicas: &replicas,
			Selector: &metav1.LabelSelector{MatchLabels: labels},
			Template: corev1.PodTemplateSpec{
				ObjectMeta: metav1.ObjectMeta{Labels: labels},
				Spec:       corev1.PodSpec{Containers: []corev1.Container{{Name: "pause", Image: "registry.invalid/pause"}}},
			},
		},
	}
}

// TestAClusterMadeByOtherMeansIsAdopted starts with three controllers and an HAProxy that were set up like in the guide. ha init
// may only add what's missing. Meanwhile, no connection may be refused.
func TestAClusterMadeByOtherMeansIsAdopted(t *testing.T) {
	t.Parallel()
	s := newSite(t, guide[0], guide[1], guide[2], "haproxy:haproxy")
	users := s.guideHAProxy()
	s.startByHand(guide[0], s.lbAddress(), "")
	for _, name := range guide[1:] {
		s.startByHand(name, s.lbAddress(), s.sh(guide[0], "k0s token create --role controller --expiry 10m"))
	}
	pids := func() string {
		var all string
		for _, name := range guide {
			all += s.sh(name, "systemctl show -p MainPID k0scontroller")
		}
		return all
	}
	before := pids()
	s.write(clusterFile{members: controllerWorker(guide...)})

	refused := s.haInit()
	if refused.code != 3 || !strings.Contains(refused.stderr, "--adopt-haproxy") || !strings.Contains(refused.stderr, "\n-    server "+guide[0]) {
		t.Errorf("without a terminal, ha init must refuse to take over HAProxy, and show a diff: exit code %d\n%s", refused.code, refused.stderr)
	}

	dialer := &tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}} //nolint:gosec // only checks whether the server responds
	l := newLoad(t, func(ctx context.Context) error {
		conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(s.lbAddress(), "6443"))
		if err != nil {
			return err
		}
		return conn.Close()
	})
	s.mustInit("--adopt-haproxy")
	tried, failed := l.end()
	t.Logf("%d new connections while ha init took over HAProxy, %d failed", tried, len(failed))
	if tried < 20 || len(failed) > 0 {
		t.Errorf("connections: %d tried, failed: %q", tried, failed)
	}
	if after := pids(); after != before {
		t.Errorf("k0s was restarted: before %s, after %s", before, after)
	}
	s.checkControlPlane(3)
	s.checkServers(loadBalancer, guide...)
	cfg := s.sh(loadBalancer, "cat /etc/haproxy/haproxy.cfg")
	for _, kept := range []string{"# Fronends", "# Backends", "listen stats\n    bind *:9000", "maxconn     4000"} {
		if !strings.Contains(cfg, kept) {
			t.Errorf("the user's %q is missing:\n%s", kept, cfg)
		}
	}
	if strings.Count(cfg, "bind :6443") != 1 || strings.Count(cfg, "\nbackend kubeAPI_backend\n") != 1 {
		t.Errorf("the user's sections must be replaced:\n%s", cfg)
	}
	if backup := s.sh(loadBalancer, "cat /etc/haproxy/haproxy.cfg?*backup*"); backup != strings.TrimSuffix(users, "\n") {
		t.Errorf("the backup differs from the user's file:\n%s", backup)
	}
	if again := s.mustInit(); !strings.Contains(again.stdout, "Nothing changed") {
		t.Errorf("a second run must change nothing: %s", again.stdout)
	}
}
