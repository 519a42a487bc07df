//go:build e2e

package e2e

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/test/lab/k0sbin"
)

// apply runs ha apply with the site's cluster file, and checks the exit code.
func (s *site) apply(code int, args ...string) result {
	s.t.Helper()
	return s.ha(haApply, code, args...)
}

// ha is like apply, for any command that has --yes. That flag has a value, or it would swallow the name of a subcommand.
func (s *site) ha(command string, code int, args ...string) result {
	s.t.Helper()
	r := s.run(s.t.Context(), command, append([]string{"-f", s.path("cluster.yaml"), "--yes=true"}, args...)...)
	s.t.Logf("ha %s %s: exit code %d after %s\n%s%s", command, strings.Join(args, " "), r.code, r.took.Round(time.Millisecond),
		r.stderr, r.stdout)
	if r.code != code {
		s.t.Fatalf("exit code %d, want %d", r.code, code)
	}
	return r
}

// writeAPIArguments writes the cluster file with additional arguments for the API server, such as "event-ttl: 2h".
func (s *site) writeAPIArguments(arguments string) {
	s.t.Helper()
	text := s.text(clusterFile{members: controller(guide...), balancers: []string{loadBalancer}})
	text = strings.Replace(text, "api: {", "api: {extraArgs: {"+arguments+"}, ", 1)
	if err := os.WriteFile(s.path("cluster.yaml"), []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

// apiServers returns the process ID and the command line of the API server on each controller.
func (s *site) apiServers() []string {
	s.t.Helper()
	var all []string
	for _, name := range guide {
		all = append(all, s.sh(name, "pgrep -ax kube-apiserver"))
	}
	return all
}

func TestUpdate(t *testing.T) {
	s := newSite(t, "guide")
	s.write(clusterFile{members: controller(guide...)})
	s.mustInit()
	before := s.apiServers()
	s.apply(0)
	s.writeAPIArguments("event-tttl: 2h")
	if r := s.apply(3); !strings.Contains(r.stderr, "unknown flag: --event-tttl") {
		t.Error("the error must name the unknown flag")
	}
	s.writeAPIArguments("audit-policy-file: /missing.yaml")
	s.says(s.apply(3), "/missing.yaml")
	if after := s.apiServers(); !slices.Equal(after, before) {
		t.Errorf("nothing may restart if the settings are the same or wrong: before\n%q\nafter\n%q", before, after)
	}

	s.writeAPIArguments("event-ttl: 2h")
	s.says(s.status(1, "-f", "cluster.yaml"), "event-ttl", "kubectl ha apply -f cluster.yaml")
	s.says(s.mustInit(), "event-ttl", "kubectl ha apply")
	s.underLoad(func() { s.apply(0) })
	for _, process := range s.apiServers() {
		if !strings.Contains(process, "--event-ttl=2h") {
			t.Errorf("an API server doesn't have the new flag: %s", process)
		}
	}
	t.Run("rollback", func(t *testing.T) { s.in(t).checkRollback() })
	s.writeAPIArguments("event-ttl: 2h")
	s.checkUpdated(guide...)
}

// checkRollback applies a wrong setting under load. Only one controller may get it, and that one has to go back.
func (s *site) checkRollback() {
	before := s.apiServers()
	s.writeAPIArguments("event-ttl: 2h, audit-policy-file: /etc/issue") // the API server only notices that when it starts
	s.underLoad(func() {
		if r := s.apply(1); !strings.Contains(r.stderr, "/etc/issue") || !strings.Contains(r.stderr, "previous settings again") {
			s.t.Error("the error must contain the cause, and say that the controller uses its previous settings again")
		}
	})
	restarted := 0
	for i, process := range s.apiServers() {
		if strings.Contains(process, "/etc/issue") {
			s.t.Errorf("an API server still has the wrong setting: %s", process)
		}
		if process != before[i] {
			restarted++
		}
	}
	if restarted != 1 {
		s.t.Errorf("a wrong setting restarted %d controllers, want 1", restarted)
	}
}

// checkUpdated checks that the cluster is healthy and has the settings in the file, and that the update has left nothing on the hosts.
func (s *site) checkUpdated(names ...string) {
	s.t.Helper()
	s.status(0, "-f", "cluster.yaml", "--wait=2m", "--interval=2s")
	for _, name := range names {
		if left := s.sh(name, "ls -d /etc/k0s/kubectl-ha.previous* /usr/local/bin/k0s.* 2>/dev/null; true"); left != "" {
			s.t.Errorf("leftovers on %s: %s", name, left)
		}
	}
}

// updateEnvironment sets a variable on the controllers, and checks that k0s has it afterwards.
func (s *site) updateEnvironment(names ...string) {
	s.t.Helper()
	s.editFile("      installFlags:", "      environment: {UPDATED: 'yes'}\n      installFlags:")
	s.apply(0)
	for _, name := range names {
		s.sh(name, "grep -qz UPDATED=yes /proc/$(systemctl show -p MainPID --value k0scontroller)/environ")
	}
	s.checkUpdated(names...)
}

// otherK0s returns the path of another k0s binary: the one in K0S_UPGRADE, or else a copy that differs in an unused byte of its header.
func (s *site) otherK0s(current string) string {
	if newer := os.Getenv("K0S_UPGRADE"); newer != "" && current == k0sExecutable {
		return newer
	}
	content, err := os.ReadFile(current)
	s.must(err)
	content[15]++
	s.must(os.WriteFile(s.path("other-k0s"), content, 0o700))
	return s.path("other-k0s")
}

// TestDynamicConfiguration changes and removes a cluster-wide setting, which needs no restart.
func TestDynamicConfiguration(t *testing.T) {
	if k0sKind == k0sbin.StandIn {
		t.Skip("the stand-in for k0s has no dynamic configuration")
	}
	s := newSite(t, guide[0], loadBalancer)
	s.write(clusterFile{members: controller(guide[0])})
	s.editFile("  k0s:\n", "  k0s:\n    dynamicConfig: true\n")
	s.mustInit()
	s.checkUpdated()
	before := s.sh(guide[0], "pgrep -x kube-apiserver")
	const setting = "scheduler: {extraArgs: {kube-api-burst: '77'}}\n        telemetry:"
	for _, c := range []struct{ before, after, grep string }{{"telemetry:", setting, "grep"}, {setting, "telemetry:", "grep -v"}} {
		s.editFile(c.before, c.after)
		s.apply(0)
		s.awaitCommand(guide[0], "pgrep -ax kube-scheduler | "+c.grep+" burst=77")
		s.checkUpdated(guide[0])
	}
	if s.sh(guide[0], "pgrep -x kube-apiserver") != before {
		t.Error("k0s was restarted")
	}
	s.editFile("api: {", "api: {extraArgs: {event-ttl: 2h}, ")
	s.apply(0)
	s.sh(guide[0], "pgrep -ax kube-apiserver | grep event-ttl=2h")
}

// awaitCommand waits until a command succeeds on a host.
func (s *site) awaitCommand(name, command string) {
	s.t.Helper()
	s.eventually(command+" succeeds", func(ctx context.Context) error {
		_, err := s.host(name).Exec(ctx, command, nil)
		return err
	})
}
