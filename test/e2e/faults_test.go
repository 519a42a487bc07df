//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/kubectl-ha/kubectl-ha/test/apiload"
)

const secondBalancer = "haproxy-2"

// patiently is the timeout for etcd members when five controllers share a small machine.
const patiently = "5s"

// TestFaults checks what ha join and ha eject refuse while other parts fail. It starts with five controllers and two load balancers. Each
// subtest continues where the previous one ended.
func TestFaults(t *testing.T) {
	t.Parallel()
	s := newSite(t, "guide", "cp4", "cp5", "cp6:bare", secondBalancer+":haproxy")
	s.writeBehindTwo(guide[0], guide[1], guide[2], "cp4", "cp5")
	s.mustInit()
	s.checkControlPlane(5)
	for _, balancer := range []string{loadBalancer, secondBalancer} {
		s.checkServers(balancer, guide[0], guide[1], guide[2], "cp4", "cp5")
	}
	for _, c := range []struct {
		name string
		test func(s *site)
	}{
		{"problems before the change", (*site).faultsRefused},
		{"another controller freezes", (*site).ejectWhileAnotherDies},
		{"two controllers are dead", (*site).ejectTheDead},
	} {
		if !t.Run(c.name, func(t *testing.T) { c.test(s.in(t)) }) {
			break
		}
	}
}

// writeBehindTwo writes a cluster file with these controllers and both load balancers.
func (s *site) writeBehindTwo(names ...string) {
	s.t.Helper()
	s.write(clusterFile{
		members: controller(names...), balancers: []string{loadBalancer, secondBalancer},
		more: []string{"address: " + s.lbAddress()},
	})
}

// says checks that the output of a command contains these words.
func (s *site) says(r result, words ...string) {
	s.t.Helper()
	for _, word := range words {
		if !strings.Contains(r.stderr+r.stdout, word) {
			s.t.Errorf("the output must contain %q", word)
		}
	}
}

// faultsRefused creates one problem after the other. ha eject or ha join must refuse to start because of each.
func (s *site) faultsRefused() {
	before := s.fingerprint()
	leaver, joiner := "cp5", s.host("cp6").Address().String()

	deletePlan := s.createEndlessPlan()
	s.refuses("a k0s upgrade is in progress", leaver)
	deletePlan()

	// The controller runs, but it's unreachable over SSH.
	s.sh(leaver, "systemctl stop ssh.socket ssh.service 2>&1; pkill -x sshd || true")
	s.says(s.eject(3, leaver, "--yes"), "can't be reached over SSH", "--allow-unreachable")
	s.says(s.eject(0, leaver, "--allow-unreachable", "--dry-run=client"), "Nothing changed")
	s.sh(leaver, "systemctl start ssh")

	s.sh("cp6", `printf '#!/bin/sh\n[ "$1" = version ] && echo v1.30.0+k0s.0\n' >/usr/local/bin/k0s && chmod 755 /usr/local/bin/k0s`)
	file := clusterFile{members: controller(append(slices.Clone(guide), "cp4", "cp5", "cp6")...), balancers: []string{loadBalancer, secondBalancer},
		more: []string{"address: " + s.lbAddress()}, noK0s: true}
	file.members[5].more = []string{"useExistingK0s: true"}
	s.write(file)
	s.says(s.haJoin(3, joiner, "--timeout=5s"), "it has k0s v1.30.0+k0s.0")
	s.sh("cp6", "rm /usr/local/bin/k0s")
	s.writeBehindTwo(append(slices.Clone(guide), "cp4", "cp5")...)

	if after := s.fingerprint(); after != before {
		s.t.Errorf("something was changed: before\n%s\nafter\n%s", before, after)
	}
}

// membersAreWell returns an error if `kubectl ha etcd-members` doesn't exit with code 0.
func (s *site) membersAreWell(ctx context.Context) error {
	if r := s.run(ctx, etcdMembers, "-f", s.path("cluster.yaml")); r.code != 0 {
		return errors.New(r.stdout)
	}
	return nil
}

