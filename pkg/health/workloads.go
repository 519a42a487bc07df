package health

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// Workloads is what k0s deploys while a controller is its leader.
type Workloads struct {
	Manifests *k0s.Manifests `json:",omitempty"` // nil if they're unknown, or if the controller applies none
	Unknown   *Cause         `json:",omitempty"` // why Manifests couldn't be listed
	// Planned has the digests of the manifests that the cluster file has for the host. A digest is empty if ha apply is
	// going to download the file.
	Planned map[string]string `json:",omitempty"`

	Static bool        `json:",omitempty"` // it installs the Helm charts in its own k0s.yaml
	Charts []k0s.Chart `json:",omitempty"` // in its k0s.yaml
}

// LeaderChange returns the reasons against stopping k0s on a working controller: the next leader of k0s could delete
// objects or Helm releases. If a finding's fix is ha apply, Otherwise says how to do without that command.
func LeaderChange(s *Snapshot) Findings {
	d := &diagnosis{Snapshot: s}
	manifests := d.differingManifests(d.leaders()).Of(Problem)
	if len(manifests) > 0 && len(d.differingManifests(updated(d.leaders())).Of(Problem)) == 0 {
		update := d.command("To apply the files in the cluster file", "apply")
		manifests[0] = manifests[0].otherwise(manifests[0].Fix...).fix(update)
	}
	return slices.Concat(d.unknownManifests(), manifests, d.differingCharts())
}

// Removal is like LeaderChange, for removing a working controller. It may have the only copy of a folder.
func Removal(s *Snapshot) Findings {
	d := &diagnosis{Snapshot: s}
	findings := LeaderChange(s)
	for _, f := range d.differingManifests(d.leaders()).Of(Warning) {
		f.Severity = Problem
		findings = append(findings, f)
	}
	return findings
}

// ManifestsAfterUpdate is like LeaderChange, for the manifests that the controllers have after ha apply. So it doesn't
// keep that command from finishing its own work.
func ManifestsAfterUpdate(s *Snapshot) Findings {
	d := &diagnosis{Snapshot: s}
	findings := d.differingManifests(updated(d.leaders())).Of(Problem)
	for i, f := range findings {
		if slices.ContainsFunc(d.leaders(), func(c Controller) bool { return len(c.Workloads.Planned) > 0 }) {
			findings[i].Message = "after the update, " + f.Message
			findings[i].Fix = append(findings[i].Fix, byHand(
				"In %s, list the same manifests in the files of every controller.", d.Selection.file()))
		}
	}
	return append(d.unknownManifests(), findings...)
}

// checkWorkloads leaves differences to settingsRows if ha apply removes them.
func (d *diagnosis) checkWorkloads() {
	if d.busy() || !d.Etcd.HasQuorum() { // a command changes one controller after the other
		return
	}
	if len(d.differingManifests(updated(d.leaders()))) > 0 {
		d.findings.add(d.differingManifests(d.leaders())...)
	}
	d.findings.add(slices.Concat(d.unknownManifests(), d.differingCharts())...)
}

// leaders returns the reachable controllers that can become k0s's leader, even if they're stopped now.
func (d *diagnosis) leaders() []Controller {
	id := d.Identity()
	return slices.DeleteFunc(slices.Clone(d.Controllers), func(c Controller) bool {
		_, isMember := c.Member(d.Etcd.Members)
		return c.SSH != nil || !id.HasCA(c.CA) || !c.EtcdData || !isMember && len(d.Etcd.Members) > 0
	})
}

// updated returns the controllers with the manifests in the cluster file.
func updated(controllers []Controller) []Controller {
	controllers = slices.Clone(controllers)
	for i, c := range controllers {
		if own := c.Workloads.Manifests; own != nil {
			after := k0s.Manifests{Stacks: slices.Clone(own.Stacks), Files: map[string]string{}}
			maps.Copy(after.Files, own.Files)
			for name, digest := range c.Workloads.Planned {
				after.Stacks, after.Files[name] = append(after.Stacks, path.Dir(name)), digest
			}
			controllers[i].Workloads.Manifests = &after
		}
	}
	return controllers
}

