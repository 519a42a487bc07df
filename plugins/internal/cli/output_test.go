package cli

import (
	"bytes"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/report"
)

func TestPrintedObjectsAreFiltered(t *testing.T) {
	var out bytes.Buffer
	f := report.NewFilter(&out)
	report.HideSecrets(f, strings.NewReplacer("problems", "${PASSWORD}").Replace)
	object := struct {
		Kind     string   `json:"kind"`
		Problems []string `json:"problems"`
	}{"Status", []string{"\x1b\u009bproblems"}}
	if err := PrintObject(f, "json", &object); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(strings.Fields(out.String()), ""); got != `{"kind":"Status","problems":["${PASSWORD}"]}` {
		t.Errorf("got %s", got)
	}
}
