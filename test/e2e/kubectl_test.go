//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/test/lab/k0sbin"
)

// checkK0sKubectl runs each plugin through `k0s kubectl`. kubectl has to find the plugin, and pass on its flags, output and exit
// code.
func (s *site) checkK0sKubectl() {
	if k0sKind == k0sbin.StandIn {
		s.t.Skip("the stand-in for k0s has no kubectl")
	}
	// k0s restarts konnectivity soon after a join, so one of the two runs may report that it waits.
	progress := regexp.MustCompile(`(?m)^ +\d+\.\ds .*\n`)
	run := func(name string, args ...string) (output string, code int) {
		command := exec.CommandContext(s.t.Context(), name, append(args, "-f", s.path("cluster.yaml"))...)
		command.Env = append(os.Environ(), "SSH_KNOWN_HOSTS="+s.KnownHosts(), "PATH="+absolute(s.t, bin)+":"+os.Getenv("PATH"))
		out, _ := command.CombinedOutput() // the exit code is returned below
		return progress.ReplaceAllString(string(out), ""), command.ProcessState.ExitCode()
	}
	for _, args := range [][]string{
		{"ha-init", "--version"}, {"ha-join", "--version"}, {"etcd-members", "-o", "name"},
		{"ha-eject", "nobody"}, // not a controller
	} {
		plugin := filepath.Join(bin, "kubectl-"+strings.ReplaceAll(args[0], "-", "_"))
		want, wantCode := run(absolute(s.t, plugin), args[1:]...)
		got, code := run(k0sExecutable, append([]string{"kubectl"}, args...)...)
		if got != want || code != wantCode {
			s.t.Errorf("k0s kubectl %s: got exit code %d and\n%s\nwant exit code %d and\n%s", strings.Join(args, " "), code, got, wantCode, want)
		}
	}
}
