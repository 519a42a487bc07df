//go:build e2e

package e2e

import (
	"regexp"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// TestEjectUnfinishedJoin removes a voter that has neither an entry in the cluster file nor an EtcdMember.
func TestEjectUnfinishedJoin(t *testing.T) {
	t.Parallel()
	s := newSite(t, "guide")
	s.write(clusterFile{members: controller(guide[:2]...)})
	s.mustInit()
	stuck := guide[2]
	s.joinWithUnreadableFile(stuck)
	s.says(s.eject(0, stuck, "--dry-run"), "run k0s reset")
	s.killedAt("reset", haEject, stuck, "--yes")
	s.eject(0, stuck, "--yes")
	s.checkEjected(stuck, guide[:2]...)
	s.checkClean(stuck)
	s.says(s.eject(0, stuck, "--yes"), "already removed")
}

// unreadableFile is a file that joinWithUnreadableFile makes the API server need.
const unreadableFile = "/etc/k0s/tokens.csv"

// joinWithUnreadableFile kills a join after the host has become a voter. Its API server can't start, because only root can read a file.
func (s *site) joinWithUnreadableFile(name string) {
	s.t.Helper()
	ctx, seed := s.t.Context(), s.host(guide[0]) // the new controller gets its settings
	original, err := seed.ReadFile(ctx, k0s.ConfigPath)
	s.must(err)
	arguments := "$0$1${1}extraArgs: {token-auth-file: " + unreadableFile + "}\n"
	changed := regexp.MustCompile(`(?m)^( +)api:\n`).ReplaceAll(original, []byte(arguments))
	s.must(seed.WriteFile(ctx, k0s.ConfigPath, changed, 0o600))
	s.must(s.host(name).WriteFile(ctx, unreadableFile, nil, 0o600))
	s.killedAt("join: waiting for", haJoin, s.target(name))
	s.must(seed.WriteFile(ctx, k0s.ConfigPath, original, 0o600))
	s.awaitCommand(name, "journalctl -u k0scontroller | grep -q '"+unreadableFile+": permission denied'")
}
