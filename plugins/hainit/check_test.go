package hainit

import (
	"strings"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation/operationtest"
)

func TestCheckWithNewHosts(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	if _, _, err := check(t.Context(), operationtest.New(t, w, nil, nil), kubeconfig{}); err != nil {
		t.Error(err)
	}
	for _, h := range w.Hosts {
		if did := h.Did(); did != "" {
			t.Errorf("preflight changed %s:\n%s", h.Name(), did)
		}
	}
}

func TestCheckListsEveryProblem(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	delete(w.Hosts, "10.10.1.2")
	w.Hosts["10.10.2.2"].State.ListeningTCP[6443] = "nginx"
	w.Hosts["10.10.20.2"].State.ClockOffset = time.Minute
	w.Hosts["10.10.4.10"].NoPackages = true
	_, _, err := check(t.Context(), operationtest.New(t, w, nil, nil), kubeconfig{})
	if cli.ExitCode(err) != cli.ExitRefused {
		t.Errorf("got exit code %d", cli.ExitCode(err))
	}
	const want = `preflight found 4 problems; nothing was changed:
  - connecting to root@10.10.1.2:22: no route to host
  - the clock is wrong on 10.10.20.2
    10.10.20.2 is off by 1m0s compared with 10.10.4.10.
    Synchronize the clocks, for example with chrony or systemd-timesyncd.
  - ops@10.10.2.2:22: port 6443, which k0s needs, is in use by nginx: stop it
  - root@10.10.4.10:22: package "haproxy" isn't available: add a repository that has it, or install it manually`
	if err == nil || err.Error() != want {
		t.Errorf("got  %v\nwant %s", err, want)
	}
}

func TestCheckWithoutReachableHosts(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	clear(w.Hosts)
	_, _, err := check(t.Context(), operationtest.New(t, w, nil, nil), kubeconfig{})
	if err == nil || strings.Count(err.Error(), "no route to host") != 5 {
		t.Errorf("got %v", err)
	}
}
