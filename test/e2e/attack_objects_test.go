//go:build e2e

package e2e

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kubectl-ha/kubectl-ha/manifests"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// TestAttacksFromObjects plays an attacker that can write the ConfigMap kubectl-ha, and one that is root on a worker.
func TestAttacksFromObjects(t *testing.T) {
	const evil, victim, dataDir = "worker-1", "worker-2", "/var/lib/k0s/custom"
	first := guide[0]
	s := newSite(t, first, evil, victim, "haproxy:haproxy")
	file := clusterFile{
		members: append(controllerWorker(first), worker(evil, victim)...),
		more:    []string{"stats: {disabled: true}", s.askForSyncer("")},
	}
	file.members[0].more = []string{"dataDir: " + dataDir}
	s.write(file)
	s.sh(first, "mkdir -p /var/lib/k0s/images "+dataDir+" && cp -r /var/lib/k0s/images "+dataDir) // for the pods
	s.mustInit()
	saved, err := s.api().SavedFile(t.Context())
	s.must(err)
	address := func(name string) string { return s.host(name).Address().String() }
	run := func(name string, f func(s *site)) {
		t.Run(name, func(t *testing.T) {
			s := s.in(t)
			defer s.writeConfigMap(saved)
			f(s)
		})
	}
	forge := func(s *site, pairs ...string) {
		forged := strings.NewReplacer(pairs...).Replace(saved)
		if forged == saved {
			s.t.Fatalf("the ConfigMap doesn't contain %q:\n%s", pairs[0], saved)
		}
		s.writeConfigMap(forged)
	}
	status := func(s *site) result {
		r := s.run(s.t.Context(), haStatus, "--kubeconfig", s.path("kubeconfig"), "--ssh-key", s.KeyPath(),
			"--request-timeout=30s")
		s.t.Logf("ha status: exit code %d\n%s%s", r.code, r.stderr, r.stdout)
		return r
	}
	const kubelet = "k0s kubectl --kubeconfig /var/lib/k0s/kubelet.conf "

	run("virtualIPs", func(s *site) {
		cluster, _, _ := strings.Cut(saved, "  k0s:")
		cluster, _, _ = strings.Cut(cluster, "---")
		s.writeConfigMap(cluster + "  k0s: {config: {spec: {network: {controlPlaneLoadBalancing: {enabled: true, " +
			`keepalived: {vrrpInstances: [{virtualIPs: ["fd00::1%x;id>marker"]}]}}}}}}` + "\n")
		s.says(status(s), "1/1")
		if found := s.sh(first, "ls /root/marker /marker 2>/dev/null || true"); found != "" {
			s.t.Errorf("the ConfigMap ran a command: %s exists", found)
		}
	})
	run("ssh.address", func(s *site) {
		forge(s, "      ssh:\n        address: "+address(first)+"\n",
			"      privateAddress: "+address(first)+"\n      ssh:\n        address: "+address(victim)+"\n")
		s.says(status(s), "isn't a controller")
		forge(s, "        address: "+address(loadBalancer)+"\n", "        address: "+address(victim)+"\n")
		s.says(status(s), "no HAProxy that's configured for this cluster")
	})
	run("a worker poses as another host", func(s *site) {
		s.sh(evil, "hostname "+victim)
		defer s.sh(evil, "hostname "+evil)
		s.says(s.eject(0, address(evil), "--dry-run", "--force", "--delete-emptydir-data"), "cordon "+evil)
	})
	run("control-plane label", func(s *site) {
		s.sh(evil, kubelet+"label node "+evil+" "+kube.ControlPlaneLabel+"="+kube.ControlPlaneRole)
		s.sh(evil, kubelet+"label node "+evil+" "+kube.SyncerNodeLabel+"=true 2>&1 | grep -i forbidden")
		s.says(s.eject(0, evil, "--dry-run", "--force", "--delete-emptydir-data"), "cordon "+evil)
		pods := s.api().Client.CoreV1().Pods(manifests.Namespace)
		s.must(pods.DeleteCollection(s.t.Context(), *metav1.NewDeleteOptions(0), metav1.ListOptions{}))
		s.awaitCommand(first, "k0s kubectl --data-dir "+dataDir+" -n "+manifests.Namespace+
			" get pods -o 'jsonpath={.items[*].spec.nodeName}' | grep -x '"+first+" "+first+"'")
	})
	file.members = file.members[:1] // now only the Nodes lead to the workers
	s.write(file)
	run("a Node copies another one", func(s *site) {
		s.sh(evil, "systemctl stop k0sworker")
		id := func(name string) string { return s.sh(name, "cat /etc/machine-id") }
		s.sh(evil, kubelet+"get node "+evil+" -o json | sed 's/"+address(evil)+"/"+address(victim)+"/; s/"+id(evil)+"/"+
			id(victim)+"/' | "+kubelet+"replace --raw /api/v1/nodes/"+evil+"/status -f -")
		s.byKubeconfig(haEject, 0, evil, "--yes", "--skip-drain", "--allow-unreachable")
		s.sh(victim, "systemctl is-active k0sworker && test -e /var/lib/k0s/kubelet.conf")
		if _, err := s.api().Node(s.t.Context(), victim); err != nil {
			s.t.Error(err)
		}
	})
	run("a worker has another dataDir, and becomes a controller", func(s *site) {
		s.keepPodNetwork(victim)
		s.byKubeconfig(haEject, 0, victim, "--yes", "--skip-drain")
		s.checkClean(victim)
		s.restorePodNetwork(victim)
		s.byKubeconfig(haJoin, 0, "root@"+address(victim))
		s.sh(victim, "test -e "+dataDir+"/pki/ca.crt")
		if n, err := s.api().Node(s.t.Context(), victim); err != nil || !n.MayRunSyncer {
			s.t.Errorf("the syncer can't run on the new controller: %v", err)
		}
	})
}
