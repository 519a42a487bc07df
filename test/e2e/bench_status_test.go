//go:build e2e && bench

package e2e

import (
	"flag"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"
)

var roundTrip = flag.Duration("round-trip", 100*time.Millisecond, "between this machine and the hosts")

// TestBenchStatus measures commands that have nothing to do, on a laptop that's far from the hosts. Its limits are
// multiples of the time that `ssh HOST true` takes.
func TestBenchStatus(t *testing.T) {
	s := newSite(t, "guide", "worker-1")
	for _, c := range []struct {
		name string
		file clusterFile
	}{
		{"three controllers", clusterFile{members: controller(guide...)}},
		{"with a worker", clusterFile{members: append(controller(guide...), worker("worker-1")...)}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := s.in(t)
			s.write(c.file)
			s.mustInit()
			s.measureIdleCommands()
		})
	}
}

func (s *site) measureIdleCommands() {
	const runs = 5
	s.awaitSettledNodes()
	s.status(0, "-f", "cluster.yaml", "--wait=3m")
	for _, h := range s.Hosts() {
		s.delayPackets(h, *roundTrip, s.Subnet().Addr().Next()) // this machine is the gateway
	}
	ssh, err := exec.LookPath("ssh")
	s.must(err)
	file := []string{"-f", "cluster.yaml"}
	commands := []struct {
		name, program string
		args          []string
		limit         float64
		took          []time.Duration
	}{
		{name: "ssh HOST true", program: ssh, args: []string{"-F", s.SSHConfig(), guide[0], "true"}, limit: 1},
		{name: "ha status", program: haStatus, args: append(file, "--request-timeout=1m"), limit: 2.5},
		{name: "ha init", program: haInit, args: file, limit: 3},
		{name: "ha apply", program: haApply, args: file, limit: 3},
		{name: "its dry run", program: haApply, args: append(file, "--dry-run", "--exit-code"), limit: 3},
	}
	for range runs { // the commands take turns, so that a busy moment affects all of them
		for i, c := range commands {
			r := s.run(s.t.Context(), c.program, c.args...)
			if r.code != 0 {
				s.t.Fatalf("%s: exit code %d\n%s%s", c.name, r.code, r.stderr, r.stdout)
			}
			commands[i].took = append(c.took, r.took)
		}
	}
	load, _ := os.ReadFile("/proc/loadavg") // it's only for information
	s.t.Logf("medians of %d runs, with a round trip of %s and a load of %.4s:", runs, *roundTrip, load)
	for _, c := range commands {
		slices.Sort(c.took)
		median := c.took[runs/2].Seconds()
		multiple := median / commands[0].took[runs/2].Seconds()
		s.t.Logf("%-14s %5.2f s %5.1f round trips %4.1f × ssh", c.name, median, median/roundTrip.Seconds(), multiple)
		if multiple > c.limit {
			s.t.Errorf("%s took more than %.1f times as long as ssh", c.name, c.limit)
		}
	}
}