func (d *diagnosis) unknownManifests() (findings Findings) {
	for _, c := range d.leaders() {
		if cause := c.Workloads.Unknown; cause != nil && len(d.leaders()) > 1 {
			f := finding(NotChecked, Unknown, c.Name, "k0s's manifests couldn't be listed on "+theHosts)
			findings.add(f.detail(cause.Text))
		}
	}
	return findings
}

// differingManifests returns at most one finding. It's a warning if controllers only lack whole folders, because k0s
// then leaves their objects alone.
func (d *diagnosis) differingManifests(controllers []Controller) Findings {
	controllers = slices.DeleteFunc(controllers, func(c Controller) bool { return c.Workloads.Manifests == nil })
	all := map[string]string{}
	for _, c := range controllers {
		maps.Copy(all, c.Workloads.Manifests.Files)
	}
	var conflicts, gaps []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if line, conflict := compareManifest(name, controllers); conflict {
			conflicts = append(conflicts, line)
		} else if line != "" {
			gaps = append(gaps, line)
		}
	}
	f := finding(ManifestsDiffer, Problem, "", "the controllers have different files in k0s's manifests folder")
	effect := "The next leader of k0s deletes the objects that its own copy of a folder lacks."
	switch {
	case len(conflicts)+len(gaps) == 0:
		return nil
	case len(conflicts) == 0:
		f.Severity, effect = Warning, "k0s only applies a folder while its leader has a copy."
	}
	return Findings{f.detail(firstLines(slices.Concat(conflicts, gaps))+"\n"+effect).fix(
		byHand("To fix it by hand, give every controller the files that you want. Add files before you delete any."),
		byHand("k0s applies a new folder at once, so fill it in another place, and then move it into manifests."))}
}

// compareManifest says how a file differs, or returns an empty line. In a conflict, controllers that have its folder
// don't have the same file.
func compareManifest(name string, controllers []Controller) (line string, conflict bool) {
	var digests, lacking []string
	holders := map[string][]string{}
	for _, c := range controllers {
		switch digest, found := c.Workloads.Manifests.Files[name]; {
		case !found:
			lacking, conflict = append(lacking, c.Name), conflict || c.Workloads.Manifests.HasStackOf(name)
		case digest != "":
			digests, holders[digest] = union(digests, []string{digest}), append(holders[digest], c.Name)
		}
	}
	var parts []string
	if len(digests) > 1 {
		parts, conflict = append(parts, "one version on "+List(holders[digests[0]])), true
		for _, digest := range digests[1:] {
			parts = append(parts, "another on "+List(holders[digest]))
		}
	}
	if len(lacking) > 0 {
		parts = append(parts, "missing on "+List(lacking))
	}
	if len(parts) == 0 {
		return "", false
	}
	return name + ": " + strings.Join(parts, "; "), conflict
}

// differingCharts finds the controllers that would uninstall or downgrade a release as k0s's leader.
func (d *diagnosis) differingCharts() Findings {
	var hosts, lines []string
	for _, c := range d.leaders() {
		if !c.Workloads.Static {
			continue
		}
		for _, loss := range k0s.Losses(d.objects().Releases, c.Workloads.Charts) {
			hosts = union(hosts, []string{c.Name})
			lines = append(lines, fmt.Sprintf("As k0s's leader, %s would %s.", c.Name, loss))
		}
	}
	if len(hosts) == 0 {
		return nil
	}
	f := finding(ChartsDiffer, Problem, "", "the Helm charts in %s on %s aren't the installed ones", k0s.ConfigPath,
		List(hosts))
	f.Hosts = hosts
	edit := byHand("To do it by hand, correct the charts in %s on %s, and restart k0s there.", k0s.ConfigPath, List(hosts))
	return Findings{f.detail(firstLines(lines)).fix(
		byHand("List the charts that you want to keep in spec.extensions.helm.charts in the cluster file."),
		d.command("To apply that list", "apply"),
		d.command("If that changes nothing, because k0s hasn't read the list yet", "restart"),
	).otherwise(edit)}
}

// firstLines joins lines, and shortens long lists.
func firstLines(lines []string) string {
	const most = 20
	if len(lines) > most {
		lines = append(lines[:most-1:most-1], fmt.Sprintf("and %d more", len(lines)-most+1))
	}
	return strings.Join(lines, "\n")
}
