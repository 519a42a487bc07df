package join

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// donors returns the members whose manifests new controllers get. The seed comes first.
func donors(cp *controlplane.Scope, newcomers []*controlplane.Controller) []*controlplane.Controller {
	others := machine.Filter(cp.Controllers(), func(m *controlplane.Controller) bool {
		return m != cp.Seed && cp.IsVoter(m) && !slices.Contains(newcomers, m)
	})
	return append([]*controlplane.Controller{cp.Seed}, others...)
}

// detailManifests lists the manifests that a new controller gets, as far as the snapshot shows them.
func detailManifests(cp *controlplane.Scope, m *controlplane.Controller) []string {
	var members []k0s.Manifests
	for _, member := range donors(cp, nil) {
		if seen := cp.Observed(member).Workloads.Manifests; seen != nil {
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
func copyManifests(ctx context.Context, cp *controlplane.Scope, m *controlplane.Controller,
	newcomers []*controlplane.Controller) error {
	var sources []*controlplane.Controller
	var members []k0s.Manifests
	for _, member := range donors(cp, newcomers) {
		if manifests, err := member.K0s.Manifests(ctx); err != nil {
			cp.Report.Warn(fmt.Sprintf("%v: copy its files to %s yourself", member.At(err), m.Name()))
		} else if len(manifests.Files) > 0 {
			sources, members = append(sources, member), append(members, manifests)
		}
	}
	if len(sources) == 0 {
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
		donor := sources[missing[name]]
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
