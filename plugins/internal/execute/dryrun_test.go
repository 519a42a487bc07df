package execute

import (
	"bytes"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

// dryRunOf returns the output of a dry run, without the time in the names of files.
func dryRunOf(t *testing.T, e *Executor, c Command) string {
	t.Helper()
	t.Setenv("LC_ALL", "C.UTF-8")
	var out bytes.Buffer
	e.options.Out, e.options.DryRun = &out, "client"
	if err := e.Run(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	return regexp.MustCompile(`\d{8}T\d{6}Z`).ReplaceAllString(out.String(), "TIME")
}

func TestDryRunOfARecovery(t *testing.T) {
	site, _ := lostQuorumSite(t)
	golden.Compare(t, "recover", dryRunOf(t, site.executor(), Command{Goal: plan.Recover{}}))
	site.expectOnlyReads()
}

func TestDryRunOfARestore(t *testing.T) {
	for name, members := range map[string]int{"restore-in-place": 3, "restore-on-new-hosts": 0} {
		site := newFakeSite(t, members)
		e := site.executor()
		golden.Compare(t, name, dryRunOf(t, e, Command{Goal: restoreOf(e)}))
		site.expectOnlyReads()
	}
}

func TestDryRunShowsTheHooksOfHostsThatAreResetFirst(t *testing.T) {
	site, _ := lostQuorumSite(t)
	for i, h := range site.File.Cluster.Controllers() {
		h.Hooks.Before, h.Hooks.After = []string{fmt.Sprint("before-", i+1)}, []string{fmt.Sprint("after-", i+1)}
	}
	out := dryRunOf(t, site.executor(), Command{Goal: plan.Recover{}})
	if got := regexp.MustCompile(`(before|after)-\d`).FindAllString(out, -1); !slices.Equal(got, []string{"before-2", "after-2"}) {
		t.Errorf("got %q in:\n%s", got, out)
	}
}

func TestDryRunShowsWarnings(t *testing.T) {
	site := newFakeSite(t, 1)
	e := site.executor()
	e.State().Objects.Syncer = []kube.SyncerStatus{{Result: "Failed", Message: "from the syncer"}}
	dryRunOf(t, e, Command{Goal: restoreOf(e), Warn: func(context.Context, plan.Plan) { site.Settings.Report.Warn("from the command") }})
	if said := site.Said(); !strings.Contains(said, "from the syncer") || !strings.Contains(said, "from the command") {
		t.Errorf("got:\n%s", said)
	}
}

func TestDryRunShowsTheFilesInABackup(t *testing.T) {
	const path = "/etc/k0s/audit.yaml"
	e := newFakeSite(t, 0).executor()
	e.Backup.ConfigFiles = map[string]k0s.ConfigFile{path: {}}
	if out := dryRunOf(t, e, Command{Goal: restoreOf(e)}); !strings.Contains(out, path) {
		t.Errorf("got:\n%s", out)
	}
}
