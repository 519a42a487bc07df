package haupdate

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
)

func TestPlanLosses(t *testing.T) {
	const dynamic = "--enable-dynamic-config"
	with, _ := config.ParseObject([]byte("spec: {extensions: {helm: {charts: [{name: app}]}}}"))
	without, changed := config.Object{}, []drift.Change{{Where: "somewhere"}}
	for name, c := range map[string]struct {
		flag    string
		file    config.Object
		changes []drift.Change // on the controllers
		object  drift.Dynamic
		lost    bool
	}{
		"k0s.yaml keeps it":          {"", with, changed, drift.Dynamic{}, false},
		"k0s.yaml lacks it":          {"", without, changed, drift.Dynamic{}, true},
		"only workers change":        {"", without, nil, drift.Dynamic{}, false},
		"Helm is disabled":           {"--disable-components=helm", without, changed, drift.Dynamic{}, false},
		"the object keeps it":        {dynamic, without, changed, drift.Dynamic{Object: with}, false},
		"the object loses it":        {dynamic, with, nil, drift.Dynamic{Object: without, Changes: changed}, true},
		"an outdated object returns": {dynamic, with, changed, drift.Dynamic{Object: without}, true},
		"k0s creates the object":     {dynamic, without, changed, drift.Dynamic{}, true},
	} {
		d := &drift.Drift{Dynamic: c.object}
		for _, host := range []string{"cp1", "cp2"} {
			u := newWorker(host)
			u.Install.Flags, u.Config, u.Changes = []string{c.flag}, c.file, slices.Clone(c.changes)
			d.Controllers = append(d.Controllers, u)
		}
		losses := planLosses([]k0s.Release{{Chart: k0s.Chart{Name: "app"}}}, &d.Dynamic, d.Controllers)
		if named := strings.Count(d.String(), " app"); len(losses) != named || (named == 1) != c.lost {
			t.Errorf("%s: got %v, and this plan:\n%s", name, losses, d)
		}
	}
}

func TestEachLostReleaseNeedsItsOwnConsent(t *testing.T) {
	losses := []k0s.Loss{{Release: k0s.Release{Chart: k0s.Chart{Name: "a"}}}, {Release: k0s.Release{Chart: k0s.Chart{Name: "b"}}}}
	for _, c := range []struct {
		flag  []string
		typed string // empty without a terminal
		want  bool
	}{
		{nil, "", false}, {[]string{"a"}, "", false}, {[]string{"a", "b"}, "", true},
		{[]string{"a"}, "y\n", false}, {[]string{"a"}, "b\n", true},
	} {
		confirmer := &cli.Confirmer{In: strings.NewReader(c.typed), Out: io.Discard, Terminal: c.typed != "", Yes: true}
		if err := confirmLosses(t.Context(), confirmer, losses, c.flag); (err == nil) != c.want {
			t.Errorf("%v: got %v", c, err)
		}
	}
}
