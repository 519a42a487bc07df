//go:build e2e && bench

package e2e

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/test/apiload"
)

// TestBenchApply makes one edit, as a pull request would: a new version, a changed flag, one controller replaced, a
// worker added and another removed.
func TestBenchApply(t *testing.T) {
	const requests, newController, oldWorker, newWorker = 20_000, "cp4", "worker-1", "worker-2"
	s := newSite(t, "guide", oldWorker, newController+":bare", newWorker+":bare")
	s.write(clusterFile{members: append(controller(guide...), worker(oldWorker)...)})
	s.apply(0)

	edit := clusterFile{members: slices.Concat(controller(guide...), controller(newController), worker(oldWorker, newWorker))}
	edit.members[0].more, edit.members[4].more = []string{"reset: true"}, []string{"reset: true"}
	s.write(edit)
	newer := s.otherK0s(k0sExecutable)
	s.editFile(k0sExecutable, newer)
	s.editFile("api: {", "api: {extraArgs: {event-ttl: 2h}, ")
	file, err := os.ReadFile(s.path("cluster.yaml"))
	s.must(err)

	s.apply(5, "--dry-run", "--exit-code")
	reviewed := s.apply(0, "--dry-run", "-o", "json").stdout
	if !json.Valid([]byte(reviewed)) {
		t.Fatal("the plan isn't JSON")
	}
	s.must(os.WriteFile(s.path("plan.json"), []byte(reviewed), 0o600))
	s.says(s.apply(3), "--delete-data")

	var applied result
	report := s.underLoadAt(s.lbAddress(), func() { applied = s.apply(0, "--plan", "plan.json", "--delete-data") },
		func(load *apiload.Config) { load.ClientRate = 30 })
	t.Logf("ha apply took %s; %d of %d requests failed", applied.took, len(report.Failures), report.Requests)
	if report.Requests < requests {
		t.Errorf("clients sent fewer than %d requests", requests)
	}

	if now, _ := os.ReadFile(s.path("cluster.yaml")); string(now) != string(file) {
		t.Error("ha apply has edited the cluster file")
	}
	remaining := []string{guide[1], guide[2], newController}
	for _, name := range remaining {
		s.sh(name, "pgrep -ax kube-apiserver | grep event-ttl=2h")
	}
	for _, name := range []string{guide[0], oldWorker} {
		s.sh(name, "! test -e /var/lib/k0s/pki")
	}
	if nodes, err := s.api().Nodes(t.Context()); err != nil || len(nodes) != 1 || nodes[0].Name != newWorker {
		t.Errorf("got the Nodes %v, %v", nodes, err)
	}
	if n := len(s.etcdList(0).Members); n != len(remaining) || strings.Contains(s.sh(loadBalancer, "cat /etc/haproxy/haproxy.cfg"), guide[0]) {
		t.Errorf("etcd has %d members, or HAProxy still has %s", n, guide[0])
	}
	s.checkUpdated(append(remaining, newWorker)...) // ha status compares the binaries
	s.measureIdleCommands()
}
