//go:build e2e && bench

package e2e

import (
	"crypto/rand"
	"crypto/rsa"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/util/keyutil"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/pki"
)

// apiUser runs test/lab/apiuser on a worker, and registers its aggregated API. The lab has no kube-proxy, so they use the
// hosts' addresses.
const apiUser = `{apiVersion: apps/v1, kind: Deployment, metadata: {name: apiuser}, spec: {selector: {matchLabels: {app: apiuser}}, template: {
  metadata: {labels: {app: apiuser}},
  spec: {
    securityContext: {runAsUser: 0}, # the pause image has a user that can't write the results
    nodeName: %[1]s, hostNetwork: true, volumes: [{name: lab, hostPath: {path: /srv/apiuser}}],
    containers: [{
      name: apiuser, image: "%[3]s", command: [/lab/apiuser, "https://%[4]s:6443", /lab/results],
      readinessProbe: {tcpSocket: {port: 8443}, periodSeconds: 2}, volumeMounts: [{name: lab, mountPath: /lab}]}]}}}}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: apiuser, namespace: kube-system},
  roleRef: {kind: Role, name: extension-apiserver-authentication-reader}, subjects: [{kind: ServiceAccount, name: default, namespace: default}]}
---
{apiVersion: v1, kind: Service, metadata: {name: apiuser}, spec: {type: ExternalName, externalName: "%[2]s"}}
---
{apiVersion: apiregistration.k8s.io/v1, kind: APIService, metadata: {name: v1.lab.example.com}, spec: {
  group: lab.example.com, version: v1, groupPriorityMinimum: 100, versionPriority: 100, insecureSkipTLSVerify: true,
  service: {namespace: default, name: apiuser, port: 8443}}}`

// TestBenchRotate replaces all keys twice, and then begins a third rotation and goes back. The last two have the user's own
// CAs. The load's clients get the kubeconfig from before each command.
func TestBenchRotate(t *testing.T) {
	workers := []string{worker1, worker2}
	s := newSite(t, append([]string{"guide", secondBalancer}, workers...)...)
	s.write(clusterFile{
		members:   slices.Concat(controller(guide[:2]...), controllerWorker(guide[2]), worker(workers...)),
		balancers: []string{loadBalancer, secondBalancer}, address: s.virtualAddress(), more: []string{s.askForSyncer("")},
	})
	s.mustInit()
	s.needsContainers()
	s.deployAPIUser()
	s.checkUpdated()
	sent := 0
	underLoad := func(act func()) { sent += s.underLoadAt(s.virtualAddress(), act).Requests }
	for _, flags := range [][]string{nil, s.supplyCA("acme")} {
		old := s.keepCredentials()
		underLoad(func() { s.rotate(2, "start", flags...) })
		old.check(true)
		s.checkWhatBlocksFinish()
		underLoad(func() { s.rotate(1, "finish", "--restart-workloads") })
		old.check(false)
		s.checkRotated(guide...)
	}
	s.says(s.ha(haRotate, 3, "start"), "--ca-dir")

	// Only clients with the old keys outlast both commands.
	old, aborted := s.keepCredentials(), credentials{}
	underLoad(func() {
		s.rotate(2, "start", s.supplyCA("acme 2")...)
		aborted = s.keepCredentials()
		s.rotate(2, "abort")
	})
	old.check(true)
	aborted.check(false)
	s.checkRotated(guide...)

	t.Logf("the pod's calls: %s", s.sh(worker1, "sort /srv/apiuser/results | uniq -c"))
	s.sh(worker1, "! grep -vx ok /srv/apiuser/results")
	if t.Logf("%d requests in all", sent); sent < 20_000 {
		t.Error("that's too few")
	}
}

// checkWhatBlocksFinish tries to finish with an outdated pod, with a Node that isn't in the file, and against a budget.
func (s *site) checkWhatBlocksFinish() {
	s.says(s.status(0, "-f", "cluster.yaml"), "default/apiuser-")
	complete, err := os.ReadFile(s.path("cluster.yaml"))
	s.must(err)
	_, err = config.RemoveHost(s.path("cluster.yaml"), s.ssh("root", worker2))
	s.must(err)
	s.says(s.ha(haRotate, 3, "finish"), "default/apiuser-", "--restart-workloads", worker2)
	s.must(os.WriteFile(s.path("cluster.yaml"), complete, 0o600))

	s.sh(guide[0], "k0s kubectl create pdb apiuser --selector=app=apiuser --min-available=1")
	s.awaitCommand(guide[0], "k0s kubectl get pdb apiuser -o yaml | grep observedGeneration")
	s.says(s.ha(haRotate, 1, "finish", "--restart-workloads", "--timeout=15s"), "disruption budget")
	s.sh(guide[0], "k0s kubectl delete pdb apiuser")
}

func (s *site) deployAPIUser() {
	program, err := os.Open(bin + "/apiuser")
	s.must(err)
	defer program.Close()
	_, err = s.host(worker1).Exec(s.t.Context(), "install -D -m 755 /dev/stdin /srv/apiuser/apiuser", program)
	s.must(err)
	objects := fmt.Sprintf(apiUser, worker1, s.host(worker1).Address(), s.pauseImage(worker1), s.virtualAddress())
	s.sh(guide[0], "k0s kubectl apply -f - <<'END'\n"+objects+"\nEND")
	s.checkKeyUsers()
	s.sh(worker1, ": >/srv/apiuser/results")
}

// supplyCA creates a Kubernetes CA of the user's own, and returns the flags for it.
func (s *site) supplyCA(name string) []string {
	signer, err := rsa.GenerateKey(rand.Reader, 2048)
	s.must(err)
	key, err := keyutil.MarshalPrivateKeyToPEM(signer)
	s.must(err)
	certificate, err := pki.NewAuthority(name, key, time.Now(), 10*365*24*time.Hour)
	s.must(err)
	folder := s.t.TempDir()
	s.must(os.WriteFile(folder+"/ca.key", key, 0o600))
	s.must(os.WriteFile(folder+"/ca.crt", certificate, 0o600))
	return []string{"--ca-dir", folder}
}

// rotate runs a subcommand with a number of phases. Each one restarts all controllers. The command is paused while the test
// checks the result of a phase, so a later step can't repair that.
func (s *site) rotate(phases int, subcommand string, flags ...string) {
	previous, checked := "", 0
	r := s.follow(haRotate, func(moment string) bool {
		if step, _, _ := strings.Cut(moment, ":"); step != previous {
			if previous == "verify-kubelets" {
				s.checkKeyUsers()
				checked++
			}
			s.t.Log(time.Now().Format(time.TimeOnly), step)
			previous = step
		}
		return false
	}, append([]string{subcommand, "--yes"}, flags...)...)
	if r.code != 0 || checked != phases {
		s.t.Fatalf("exit code %d after %d of %d phases", r.code, checked, phases)
	}
	s.checkKeyUsers()
	s.setMaintenance(guide[1]) // the syncer has to undo that
	s.awaitState(guide[1], "UP")
	s.checkUpdated()
}

// checkKeyUsers checks kubectl logs and the aggregated API on each API server.
func (s *site) checkKeyUsers() {
	start := time.Now()
	for _, name := range guide {
		s.awaitCommand(name, "k0s kubectl logs deployment/apiuser | grep started")
		s.awaitCommand(name, "k0s kubectl get --raw /apis/lab.example.com/v1 | grep APIResourceList")
	}
	s.t.Logf("checked kubectl logs and the aggregated API in %.1f s", time.Since(start).Seconds())
}
