package execute

import (
	"io"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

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
