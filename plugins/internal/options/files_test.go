package options

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

const namespace = "{apiVersion: v1, kind: Namespace, metadata: {name: a}}"

func TestFolder(t *testing.T) {
	file := writeClusterFile(t)
	dir := filepath.Dir(file)
	o := parse(t, "-f", dir)
	if err := errors.Join(os.WriteFile(dir+"/a.yaml", []byte(namespace), 0o600), o.Complete(), o.CheckFileUnchanged()); err != nil {
		t.Fatal(err)
	}
	if got := o.WithClusterFlags("kubectl ha apply"); got != "kubectl ha apply -f "+dir || o.Selection().File != file {
		t.Errorf("got %q and %+v", got, o.Selection())
	}
	if _, entries, err := o.AddHosts(config.RoleWorker, "10.10.5.9"); err != nil || entries.path != file || len(o.Cluster.Manifests) != 1 {
		t.Errorf("got %+v, %v", entries, err)
	}
	if err := errors.Join(os.WriteFile(dir+"/b.yaml", nil, 0o600), o.CheckFileUnchanged()); cli.ExitCode(err) != cli.ExitRetry {
		t.Errorf("a new file: got %v", err)
	}
}

func TestStandardInput(t *testing.T) {
	for edit, code := range map[bool]int{true: cli.ExitUsage, false: cli.ExitDone} {
		o := parse(t, "-f", "-")
		o.In, o.EditFile = strings.NewReader(machinetest.ClusterFile), edit
		if err := errors.Join(o.Complete(), o.Complete(), o.CheckFileUnchanged()); err != nil || o.FileRecord().Paths != nil {
			t.Fatalf("got %v and the record %v", err, o.FileRecord())
		}
		if _, _, err := o.AddHosts(config.RoleWorker, "10.10.5.9"); cli.ExitCode(err) != code {
			t.Errorf("--edit-file=%t: got %v", edit, err)
		}
	}
}

func TestConcurrency(t *testing.T) {
	for _, c := range []struct {
		option, args            string
		parallel, most, uploads int
	}{
		{"", "", 10, 0, 0},
		{"limit: 30, uploads: 5", "", 30, 30, 5},
		{"limit: 30", "--parallel 2", 2, 2, 0},
	} {
		o := parse(t, strings.Fields("-f - "+c.args)...)
		o.In = strings.NewReader(strings.Replace(machinetest.ClusterFile, "\nspec:\n", "\nspec:\n  options: {concurrency: {"+c.option+"}}\n", 1))
		if err := o.Complete(); err != nil {
			t.Fatal(err)
		}
		if s := o.NewSettings(nil); s.Parallel != c.parallel || cap(s.Uploads) != c.uploads || o.PlanOptions().MaxWorkers != c.most {
			t.Errorf("%+v: got %+v and %+v", c, s, o.PlanOptions())
		}
	}
}
