package hastatus

import (
	"bytes"
	"strings"
	"testing"

	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

func TestInvalidCommandLines(t *testing.T) {
	for want, args := range map[string][]string{
		`unexpected argument "cp1"`:            {"cp1"},
		"--output=name: want one of table":     {"-o", "name"},
		"--interval=0s: want a positive":       {"--interval", "0s"},
		"--wait=-1s: want a positive":          {"--wait=-1s"},
		"--watch and --wait can't be combined": {"--watch", "--wait=1m"},
	} {
		command := New(genericiooptions.NewTestIOStreamsDiscard())
		command.SetArgs(args)
		command.SetOut(&bytes.Buffer{})
		command.SetErr(&bytes.Buffer{})
		if err := command.Execute(); cli.ExitCode(err) != cli.ExitUsage || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", args, err, want)
		}
	}
}
