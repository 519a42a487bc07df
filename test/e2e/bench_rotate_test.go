//go:build e2e && bench

package e2e

import (
	"fmt"
	"os"
	"slices"
	"testing"
)

// apiUser runs test/lab/apiuser on a worker, and registers its aggregated API. The lab has no kube-proxy, so they use the
// hosts' addresses.
const apiUser = `{apiVersion: apps/v1, kind: Deployment, metadata: {name: apiuser}, spec: {selector: {matchLabels: {app: apiuser}}, template: {
  metadata: {labels: {app: apiuser}},
  spec: {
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

// TestBenchRotate replaces all keys twice, and then begins a third rotation and goes back. The load's clients get the
// kubeconfig from before each command.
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
	rotate := func(args ...string) {
		sent += s.underLoadAt(s.virtualAddress(), func() { s.ha(haRotate, 0, args...) }).Requests
		s.checkKeyUsers()
	}
	for range 2 {
		old := s.keepCredentials()
		rotate("start")
		old.check(true)
		s.says(s.status(0, "-f", "cluster.yaml"), "default/apiuser-")
		s.says(s.ha(haRotate, 3, "finish"), "default/apiuser-", "--restart-workloads")
		rotate("finish", "--restart-workloads")
		old.check(false)
		s.checkRotated(guide...)
	}

	// Only clients with the old keys outlast both commands.
	old, aborted := s.keepCredentials(), credentials{}
	sent += s.underLoadAt(s.virtualAddress(), func() {
		s.ha(haRotate, 0, "start")
		aborted = s.keepCredentials()
		s.ha(haRotate, 0, "abort")
	}).Requests
	s.checkKeyUsers()
	old.check(true)
	aborted.check(false)
	s.checkRotated(guide...)

	t.Logf("the pod's calls: %s", s.sh(worker1, "sort /srv/apiuser/results | uniq -c"))
	s.sh(worker1, "! grep -vx ok /srv/apiuser/results")
	if t.Logf("%d requests in all", sent); sent < 20_000 {
		t.Error("that's too few")
	}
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

// checkKeyUsers checks kubectl logs and the aggregated API on each API server, and that the syncer repairs HAProxy.
func (s *site) checkKeyUsers() {
	for _, name := range guide {
		s.awaitCommand(name, "k0s kubectl logs deployment/apiuser | grep started")
		s.awaitCommand(name, "k0s kubectl get --raw /apis/lab.example.com/v1 | grep APIResourceList")
	}
	s.setMaintenance(guide[1])
	s.awaitState(guide[1], "UP")
	s.checkUpdated()
}