// at returns a callback for follow. It calls do once, at the first moment with this prefix.
func (s *site) at(moment string, do func(context.Context) error) func(string) bool {
	done := false
	s.t.Cleanup(func() {
		if !done {
			s.t.Errorf("the command never reached %q", moment)
		}
	})
	return func(said string) bool {
		if !done && strings.HasPrefix(said, moment) {
			done = true
			if err := do(s.t.Context()); err != nil {
				s.t.Error(err)
			}
		}
		return false
	}
}

// ejectWhileAnotherDies freezes another controller while a removal stops k0s.
func (s *site) ejectWhileAnotherDies() {
	leaver, dying := "cp5", "cp4"
	r := s.follow(haEject, s.at("stop-controller: stopping k0s", s.host(dying).Freeze), leaver, "--yes", "--skip-snapshot")
	if r.code != 3 && r.code != 4 { // depending on whether etcd's request or the SSH connection times out first
		s.t.Errorf("exit code %d, want 3 or 4", r.code)
	}
	s.says(r, "refused to remove "+leaver+" (", dying+" (", "is unreachable")
	list := s.etcdList(1, "--request-timeout", patiently)
	if list.Quorum.Voters != 5 || list.Quorum.MayFail < 0 {
		s.t.Errorf("quorum: %+v", list.Quorum)
	}
	s.eventually("the API accepts writes", s.writes)
	s.must(s.host(dying).Thaw(s.t.Context()))
	s.eventually("all members are healthy", s.membersAreWell)
	s.eventually("all API servers are up again", func(context.Context) error { return s.allUp(5) })
}

// writes creates an object through the API, which needs etcd's quorum.
func (s *site) writes(ctx context.Context) error {
	_, release, err := s.api().LockOperation(ctx, "a test", func(string) bool { return false })
	if err == nil {
		release()
	}
	return err
}

// allUp returns an error unless exactly n API servers are up on both load balancers.
func (s *site) allUp(n int) error {
	for _, balancer := range []string{loadBalancer, secondBalancer} {
		up := 0
		for _, fields := range s.stats(balancer, "kubeAPI_backend") {
			if strings.HasPrefix(fields["status"], "UP") {
				up++
			}
		}
		if up != n {
			return fmt.Errorf("%d API servers are up on %s", up, balancer)
		}
	}
	return nil
}

// cutFromHere returns a function that blocks the traffic between this machine and a host. The host can still reach the cluster.
func (s *site) cutFromHere(name string) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := s.host(name).Exec(ctx, `lab-cut "$(ip -4 route show default | cut -d' ' -f3)"`, nil)
		return err
	}
}

