//go:build e2e

package e2e

import (
	"os"
	"slices"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/test/lab"
)

// credentials are copies of the user's admin certificate and of a token, as if they had leaked.
type credentials struct {
	s       *site
	configs map[string]*rest.Config
}

func (s *site) keepCredentials() credentials {
	admin, err := clientcmd.BuildConfigFromFlags("", s.path("kubeconfig"))
	s.must(err)
	token := rest.AnonymousClientConfig(admin)
	token.BearerToken = s.sh(guide[0], "k0s kubectl create token default --duration=24h")
	return credentials{s, map[string]*rest.Config{"admin certificate": admin, "token": token}}
}

// check expects that the API accepts the credentials, or that it doesn't. An attacker wouldn't verify the server.
func (c credentials) check(accepted bool) {
	for name, config := range c.configs {
		if config = rest.CopyConfig(config); !accepted {
			config.Insecure, config.CAData = true, nil
		}
		k, err := kube.ConnectTo(config)
		c.s.must(err)
		if _, err := k.Client.Discovery().ServerVersion(); accepted && err != nil || !accepted && !apierrors.IsUnauthorized(err) {
			c.s.t.Errorf("the %s should be accepted: %t, but got %v", name, accepted, err)
		}
		k.Close()
	}
}

// checkRotated checks that a rotation has left nothing behind on the controllers, and that the user's kubeconfig works.
func (s *site) checkRotated(names ...string) {
	for _, name := range names {
		s.sh(name, "! grep rotation /etc/k0s/k0s.yaml && ! ls /var/lib/k0s/pki | grep rotation && ! pgrep -af 'pki/[r]otation'")
	}
	s.sh(names[0], `[ "$(k0s kubectl -n kube-system get cm kube-root-ca.crt extension-apiserver-authentication `+
		`-o jsonpath='{..ca\.crt}{..client-ca-file}' | grep -c BEGIN)" = 2 ]`)
	s.must(s.api().Ready(s.t.Context()))
	s.awaitFinding("")
}

const encryptionConfig = `apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
  - resources: [secrets]
    providers: [{aescbc: {keys: [{name: leaked, secret: MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=}]}}, {identity: {}}]
`

