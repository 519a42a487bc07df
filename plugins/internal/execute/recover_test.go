package execute

import (
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/loop"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

func TestRecoveryLooksAgainAfterTheQuestion(t *testing.T) {
	for name, c := range map[string]struct {
		change func(site fakeSite, cp3 *machinetest.Conn)
		code   int
	}{
		"the quorum has returned": {func(site fakeSite, _ *machinetest.Conn) { site.etcd.Leader = 0xc1 }, cli.ExitDone},
		"another one is the only live member": {func(site fakeSite, _ *machinetest.Conn) {
			site.etcd.Unreachable = map[uint64]bool{0xc1: true}
		}, cli.ExitRetry},
		"a lost host has booted": {func(site fakeSite, cp3 *machinetest.Conn) { site.Hosts[cp3IP] = cp3 }, cli.ExitRefused},
		"a lost host can't be inspected": {func(site fakeSite, cp3 *machinetest.Conn) {
			site.Hosts[cp3IP], cp3.Files["/var/lib/k0s/pki/ca.crt"] = cp3, "nonsense"
		}, cli.ExitRefused},
	} {
		t.Run(name, func(t *testing.T) {
			site, cp3 := lostQuorumSite(t)
			e := site.executor()
			p := mustPlan(t, e, plan.Recover{})
			c.change(site, cp3)
			if err := e.explain(loop.Apply(t.Context(), e, plan.Recover{}, p)); cli.ExitCode(err) != c.code || e.HasChanged() {
				t.Errorf("got %v", err)
			}
			site.expectOnlyReads()
		})
	}
}

func TestStoppedControllersOnlyStartAgainWithUnchangedData(t *testing.T) {
	for _, moved := range []bool{false, true} {
		site, _ := lostQuorumSite(t)
		e := site.executor()
		p := mustPlan(t, e, plan.Recover{})
		if moved {
			if err := plannedStep[plan.MoveDataAside](t, e, p).Run(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		err := plannedStep[plan.StopControllers](t, e, p).Undo(t.Context())
		if did := site.Hosts[cp2IP].Did(); strings.Contains(did, "start k0scontroller") == moved {
			t.Errorf("moved is %v: got %v after:\n%s", moved, err, did)
		}
	}
}

func TestOnlyTheSurvivorStartsAtBoot(t *testing.T) {
	site, _ := lostQuorumSite(t)
	e := site.executor()
	if err := plannedStep[plan.StopControllers](t, e, mustPlan(t, e, plan.Recover{})).Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	for address, want := range map[string]string{cp1IP: "\nenable k0scontroller", cp2IP: "\ndisable k0scontroller"} {
		if did := site.Hosts[address].Did(); !strings.HasSuffix(did, want) {
			t.Errorf("%s did:\n%s", address, did)
		}
	}
}

func TestOtherSurvivorsKeepTheirManifests(t *testing.T) {
	site, _ := lostQuorumSite(t)
	e := site.executor()
	s := plannedStep[plan.MoveDataAside](t, e, mustPlan(t, e, plan.Recover{}))
	site.Hosts[cp2IP].Forget()
	err := s.Run(t.Context())
	if did := site.Hosts[cp2IP].Did(); err != nil || !strings.Contains(did, "/var/lib/k0s/manifests") {
		t.Errorf("got %v after:\n%s", err, did)
	}
}

func TestOtherSurvivorsKeepTheirNetworkPlugin(t *testing.T) {
	site, _ := lostQuorumSite(t)
	e := site.executor()
	s := plannedStep[plan.ResetControllers](t, e, mustPlan(t, e, plan.Recover{}))
	other := site.Hosts[cp2IP]
	other.Answer = func(command string) (string, error) {
		if strings.HasPrefix(command, "for f in") {
			return "/etc/cni\n/opt/cni\n" + k0s.ConfigPath, nil
		}
		return "", nil
	}
	err := s.Run(t.Context())
	if did := other.Did(); err != nil || strings.Contains(did, "/cni") || !strings.Contains(did, "remove "+k0s.ConfigPath) {
		t.Errorf("got %v after:\n%s", err, did)
	}
}

func TestRecoveryAddsNothingToTheClusterFile(t *testing.T) {
	site, _ := lostQuorumSite(t)
	if reason, err := site.executor().step(plan.FileEntries).Skip(t.Context()); err != nil || reason == "" {
		t.Errorf("got %q, %v", reason, err)
	}
}
