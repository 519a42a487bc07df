package controlplane

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// service returns the command line in the host's k0s service.
func (m *Controller) service() *k0s.Status { return &k0s.Status{Args: m.Facts.K0sArgs} }

// observeWorkloads returns what k0s deploys while the controller is its leader.
func (m *Controller) observeWorkloads(ctx context.Context) health.Workloads {
	w := health.Workloads{Charts: k0s.Charts(m.Config)}
	w.Static = m.Config != nil && len(m.Facts.K0sArgs) > 0 && !m.service().DynamicConfig() && m.service().InstallsCharts()
	if m.service().Disables("applier-manager") {
		return w
	}
	manifests, err := m.K0s.Manifests(ctx)
	if w.Unknown = machine.CauseOf(err); err == nil {
		w.Manifests, w.Planned = &manifests, m.PlannedManifests(manifests)
	}
	return w
}

// KeptFlags is like InstallFlags, but keeps dynamic configuration on or off as it is in the running cluster. The file
// of a cluster from k0sctl can lack that setting, and a controller without it would install the charts in an outdated
// k0s.yaml. Only ha-update changes the setting, after it has checked the releases.
func (cp *ControlPlane) KeptFlags() []string {
	installed := machine.Filter(cp.Inspected(), func(m *Controller) bool {
		return m.complete() && len(m.Facts.K0sArgs) > 0
	})
	if len(installed) == 0 {
		return cp.InstallFlags()
	}
	if slices.ContainsFunc(installed, func(m *Controller) bool { return m.service().DynamicConfig() }) {
		return []string{dynamicConfig}
	}
	return nil
}

// K0sLeader returns the controller that applies manifests and charts now, or nil if that's unknown.
func (cp *ControlPlane) K0sLeader(ctx context.Context) *Controller {
	k, err := cp.API(ctx)
	if err != nil {
		return nil
	}
	id, _ := k.K0sLeader(ctx)
	for _, m := range cp.Controllers() {
		if id != "" && m.Running() && m.Status().Vars.InvocationID == id {
			return m
		}
	}
	return nil
}

// donors returns the members whose manifests new controllers get. The seed comes first.
func (cp *ControlPlane) donors() []*Controller {
	others := machine.Filter(cp.Controllers(), func(m *Controller) bool { return m != cp.Seed && m.Voter && !m.newcomer })
	return append([]*Controller{cp.Seed}, others...)
}

// detailManifests lists the manifests that a new controller gets, as far as the snapshot shows them.
func (cp *ControlPlane) detailManifests(m *Controller) []string {
	var members []k0s.Manifests
	for _, member := range cp.donors() {
		if seen := member.Seen.Workloads.Manifests; seen != nil {
			members = append(members, *seen)
		}
	}
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(k0s.MissingManifests(k0s.Manifests{}, members))) {
		lines = append(lines, m.Name()+": file "+m.K0s.ManifestPath(name))
	}
	return lines
}

// copyManifests gives a new controller the user's manifests before k0s starts there. It asks the members again, because
// earlier steps may have installed or restored them. A member that can't list its manifests doesn't stop the join.
func (cp *ControlPlane) copyManifests(ctx context.Context, m *Controller) error {
	var donors []*Controller
	var members []k0s.Manifests
	for _, member := range cp.donors() {
		if manifests, err := member.K0s.Manifests(ctx); err != nil {
			cp.Report.Warn(fmt.Sprintf("%v: copy its files to %s yourself", member.At(err), m.Name()))
		} else if len(manifests.Files) > 0 {
			donors, members = append(donors, member), append(members, manifests)
		}
	}
	if len(donors) == 0 {
		return nil
	}
	own, err := m.K0s.Manifests(ctx)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(own.Files)) {
		if !slices.ContainsFunc(members, func(member k0s.Manifests) bool { return member.Files[name] != "" }) {
			cp.Report.Warn(fmt.Sprintf("only %s has %s: copy it to the other controllers, or delete it", m.Name(),
				m.K0s.ManifestPath(name)))
		}
	}
	missing := k0s.MissingManifests(own, members)
	for _, name := range slices.Sorted(maps.Keys(missing)) {
		donor := donors[missing[name]]
		cp.Report.Host(m.Name()).Update("copying manifests")
		if err := m.CopyManifest(ctx, cp.Settings, donor.Machine, name); err != nil {
			return err
		}
		if own.Files[name] != "" {
			cp.Report.Warn(fmt.Sprintf("%s gets the manifest %s from %s: its own is now %s", m.Name(), name, donor.Name(),
				m.K0s.ManifestPath(name)+machine.PreviousManifest))
		}
	}
	return nil
}
