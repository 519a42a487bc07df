package haupdate

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// installedReleases returns the releases from k0s's configuration. Without an API, it assumes that those in the
// controllers' k0s.yaml are installed.
func installedReleases(s *health.Snapshot) []k0s.Release {
	if s.Objects.Unknown == nil {
		return s.Objects.Releases
	}
	var releases []k0s.Release
	for _, c := range s.Controllers {
		for _, chart := range c.Workloads.Charts {
			if r := (k0s.Release{Chart: chart}); c.Workloads.Static && !slices.Contains(releases, r) {
				releases = append(releases, r)
			}
		}
	}
	return releases
}

// planLosses returns the releases that k0s uninstalls or downgrades once the ClusterConfig object and these controllers
// have changed. It adds them to the changes that the user sees.
func planLosses(releases []k0s.Release, object *drift.Dynamic, controllers []*drift.Update) []k0s.Loss {
	var losses []k0s.Loss
	for _, u := range controllers {
		config, changes := u.Config, &u.Changes
		if u.UsesObject() && object.Object != nil { // otherwise, k0s creates the object from k0s.yaml
			config = object.Object
		}
		if u.UsesObject() && len(object.Changes) > 0 {
			changes = &object.Changes
		}
		if !(&k0s.Status{Args: u.Install.Flags}).InstallsCharts() || len(*changes) == 0 {
			continue
		}
		for _, loss := range k0s.Losses(releases, k0s.Charts(config)) {
			if change := (drift.Change{Where: "Helm", Text: loss.String()}); !slices.Contains(*changes, change) {
				*changes = append(*changes, change)
			}
			if !slices.Contains(losses, loss) {
				losses = append(losses, loss)
			}
		}
	}
	return losses
}

// confirmLosses makes the user type the name of each release, unless it's in confirmed. --yes isn't enough, because
// a cluster file can be outdated without its owner's knowledge.
func confirmLosses(ctx context.Context, confirmer *cli.Confirmer, losses []k0s.Loss, confirmed []string) error {
	var names []string
	for _, loss := range losses {
		if !slices.Contains(names, loss.Name) {
			names = append(names, loss.Name)
		}
	}
	const keep = "to keep a Helm release as it is, list its chart and version in spec.extensions.helm.charts in the " +
		"cluster file"
	for _, loss := range losses {
		if slices.Contains(confirmed, loss.Name) {
			continue
		}
		err := confirmer.ConfirmName(ctx, fmt.Sprintf("Type %s to let k0s %s:", loss.Name, loss), loss.Name,
			fmt.Sprintf("k0s would %s: %s. Otherwise, rerun with --confirm-releases=%s", loss, keep, strings.Join(names, ",")))
		if err != nil {
			return err
		}
	}
	return nil
}

// isManifest reports whether k0s applies a file on the host.
func (a *attempt) isManifest(f machine.Copy) bool {
	_, is := a.K0s.ManifestName(f.Path)
	return is && a.Controller != nil
}

// writeManifests stops k0s first. A second after a change, k0s's leader deletes the objects that aren't in the files
// that have arrived by then.
func (a *attempt) writeManifests(ctx context.Context) error {
	files := machine.Filter(a.Files, a.isManifest)
	if len(files) == 0 {
		return nil
	}
	if err := a.Controller.Stop(ctx); err != nil {
		return a.At(err)
	}
	return a.At(a.putFiles(ctx, files))
}