func (s *site) heal(name string) {
	s.t.Helper()
	if err := s.host(name).Heal(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
}

// lightLoad returns the load for five controllers, which leave little CPU time on a small machine.
func lightLoad(api *rest.Config) apiload.Config {
	load := apiload.Defaults(api)
	load.NewConnections, load.FarConnections, load.ClientRate = 10, 5, 4
	return load
}

// ejectTheDead kills two of the five controllers, and removes one of them under load. Of the other one, it leaves only the etcd
// member, and then removes that.
func (s *site) ejectTheDead() {
	config, err := clientcmd.BuildConfigFromFlags("", s.path("kubeconfig"))
	if err != nil {
		s.t.Fatal(err)
	}
	start := time.Now()
	load, err := apiload.Start(s.t.Context(), lightLoad(config))
	if err != nil {
		s.t.Fatal(err)
	}
	dead, orphan := guide[0], "cp4" // commands use the first controller in the file if they can
	for _, name := range []string{dead, orphan} {
		killed := time.Now()
		if err := s.host(name).Kill(s.t.Context()); err != nil {
			s.t.Fatal(err)
		}
		s.awaitDown(name)
		s.t.Logf("HAProxy marked %s down %s after it was killed", name, time.Since(killed).Round(10*time.Millisecond))
	}
	marked := time.Since(start)
	s.says(s.eject(3, dead, "--yes", "--skip-snapshot"), orphan+" (", "is unreachable", dead+" (", "--allow-unhealthy")
	r := s.eject(0, dead, "--yes", "--skip-snapshot", "--allow-unhealthy")
	s.says(r, orphan+" (", "is down", "kubectl ha reset script")
	report := load.Stop()
	s.t.Logf("load: %s", report)
	for _, f := range report.Failures {
		if f.At > marked {
			s.t.Errorf("a request failed %s after HAProxy had marked the hosts down: %s, %v", f.At-marked, f.Kind, f.Err)
		}
	}
	up := []string{guide[1], guide[2], "cp5"}
	s.checkGone(dead, append([]string{orphan}, up...)...)

	// Delete everything of the second controller except its etcd member, like other tools do.
	s.writeBehindTwo(up...)
	for _, o := range []schema.GroupVersionResource{
		{Group: "etcd.k0sproject.io", Version: "v1beta1", Resource: "etcdmembers"}, {Group: "autopilot.k0sproject.io", Version: "v1beta2", Resource: "controlnodes"},
	} {
		if err := s.api().Dynamic.Resource(o).Delete(s.t.Context(), orphan, metav1.DeleteOptions{}); err != nil {
			s.t.Fatal(err)
		}
	}
	list := s.etcdList(1, "--request-timeout", patiently)
	if problems := strings.Join(list.Problems, "\n"); !strings.Contains(problems, "kubectl ha eject "+orphan) {
		s.t.Errorf("the problems must say how to remove %s, but got %s", orphan, problems)
	}
	s.says(s.haJoin(4, s.host("cp6").Address().String(), "--timeout=5s"), "kubectl ha eject "+orphan)
	if r := s.haInit("--timeout=5s"); r.code != 4 { // the host may come back
		s.t.Errorf("ha init: exit code %d, want 4", r.code)
	} else {
		s.says(r, "kubectl ha eject "+orphan)
	}
	s.eject(0, list.member(orphan).ID, "--yes", "--skip-snapshot")
	s.checkGone(orphan, up...)
	s.eventually("all members are healthy", s.membersAreWell)
}

// checkGone checks that etcd and both load balancers no longer contain a removed controller. The controllers in left must be the
// remaining members.
func (s *site) checkGone(name string, left ...string) {
	s.t.Helper()
	address := s.host(name).Address().String()
	for _, balancer := range []string{loadBalancer, secondBalancer} {
		if text := s.sh(balancer, "cat /etc/haproxy/haproxy.cfg; echo 'show servers state' | socat - /var/lib/haproxy/kubectl-ha.sock"); strings.Contains(text, address+":") ||
			strings.Contains(text, " "+address+" ") {
			s.t.Errorf("%s still has its address:\n%s", balancer, text)
		}
	}
	var members []string
	for _, m := range s.memberList(guide[1]) {
		members = append(members, m.Name)
	}
	if !sameSet(members, left) {
		s.t.Errorf("members are %q, want %q", members, left)
	}
}

// awaitDown waits until the first load balancer has marked all servers of a host down.
func (s *site) awaitDown(name string) {
	s.t.Helper()
	address := s.host(name).Address().String()
	s.eventually(name+" is marked down", func(context.Context) error {
		for _, backend := range []string{"kubeAPI_backend", "konnectivity_backend", "controllerJoinAPI_backend"} {
			for _, fields := range s.stats(loadBalancer, backend) {
				if strings.HasPrefix(fields["addr"], address+":") && !strings.HasPrefix(fields["status"], "DOWN") {
					return fmt.Errorf("it is %s in %s", fields["status"], backend)
				}
			}
		}
		return nil
	})
}

// createEndlessPlan creates an autopilot Plan that stays in progress.
func (s *site) createEndlessPlan() (remove func()) {
	s.t.Helper()
	plans := s.api().Dynamic.Resource(schema.GroupVersionResource{Group: "autopilot.k0sproject.io", Version: "v1beta2", Resource: "plans"})
	_, err := plans.Create(s.t.Context(), &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "autopilot.k0sproject.io/v1beta2", "kind": "Plan", "metadata": map[string]any{"name": "autopilot"},
		"spec": map[string]any{"id": "id123", "timestamp": "1", "commands": []any{}},
	}}, metav1.CreateOptions{})
	s.must(err)
	return func() { s.must(plans.Delete(s.t.Context(), "autopilot", metav1.DeleteOptions{})) }
}
