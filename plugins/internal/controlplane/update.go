package controlplane

import (
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// DesiredConfig returns the k0s.yaml that an existing member should have: the cluster file's, with the member's
// addresses. It keeps additional SANs, because clients may use them.
func (cp *ControlPlane) DesiredConfig(m *Controller) config.Object {
	object, _ := cp.WithAddresses(cp.File.Cluster.K0s.Config, m)
	object, _ = object.ForController("", "", m.Config.SANs())
	if cp.File.LoadBalancer.CPLB && m.Config.Unicast() { // ha-join and ha-eject change them
		object = object.ForPeers(m.Address.String(), m.Config.Peers())
	}
	return object
}

const dynamicConfig = "--enable-dynamic-config"

// InstallFlags returns the flags for `k0s install` that the cluster file doesn't list on a host.
func (cp *ControlPlane) InstallFlags() []string {
	if cp.File.Cluster.K0s.DynamicConfig {
		return []string{dynamicConfig}
	}
	return nil
}

// CheckUpdate returns the reasons why k0s can't be restarted on the controllers now. From then on, the run ignores
// those that aren't members.
func (cp *ControlPlane) CheckUpdate(s *health.Snapshot) []error {
	members, problems := cp.Members(s)
	if len(problems) > 0 {
		return problems
	}
	problems = slices.Concat(cp.CompareMembers(members), cp.CheckK0s(), machine.Problems(s.Objects.CheckIdle()))
	join := cp.Selection.Suggest("kubectl ha-join")
	for _, s := range cp.Unlisted {
		problems = append(problems, fmt.Errorf("controller %s isn't in the cluster file, but all controllers need "+
			"the same settings: add it with `%s %s`", s.Name, join, s.Address))
	}
	for _, m := range cp.nonVoters() {
		cp.Report.Warn(m.Name() + " isn't a member, and stays unchanged: to add it, run `" + join + "`")
		m.Part = machine.Ignored
	}
	return append(problems, cp.checkExternalAddress()...)
}
