package drift

import (
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
)

func TestNewerOnlyNamesImpossibleDowngrades(t *testing.T) {
	const v34, v35, v36 = "v1.34.0+k0s.0", "v1.35.0+k0s.0", "v1.36.0+k0s.0"
	controller := func(running, previous, wanted string) *Update {
		service := k0s.Service{Version: running, PreviousVersion: previous}
		return &Update{Controller: new(controlplane.Controller), Installed: Installed{Service: service, Upgrade: wanted}}
	}
	for name, c := range map[string]struct {
		hosts []*Update
		want  string
	}{
		"no change":          {[]*Update{controller(v35, "", "")}, ""},
		"upgrade":            {[]*Update{controller(v34, "", v36)}, ""},
		"downgrade":          {[]*Update{controller(v36, "", v34), controller(v35, "", v34)}, v36},
		"unfinished upgrade": {[]*Update{controller(v36, v35, v35)}, ""},
	} {
		if got := (&Drift{Controllers: c.hosts}).Newer(); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
