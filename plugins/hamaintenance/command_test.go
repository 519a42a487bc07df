package hamaintenance

import (
	"io"
	"strings"
	"testing"

	"k8s.io/cli-runtime/pkg/genericiooptions"
)

func TestFlagsBeforeTheSubcommand(t *testing.T) {
	const readsFile = "open missing.yaml"
	for line, want := range map[string]string{
		"-f missing.yaml start cp2":              readsFile,
		"--yes start cp2 -f missing.yaml":        readsFile,
		"-f missing.yaml -y end cp2":             readsFile,
		"--dry-run end cp2 -f missing.yaml":      readsFile,
		"--skip-drain start cp2 -f missing.yaml": readsFile,
		"--yes --parallel 0 start cp2":           "--parallel=0: must be at least 1",
		"--skip-drain end cp2":                   "unknown flag: --skip-drain",
		"--yes start":                            "specify one host",
		"-f missing.yaml cp2":                    "no subcommand specified",
	} {
		command := New(genericiooptions.NewTestIOStreamsDiscard())
		command.SetArgs(strings.Fields(line))
		command.SetOut(io.Discard)
		if err := command.Execute(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", line, err, want)
		}
	}
}
