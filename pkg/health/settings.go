package health

import "slices"

func (d *diagnosis) settingsRows() []Row {
	s := d.Settings
	if s == nil || d.objects().Upgrade != nil {
		return nil
	}
	row := Row{ID: "settings", Title: "Settings", Summary: "same as in the cluster file"}
	switch {
	case len(s.Versions) == 0:
		row.Summary = UnknownSummary
	case s.Changes != "":
		row.Summary, row.Degraded = "different from the cluster file", true
	case len(distinct(s.Versions)) > 1:
		row.Summary, row.Degraded = "different versions of k0s", true
	}
	switch {
	case s.Newer != "":
		f := finding(SettingsDiffer, Problem, "", "the cluster file would downgrade k0s, which isn't possible")
		row.add(f.detail(s.Changes).fix(byHand("Set spec.k0s.version in the cluster file to %s.", s.Newer)))
	case s.Changes != "" && !d.willUpdate():
		f := finding(SettingsDiffer, Problem, "", "the cluster file has changes that aren't applied").detail(s.Changes)
		for _, name := range s.Hosts {
			if i := slices.IndexFunc(d.Workers, func(w Worker) bool { return w.Target == name }); i >= 0 {
				name = d.Workers[i].Name // as in the other findings
			}
			f.Hosts = append(f.Hosts, name)
		}
		row.add(d.withoutExplained(Findings{f.fix(d.command("To apply them", "apply"))})...)
	}
	return []Row{row}
}

// willUpdate reports whether the fix of a problem also applies the cluster file.
func (d *diagnosis) willUpdate() bool {
	for _, f := range d.findings.Of(Problem) {
		if slices.ContainsFunc(f.Fix, func(a Action) bool { return a.name() == "apply" }) {
			return true
		}
	}
	return false
}
