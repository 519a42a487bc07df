package hareset

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

func run(args ...string) (string, error) {
	command := New(genericiooptions.NewTestIOStreamsDiscard())
	var out bytes.Buffer
	command.SetOut(&out)
	command.SetErr(&out)
	command.SetArgs(args)
	err := command.Execute()
	return out.String(), err
}

func TestInvalidCommandLines(t *testing.T) {
	file := t.TempDir() + "/cluster.yaml"
	if err := os.WriteFile(file, []byte(machinetest.ClusterFile), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		args []string
		code int
		says string
	}{
		"no file":      {[]string{"--delete-cluster=prod"}, cli.ExitUsage, "no cluster file specified"},
		"a host":       {[]string{"-f", file, "cp1"}, cli.ExitUsage, `unexpected argument "cp1"`},
		"another name": {[]string{"-f", file, "--delete-cluster=test"}, cli.ExitRefused, "is for the cluster prod"},
	} {
		if _, err := run(c.args...); cli.ExitCode(err) != c.code || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: got %v, want %d, %s", name, err, c.code, c.says)
		}
	}
}
