package health

import (
	"path"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// parseFiles reads a list such as "app/a=1 empty", with files and their digests, and empty folders.
func parseFiles(list string) *k0s.Manifests {
	m := &k0s.Manifests{Files: map[string]string{}}
	for item := range strings.FieldsSeq(list) {
		if name, digest, isFile := strings.Cut(item, "="); isFile {
			m.Files[name+".yaml"], item = digest, path.Dir(name)
		}
		m.Stacks = append(m.Stacks, item)
	}
	return m
}

// manifests gives each controller a list for parseFiles. What follows " + " is in the cluster file.
func (s healthy) manifests(lists ...string) {
	for i, list := range lists {
		present, planned, _ := strings.Cut(list, " + ")
		s.Controllers[i].Workloads = Workloads{Manifests: parseFiles(present), Planned: parseFiles(planned).Files}
	}
}

func TestWhatManifestsPrevent(t *testing.T) {
	const everything = "status restart eject update"
	for name, c := range map[string]struct {
		lists  []string
		change func(healthy)
		want   string
	}{
		"the same":                     {[]string{"app/a=1", "app/a=1", "app/a=1"}, nil, ""},
		"another file":                 {[]string{"app/a=1", "app/a=1", "app/b=1"}, nil, everything},
		"another version":              {[]string{"app/a=1", "app/a=1", "app/a=2"}, nil, everything},
		"an empty folder":              {[]string{"app/a=1", "app/a=1", "app"}, nil, everything},
		"no folder":                    {[]string{"app/a=1", "", ""}, nil, "eject"},
		"an interrupted update":        {[]string{"app/a=2 + app/a=2", "app/a=1 + app/a=2", "app + app/a=2"}, nil, "restart eject"},
		"an interrupted download":      {[]string{"app/a=1", "app + app/a=", "app + app/a="}, nil, "restart eject"},
		"an update that leaves a file": {[]string{"app/b=1 + app/a=1", "app + app/a=1", "app + app/a=1"}, nil, everything},
		"an update of only one":        {[]string{"app/a=1 + app/a=2", "app/a=1", "app/a=1"}, nil, "update"},
		"a stopped controller":         {[]string{"app/a=1", "app/a=1", "app"}, func(s healthy) { s.stop(2) }, everything},
		"a dead controller":            {[]string{"app/a=1", "app/a=1", "app"}, func(s healthy) { s.powerOff(2) }, ""},
		"a controller that's restored": {[]string{"app/a=1", "app/a=1", "app"}, func(s healthy) { s.Controllers[2].EtcdData = false }, ""},
		"a running command": {
			[]string{"app/a=1", "app/a=1", "app"}, func(s healthy) { s.Controllers[0].LockedBy = "anna" }, "restart eject update",
		},
	} {
		s := healthy{load(t, "testdata/healthy.json")}
		if s.manifests(c.lists...); c.change != nil {
			c.change(s)
		}
		var got []string
		for i, findings := range []Findings{
			Diagnose(s.Snapshot).Findings.With(ManifestsDiffer), LeaderChange(s.Snapshot), Removal(s.Snapshot),
			ManifestsAfterUpdate(s.Snapshot),
		} {
			if len(findings.Errors()) > 0 {
				got = append(got, strings.Fields(everything)[i])
			}
			for _, f := range findings {
				if firstCommand(f.Fix) == "apply" && len(ManifestsAfterUpdate(s.Snapshot)) > 0 {
					t.Errorf("%s: the fix is refused: %v", name, f)
				}
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
