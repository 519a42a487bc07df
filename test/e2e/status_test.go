//go:build e2e

package e2e

import (
	"strings"
	"time"
)

// status runs `kubectl ha status` and checks the exit code.
func (s *site) status(code int, args ...string) result {
	s.t.Helper()
	r := s.run(s.t.Context(), haStatus, args...)
	s.t.Logf("ha status %s: exit code %d after %s\n%s%s", strings.Join(args, " "), r.code, r.took.Round(time.Millisecond), r.stderr, r.stdout)
	if r.code != code {
		s.t.Errorf("exit code %d, want %d", r.code, code)
	}
	return r
}

// checkHealth checks what the command says about a healthy control plane with three controllers, with and without a
// cluster file.
func (s *site) checkHealth() {
	for _, selection := range [][]string{{"-f", s.path("cluster.yaml")}, {"--kubeconfig", s.path("kubeconfig")}} {
		// k0s restarts konnectivity's servers when their number has changed.
		if r := s.status(0, append(selection, "--wait=1m")...); strings.Count(r.stdout, "3/3") != 3 || strings.Contains(r.stdout, "problem") {
			s.t.Error("API servers, etcd and Nodes must be healthy")
		}
	}
}
