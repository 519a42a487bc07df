//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"
)

func TestPreflightReportsEverythingAtOnceAndChangesNothing(t *testing.T) {
	t.Parallel()
	s := newSite(t, "guide", "cp4", "cp5", "cp6", "cp7", "worker-1")
	s.sh("cp4", "systemd-run --unit=squatter --collect socat TCP-LISTEN:6443,fork,reuseaddr -; "+
		"for i in $(seq 50); do ss -ltn | grep -q ':6443 ' && exit 0; sleep 0.1; done; exit 1")
	if err := s.host("cp5").ShiftClock(t.Context(), time.Minute); err != nil {
		t.Fatal(err)
	}
	if err := s.host(guide[2]).Kill(t.Context()); err != nil { // unreachable
		t.Fatal(err)
	}
	s.sh(loadBalancer, "rm -f /etc/apt/sources.list.d/* && apt-get update -q 2>&1") // the package haproxy isn't available
	file := clusterFile{members: controller(guide[0], guide[1], guide[2], "cp4", "cp5")}
	file.members = append(file.members, member{name: "cp6", role: "controller", user: "nosudo"},
		member{name: "cp7", role: "controller", key: s.strangersKey()}, worker("worker-1")[0])
	s.write(file)
	s.forgeHostKey("worker-1")
	s.mustFailSafely([]string{
		`10\.\d+\.2\.2:22: (no response within|.*no route to host)`,
		`nosudo@\S+.*sudo`,
		`10\.\d+\.7\.2.*accepts none of the keys`,
		`10\.\d+\.20\.2.*key.*(changed|another)`,
		`10\.\d+\.3\.2:22: port 6443, which k0s needs, is in use by socat`,
		`cp5 is off by (1m0s|59s|1m1s)`,
		`package "haproxy"`,
	})
}

func TestWrongAddressesAreRefused(t *testing.T) {
	t.Parallel()
	s := newSite(t, "guide")
	// The load balancer is also a controller.
	s.write(clusterFile{members: controller(guide[0], loadBalancer)})
	s.mustFailSafely([]string{`(?i)load balancer|HAProxy`})
	// The privateAddress of the second controller belongs to the first one.
	s.sh(guide[0], "ip address add 10.255.255.1/32 dev lo")
	file := clusterFile{members: controller(guide[0], guide[1])}
	file.members[1].more = []string{"privateAddress: 10.255.255.1"}
	s.write(file)
	s.mustFailSafely([]string{`has the address 10\.255\.255\.1|same host`})
	t.Run("load balancer", func(t *testing.T) { s.in(t).balancerAddress() })
}

// balancerAddress sets the load balancer's address to one that no host has. ha init must refuse it, until the address is
// forwarded to the load balancer.
func (s *site) balancerAddress() {
	address := strings.Replace(s.lbAddress(), ".4.10", ".4.99", 1)
	file := strings.Replace(s.textOf(guide...), "externalAddress: "+s.lbAddress(), "externalAddress: "+address, 1)
	if err := os.WriteFile(s.path("cluster.yaml"), []byte(file), 0o600); err != nil {
		s.t.Fatal(err)
	}
	s.mustFailSafely([]string{"no load balancer host has the address " + regexp.QuoteMeta(address)})
	for _, name := range guide {
		s.sh(name, "iptables -t nat -A OUTPUT -d "+address+" -j DNAT --to-destination "+s.lbAddress())
	}
	if r := s.haInit("--dry-run=client"); r.code != 0 {
		s.t.Errorf("ha init must accept an address that's forwarded to the load balancer, but the exit code is %d\n%s", r.code, r.stderr)
	}
}

func TestAnUnknownHostKeyIsRefusedWithoutATerminal(t *testing.T) {
	t.Parallel()
	s := newSite(t, "k0s-ch-sion-1", "haproxy")
	s.write(clusterFile{members: controller(guide[0])})
	if err := os.WriteFile(s.KnownHosts(), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	s.mustFailSafely([]string{`10\.\d+\.0\.2.*unknown host key.*SHA256:`, `10\.\d+\.4\.10.*unknown host key`})
}

// mustFailSafely checks that ha init fails with errors that match all patterns, and changes nothing.
func (s *site) mustFailSafely(patterns []string) {
	s.t.Helper()
	before := s.everything()
	r := s.haInit("--timeout", "20s")
	s.t.Logf("refused after %s:\n%s", r.took.Round(time.Millisecond), r.stderr)
	if r.code != 1 && r.code != 3 && r.code != 4 {
		s.t.Errorf("exit code %d, want 1, 3 or 4", r.code)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile(`(?m)` + pattern).MatchString(r.stderr) {
			s.t.Errorf("no error matches %s", pattern)
		}
	}
	if after := s.everything(); after != before {
		s.t.Errorf("a failed run changed something: before\n%s\nafter\n%s", before, after)
	}
}

// everything returns the state of everything that ha init could change on the running hosts.
func (s *site) everything() string {
	s.t.Helper()
	var b strings.Builder
	for _, h := range s.Hosts() {
		out, err := h.Exec(s.t.Context(), `find /etc/k0s /etc/haproxy /etc/kubectl-ha /etc/sudoers.d /root/.ssh /usr/local/bin /usr/local/lib/kubectl-ha /var/lib/k0s /etc/systemd/system `+
			`-type f -printf '%p %s %T@\n' 2>/dev/null | sort; hostname; dpkg -l haproxy 2>/dev/null | tail -1`, nil)
		if err != nil {
			out = "is down"
		}
		b.WriteString(h.Name() + "\n" + out + "\n")
	}
	return b.String()
}

// strangersKey creates a private key that no host accepts.
func (s *site) strangersKey() string {
	s.t.Helper()
	path := s.path("strangers-key")
	if out, err := exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", path).CombinedOutput(); err != nil {
		s.t.Fatalf("making a key: %v\n%s", err, out)
	}
	return path
}

// forgeHostKey replaces the host's key in known_hosts with the load balancer's.
func (s *site) forgeHostKey(name string) {
	s.t.Helper()
	data, err := os.ReadFile(s.KnownHosts())
	if err != nil {
		s.t.Fatal(err)
	}
	key := func(address string) string {
		match := regexp.MustCompile(`(?m)^\[?` + regexp.QuoteMeta(address) + `\S* (ssh-ed25519 \S+)`).FindSubmatch(data)
		if match == nil {
			s.t.Fatalf("known_hosts has no key of %s", address)
		}
		return string(match[1])
	}
	forged := strings.Replace(string(data), key(s.host(name).Address().String()), key(s.lbAddress()), 1)
	if err := os.WriteFile(s.KnownHosts(), []byte(forged), 0o600); err != nil {
		s.t.Fatal(err)
	}
}