// TestRotate interrupts a rotation, runs other commands during it, and then restores backups from before its end. The cluster
// has dynamic configuration, and encrypts its Secrets. One worker is off during the rotation.
func TestRotate(t *testing.T) {
	const joiner = "cp4"
	s := newSite(t, "guide", joiner, worker1, worker2)
	for _, name := range guide {
		s.must(s.host(name).WriteFile(t.Context(), "/etc/k0s/encryption.yaml", []byte(encryptionConfig), 0o640))
	}
	s.write(clusterFile{members: slices.Concat(controllerWorker(guide[0]), controller(guide[1:]...), worker(worker1, worker2))})
	s.editFile("api: {", "api: {extraArgs: {encryption-provider-config: /etc/k0s/encryption.yaml}, ")
	s.editFile("  k0s:\n", "  k0s:\n    dynamicConfig: true\n")
	s.mustInit()
	s.needsContainers()
	s.awaitFinding("")
	s.sh(guide[0], "k0s kubectl create secret generic precious --from-literal=a=b && k0s token create --role controller >/dev/null")
	s.sh(guide[0], `k0s kubectl apply -f - <<'END'
{apiVersion: v1, kind: Secret, type: kubernetes.io/service-account-token,
  metadata: {name: ci, annotations: {kubernetes.io/service-account.name: default}}}
END`)
	s.backup(0, "--output-file", s.path("before.tar.gz"))
	old := s.keepCredentials()
	s.must(os.Link(s.path("kubeconfig"), s.path("old-kubeconfig"))) // commands replace the file
	s.says(s.ha(haRotate, 0, "finish"), "No rotation")

	s.sh(worker2, "cd /var/lib/k0s && echo precious >kubelet/data && tar -cf /root/retired.tar kubelet.conf kubelet/pki && sync")
	s.must(s.host(worker2).Kill(t.Context()))
	s.awaitFinding(health.HostDown)
	s.killedAt("trust-keys: draining its", haRotate, "start", "--yes", "--encryption-key")
	s.killedAt("switch-keys: restarting k0s", haRotate, "start", "--yes", "--encryption-key")
	s.says(s.run(t.Context(), haStatus, "-f", "cluster.yaml"), "kubectl ha rotate start")
	s.says(s.ha(haRotate, 1, "start", "--encryption-key"), "continued without a host")
	old.check(true)
	s.says(s.ha(haRotate, 3, "finish"), "default/ci", worker2)
	s.says(s.status(1, "--kubeconfig", s.path("old-kubeconfig")), "3/3 ready", "the old keys still work")

	// Two controllers die. One of them is replaced.
	s.backup(0, "--output-file", s.path("during.tar.gz"))
	lost := s.loseQuorum(guide, guide[0])
	s.recoverFrom(guide[0], lost)
	s.replace(lost...)
	s.mustInit()
	s.ha(haEject, 0, guide[2], "--replace-with", s.target(joiner))
	left := []string{guide[0], guide[1], joiner}
	s.ha(haReboot, 0, guide[1])
	old.check(true)

	s.sh(guide[0], "k0s kubectl delete secret ci")
	s.killedAt("drop-keys: restarting k0s", haRotate, "finish", "--yes", "--restart-workloads", "--allow-outdated")
	const block = " INPUT -i lo -p tcp --dport 10250 -j REJECT"
	s.sh(worker1, "iptables -I"+block)
	s.says(s.ha(haRotate, 1, "finish"), "retired keys on its kubelet")
	s.sh(worker1, "iptables -D"+block)
	s.says(s.ha(haRotate, 0, "finish"), worker2, "kubectl ha apply")
	old.check(false)
	keepsData := on("grep precious /var/lib/k0s/kubelet/data", worker2)
	s.survive(incident{finding: health.KubeletOutdated, cause: each((*lab.Host).Start, worker2), then: keepsData})
	s.checkRotated(left...)

	// It has its retired certificate again, but this time no Node with its address shows that it's honest.
	retire := func(files string) {
		s.sh(worker2, "systemctl stop k0sworker && tar -xf /root/retired.tar -C /var/lib/k0s "+files+" && systemctl start k0sworker")
		s.sh(joiner, "k0s kubectl delete node "+worker2)
	}
	retire("kubelet.conf kubelet/pki")
	s.says(s.apply(1), "hostname: "+worker2)
	access := "ssh: {address: " + s.host(worker2).Address().String() + ","
	s.editFile(access, "hostname: "+worker2+"\n      "+access)
	s.killedAt("restart-kubelets", haApply, "--yes")
	s.apply(0)
	s.awaitFinding("")

	// Now it has the present CA, but its retired certificate proves nothing at all. So it has to join again.
	s.survive(incident{finding: health.KubeletOutdated, cause: func(*site) { retire("kubelet/pki") }, then: keepsData})
	s.sh(joiner, "k0s kubectl get secret precious && ! grep leaked /etc/k0s/encryption.yaml && ! k0s token list | grep controller")

	for _, backup := range []string{"during.tar.gz", "before.tar.gz"} {
		s.says(s.ha(haRecover, 0, "--from-backup", s.path(backup), replaceLab), "brings them back")
		s.sh(joiner, "k0s kubectl get secret precious")
		if old.check(true); backup == "during.tar.gz" {
			s.keepSnapshot(health.Rotation)
		}
	}
	s.checkRotated(left...)
}

// TestRotateWithFailedBalancers aborts a rotation while one load balancer is down, and the other has a half-written certificate.
func TestRotateWithFailedBalancers(t *testing.T) {
	s := newSite(t, "guide", secondBalancer)
	s.write(clusterFile{members: controller(guide...), balancers: []string{loadBalancer, secondBalancer}, address: s.virtualAddress()})
	s.mustInit()
	old := s.keepCredentials()
	s.sh(loadBalancer, "cp "+haproxy.DefaultCAFile+" /root/old.crt")
	s.ha(haRotate, 0, "start")
	retired := s.keepCredentials()

	s.sh(loadBalancer, "cp /root/old.crt "+haproxy.DefaultCAFile)
	s.must(s.host(secondBalancer).Kill(t.Context()))
	s.says(s.ha(haRotate, 1, "abort"), "--allow-outdated")
	s.ha(haRotate, 0, "abort", "--allow-outdated")
	old.check(true)
	retired.check(false)

	s.must(s.host(secondBalancer).Start(t.Context()))
	s.says(s.status(1), "kubectl ha apply")
	s.apply(0)
	s.checkRotated(guide...)
}
