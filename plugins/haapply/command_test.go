package haapply

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/preview"
)

// says reports whether an error has this text. An empty text stands for no error.
func says(err error, text string) bool {
	return (err == nil) == (text == "") && strings.Contains(fmt.Sprint(err), text)
}

func TestValidate(t *testing.T) {
	for line, want := range map[string]string{
		"":                                "",
		"--dry-run -o json --exit-code":   "",
		"--dry-run -o yaml":               "--output=yaml",
		"-o json":                         "add --dry-run",
		"--exit-code":                     "add --dry-run",
		"--snapshot=x.db --skip-snapshot": "--skip-snapshot",
		"--kubeconfig=missing":            "--merge-kubeconfig",
	} {
		o, flags := newOptions(genericiooptions.NewTestIOStreamsDiscard()), new(pflag.FlagSet)
		o.addFlags(flags)
		if err := flags.Parse(strings.Fields(line)); err != nil {
			t.Fatal(err)
		}
		if err := o.Validate(); !says(err, want) {
			t.Errorf("%s: got %v, want %q", line, err, want)
		}
	}
}

func TestReadPlan(t *testing.T) {
	saved := func(sum string) string {
		text, _ := json.Marshal(preview.Preview{Kind: preview.Kind, FileSHA256: sum})
		return string(text)
	}
	for _, c := range []struct {
		text, want string
		code       int
	}{
		{saved("ours"), "", cli.ExitDone},
		{saved("other"), "another version of cluster.yaml", cli.ExitRefused},
		{`{"fileSHA256": "ours"}`, "isn't a plan", cli.ExitError},
		{"Add cp4:", "isn't a plan", cli.ExitError},
	} {
		path := filepath.Join(t.TempDir(), "plan.json")
		if err := os.WriteFile(path, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := readPlan(path, &config.File{Name: "cluster.yaml", SHA256: "ours"})
		if !says(err, c.want) || cli.ExitCode(err) != c.code {
			t.Errorf("%s: got %v, want %q", c.text, err, c.want)
		}
	}
}

func TestCheckReviewed(t *testing.T) {
	planned := func(action preview.Action, text string, restarted []string, subjects ...string) *preview.Preview {
		v := &preview.Preview{Consequences: []preview.Consequence{{Template: "%s restarts.", Subjects: restarted}}}
		for _, subject := range subjects {
			v.Append(action, subject, drift.Change{Where: "k0s", Text: text})
		}
		return v
	}
	reviewed := planned(preview.Update, "v2", []string{"cp1"}, "cp1", "cp2")
	for name, c := range map[string]struct {
		plan *preview.Preview
		want string
	}{
		"the same":              {reviewed, ""},
		"less":                  {planned(preview.Update, "v2", nil, "cp2"), ""},
		"the same when printed": {planned(preview.Update, "V2", nil, "cp2"), ""},
		"another host":          {planned(preview.Update, "v2", nil, "cp2", "cp3"), "change cp3: k0s: v2"},
		"another value":         {planned(preview.Update, "v3", nil, "cp1"), "change cp1: k0s: v3"},
		"another action":        {planned(preview.Remove, "v2", nil, "cp1"), "remove cp1"},
		"another consequence":   {planned(preview.Update, "v2", []string{"cp2"}), "cp2 restarts."},
	} {
		err := checkReviewed(c.plan, reviewed, strings.ToLower)
		if !says(err, c.want) || err != nil && cli.ExitCode(err) != cli.ExitRefused {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func TestScriptsNeedAFlagToDeleteData(t *testing.T) {
	for name, c := range map[string]struct {
		terminal, yes, deleteData bool
		want                      string
	}{
		"a script":               {false, true, false, "--delete-data"},
		"--yes on a terminal":    {true, true, false, "--delete-data"},
		"only --delete-data":     {false, false, true, "--yes"},
		"a script with the flag": {false, true, true, ""},
		"the user answers":       {true, false, false, ""},
	} {
		hosts := observetest.New(t, machinetest.New(t, machinetest.ClusterFile), nil, nil)
		d := &dialog{Options: &Options{DeleteData: c.deleteData}, Executor: execute.New(commandName, hosts, execute.Inputs{})}
		target := plan.Target{Name: "w1", Worker: true, Listed: true, HostID: hosts.State().Workers[0].ID}
		confirmer := &cli.Confirmer{In: strings.NewReader("y\n"), Out: io.Discard, Terminal: c.terminal, Yes: c.yes}
		if err := d.confirm(t.Context(), confirmer, plan.Plan{{Removal: &plan.Removal{Target: target}}}); !says(err, c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}
