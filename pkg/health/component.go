package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// maxLeaderAge is how long a component may go without a leader. Its Lease lasts for 15 s.
const maxLeaderAge = time.Minute

// checkComponents checks the scheduler, the controller manager and konnectivity. They end if they can't write to etcd.
func (d *diagnosis) checkComponents() {
	if !d.writable() {
		return
	}
	for _, c := range d.unexplained() {
		missing := union(c.Missing, d.withoutLeader(c))
		if len(missing) == 0 {
			continue
		}
		verb := "doesn't"
		if len(missing) > 1 {
			verb = "don't"
		}
		f := finding(ComponentDown, Problem, c.Name, "%s %s run on "+theHosts, List(missing), verb)
		d.blame(c, f.detail(logged(c)).fix(d.restart(c)))
	}
}

// withoutLeader returns the components that seem to run on a controller, although none of them does its work.
func (d *diagnosis) withoutLeader(c Controller) []string {
	return slices.DeleteFunc(slices.Clone(c.Components), func(name string) bool {
		renewed, found := d.objects().Leaders[name]
		return !found || d.Now().Sub(renewed) < maxLeaderAge || c.Uptime < startTime
	})
}

func (d *diagnosis) checkVersions() {
	var versions []string
	for _, c := range d.unexplained() {
		versions = append(versions, c.Version)
	}
	if len(versions) > 0 {
		api, _ := k0s.ParseVersion(versions[0]) // no Node is too old for an unknown version
		d.findings.add(TooOld(d.objects().Nodes, api, d.Selection)...)
	}
	if d.Settings != nil {
		versions = d.Settings.Versions
	}
	pending := d.objects().Upgrade != nil || d.Settings != nil && d.Settings.Changes != ""
	if versions = distinct(versions); len(versions) > 1 && !pending {
		d.findings.add(finding(VersionsDiffer, Problem, "", "the hosts run different versions of k0s: %s", List(versions)).
			fix(byHand("Set spec.k0s.version in the cluster file."), d.command("", "apply")))
	}
}

// distinct returns the sorted texts that aren't empty.
func distinct(texts []string) []string {
	texts = slices.DeleteFunc(slices.Clone(texts), func(text string) bool { return text == "" })
	slices.Sort(texts)
	return slices.Compact(texts)
}

func (d *diagnosis) apiServerRow() Row {
	row := Row{ID: "api-servers", Title: "API servers"}
	ready, unchecked, all := 0, 0, 0
	var versions []string
	var dates []time.Time
	for _, c := range d.Controllers {
		_, isMember := c.Member(d.Etcd.Members)
		if !isMember && (len(d.Etcd.Members) > 0 || c.SSH == nil && c.CA == "") {
			continue
		}
		all++
		switch {
		case c.SSH != nil && (c.Serves || len(d.Etcd.Members) == 0):
			unchecked++
		case c.SSH == nil && c.CA != "" && c.API == nil:
			ready++
		}
		versions = append(versions, c.Version)
		if first, found := firstToExpire(c.Certificates, false); found {
			dates = append(dates, first.Expires)
		}
	}
	row.count(ready, unchecked, all, "ready")
	if versions = distinct(versions); len(versions) > 0 {
		row.Summary += "; " + strings.Join(versions, ", ")
	}
	if len(dates) > 0 {
		left := slices.MinFunc(dates, time.Time.Compare).Sub(d.Now())
		row.Summary += "; certificates " + strings.Replace(Expiry(left), "expires", "expire", 1)
	}
	row.Degraded = row.Degraded || len(d.findings.With(ComponentDown)) > 0
	return row
}

func (d *diagnosis) upgradeRows() []Row {
	upgrade := d.objects().Upgrade
	if upgrade == nil {
		return nil
	}
	done := 0
	var current []string
	for _, n := range upgrade.Controllers {
		switch {
		case n.Upgrading:
			current = append(current, n.Name)
		case n.Version == upgrade.Version:
			done++
		}
	}
	row := Row{ID: "upgrade", Title: "Upgrade"}
	row.Summary = fmt.Sprintf("%d/%d controllers run %s", done, len(upgrade.Controllers), upgrade.Version)
	if len(current) > 0 {
		row.Summary += "; upgrading " + strings.Join(current, ", ")
	}
	return []Row{row}
}

func (d *diagnosis) controllerRows() []Row { return []Row{d.apiServerRow(), Etcd(d.Etcd)} }
