package hastatus

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
)

func TestFixesHaveTheUsersSpelling(t *testing.T) {
	snapshot := &health.Snapshot{
		Taken:     time.Now(),
		Selection: health.Selection{File: "c.yaml"},
		Objects:   &health.Objects{Unknown: &health.Cause{Text: "kubectl ha apply is running"}},
		Admins:    []kube.Admin{{File: "kubeconfig", User: "admin"}}, // it has expired
	}
	show := func(format string) string {
		var out strings.Builder
		o := newOptions(genericiooptions.IOStreams{Out: report.NewFilter(&out)})
		o.Output = format
		report.Respell(o.Out, report.Spelling{Program: []string{"my tools/kubectl-ha"}})
		if err := o.print(o.Out, snapshot, report.Painter{}); err != nil {
			t.Fatal(err)
		}
		return out.String()
	}
	if table := show("table"); !strings.Contains(table, " 'my tools/kubectl-ha' restart -f c.yaml\n") {
		t.Errorf("got\n%s", table)
	}
	var status controlPlaneStatus
	if err := json.Unmarshal([]byte(show("json")), &status); err != nil {
		t.Fatal(err)
	}
	want := []string{"my tools/kubectl-ha", "restart", "-f", "c.yaml"}
	if found := status.Findings.With(health.KubeconfigExpired); len(found) != 1 ||
		!slices.Equal(found[0].Fix[0].Command, want) {
		t.Errorf("got %+v, want the fix %q", status.Findings, want)
	}
	if observed := show("snapshot"); !strings.Contains(observed, "kubectl ha apply is running") {
		t.Errorf("a snapshot must show what was observed, but got\n%s", observed)
	}
}
