//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// TestAttacksFromWorkers checks that a worker or a mirror can't choose what other hosts run, that hosts can't control
// the user's terminal, and that no command prints a secret.
func TestAttacksFromWorkers(t *testing.T) {
	const attacker = "worker-1"
	s := newSite(t, guide[0], attacker, loadBalancer)
	// write writes the cluster file with more lines for each host.
	write := func(s *site, version string, more ...string) {
		file := clusterFile{members: append(controller(guide[0]), worker(attacker)...), noK0s: true}
		for i := range file.members {
			file.members[i].more = more
		}
		s.write(file)
		s.editFile("  k0s:\n", "  k0s:\n    version: "+version+"\n")
	}
	current := s.k0sVersion()
	write(s, current.String())
	s.mustInit()
	run := func(name string, f func(s *site)) { t.Run(name, func(t *testing.T) { f(s.in(t)) }) }

	run("secrets", func(s *site) {
		s.t.Setenv("VALUE", "hunter2")
		write(s, current.String(), `files: [{data: "hunter3\n", dst: /etc/private}]`,
			`hooks: {upgrade: {before: ["echo ${VALUE} >&2; false"]}}`)
		s.editFile(`-checks"`, `-checks", "--labels=a=${VALUE}"`)
		s.editFile("api: {", "api: {extraArgs: {event-ttl: 2h, oidc-client-id: ${VALUE}}, ")
		for _, name := range []string{guide[0], attacker} {
			s.sh(name, "umask 077; echo hunter3 hunter4 >/etc/private")
		}
		s.sh(guide[0], `cp /etc/k0s/k0s.yaml /root/k0s.yaml
sed -i 's/^\( *\)externalAddress:.*/&\n\1extraArgs: {oidc-username-claim: hunter5}/' /etc/k0s/k0s.yaml`)
		defer s.sh(guide[0], "cp /root/k0s.yaml /etc/k0s/k0s.yaml")
		s.says(s.apply(0, "--dry-run"), "+ spec.api.extraArgs.event-ttl: 2h", "oidc-client-id: ${VALUE}",
			"oidc-username-claim: ***", "echo ${VALUE} >&2; false")
		s.neverPrints("hunter")
		r := s.apply(1, "-v")
		if !strings.Contains(r.stderr, "${VALUE} (exit") || strings.Contains(r.stderr, "hunter") {
			s.t.Error("the hook's error must have the variable's name instead of its value")
		}
	})

	run("escape sequences", func(s *site) {
		write(s, current.String())
		s.fakeK0s(attacker, `v1\033]0;title\007\302\233\342\200\256`)
		s.neverPrints("\x1b", `\u001b`, "\a", "\u009b", "\u202e")
		s.fakeK0s(attacker, current.String())
		write(s, current.String(), "environment: {A: b}",
			`hooks: {upgrade: {before: ['printf "\033[2Jhello\342\200\256" >&2; false']}}`)
		if r := s.apply(1); !strings.Contains(r.stderr, "[2Jhello") || strings.ContainsAny(r.stderr, "\x1b\u202e") {
			s.t.Errorf("want the hook's message without control characters, got %q", r.stderr)
		}
	})

	run("a worker offers the next version", func(s *site) {
		next := fmt.Sprintf("v%d.%d.99+k0s.0", current.Major, current.Minor) // it can't be downloaded
		s.fakeK0s(attacker, next)
		write(s, next)
		s.says(s.apply(0, "--dry-run"), "download https://github.com/k0sproject/k0s/")
		s.apply(1)
		s.sh(guide[0], "k0s version && test ! -e "+attackMarker)
	})

	run("pinned checksum", func(s *site) {
		other := s.otherK0s(k0sExecutable)
		version, err := exec.CommandContext(s.t.Context(), other, "version").Output()
		s.must(err)
		sum, err := exec.CommandContext(s.t.Context(), "sha256sum", other).Output()
		s.must(err)
		next, right, wrong := strings.TrimSpace(string(version)), string(sum[:64]), strings.Repeat("0", 64)
		s.fakeK0s(attacker, next)
		write(s, next, "k0sDownloadURL: "+s.serve(other))
		if next != current.String() {
			s.says(s.apply(0, "--dry-run"), "isn't verified", "K0sChecksums")
		}
		text, err := os.ReadFile(s.path("cluster.yaml"))
		s.must(err)
		text = fmt.Appendf(text, "---\napiVersion: kubectl-ha.io/v1alpha1\nkind: K0sChecksums\n"+
			"spec: {version: %s, sha256: {amd64: %[2]s, arm64: %[2]s}}\n", next, wrong)
		s.must(os.WriteFile(s.path("cluster.yaml"), text, 0o600))
		s.says(s.apply(1), "its SHA-256 is "+right)
		s.sh(guide[0], "! sha256sum /usr/local/bin/k0s* | grep "+right)
		s.editFile(wrong, right)
		s.apply(0, "--skip-drain")
		for _, name := range []string{guide[0], attacker} {
			s.sh(name, "sha256sum /usr/local/bin/k0s | grep "+right)
		}
		s.checkUpdated(guide[0], attacker)
	})
}

// attackMarker is the file that the script from fakeK0s creates on each host that runs it.
const attackMarker = "/root/attacked"

// fakeK0s replaces a host's k0s with a script that claims a version. The version is a format for printf.
func (s *site) fakeK0s(name, version string) {
	s.t.Helper()
	s.sh(name, "[ -e /root/k0s ] || mv /usr/local/bin/k0s /root/k0s; rm -f /run/kubectl-ha-k0s-version")
	script := fmt.Sprintf("#!/bin/sh\ntouch %s\n[ \"$1\" = version ] || exec /root/k0s \"$@\"\nprintf '%s\\n'\n",
		attackMarker, version)
	s.must(s.host(name).WriteFile(s.t.Context(), "/usr/local/bin/k0s", []byte(script), 0o755))
}

// neverPrints runs commands that show the differences from the cluster file, and checks that their output has none of
// the texts.
func (s *site) neverPrints(texts ...string) {
	s.t.Helper()
	for _, command := range [][]string{
		{haStatus}, {haStatus, "-o", "json"}, {haInit, "--dry-run", "-v"}, {haApply, "--dry-run", "-v"}, {haApply},
		{haApply, "--dry-run", "-o", "json"},
	} {
		r := s.run(s.t.Context(), command[0], append(command[1:], "-f", "cluster.yaml")...)
		for _, text := range texts {
			if strings.Contains(r.stdout+r.stderr, text) {
				s.t.Errorf("%q prints %q:\n%s%s", command, text, r.stderr, r.stdout)
			}
		}
	}
}
