package drift

import (
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

func TestDescribeGroupsHosts(t *testing.T) {
	on := func(name string, changes ...Change) *Update {
		return &Update{Machine: &machine.Machine{Entry: &config.HostEntry{}, Facts: &host.Facts{Hostname: name}}, Changes: changes}
	}
	ttl, size := Change{"k0s.yaml", "+ spec.api.extraArgs.event-ttl: 2h"}, Change{"k0s.yaml", "- spec.api.extraArgs.v: 2"}
	version := Change{"k0s", "v1.36.3+k0s.2 → v1.36.4+k0s.0"}
	got := (&Drift{Controllers: []*Update{on("cp1", ttl, size, version), on("cp2", version), on("cp3", ttl, size, version), on("cp4")}}).String()
	want := `Changes on cp1 and cp3:
  k0s.yaml  + spec.api.extraArgs.event-ttl: 2h
            - spec.api.extraArgs.v: 2
  k0s       v1.36.3+k0s.2 → v1.36.4+k0s.0
Changes on cp2:
  k0s  v1.36.3+k0s.2 → v1.36.4+k0s.0`
	if got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
