package plugins

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"k8s.io/cli-runtime/pkg/genericiooptions"
	"k8s.io/klog/v2"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

func TestProgramNameSelectsTheCommand(t *testing.T) {
	for program, want := range map[string]string{
		"kubectl-ha_init": "kubectl ha-init", "/opt/krew/bin/kubectl-ha_join": "kubectl ha-join",
		"kubectl-ha_eject.exe":   "kubectl ha-eject",
		"./kubectl-etcd_members": "kubectl etcd-members", "kubectl-ha": "kubectl-ha",
		"kubectl-ha_status": "kubectl-ha_status", "renamed": "renamed",
	} {
		if got := choose(program, genericiooptions.NewTestIOStreamsDiscard()).DisplayName(); got != want {
			t.Errorf("%s runs %q, want %q", program, got, want)
		}
	}
}

// install makes $PATH contain only these programs, and returns the path by which kubectl would start kubectl-ha.
func install(t *testing.T, programs ...string) string {
	t.Helper()
	folder := t.TempDir()
	for _, name := range programs {
		if err := os.WriteFile(filepath.Join(folder, name), nil, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", folder)
	return filepath.Join(folder, "kubectl-ha")
}

func TestTyped(t *testing.T) {
	for name, c := range map[string]struct{ installed, program, want string }{
		"by kubectl":       {"kubectl kubectl-ha", "", "kubectl ha"},
		"by k0s kubectl":   {"kubectl-ha", "", "kubectl-ha"},
		"by a shell":       {"kubectl kubectl-ha", "kubectl-ha", "kubectl-ha"},
		"not in $PATH":     {"kubectl", "go/bin/kubectl-ha", "go/bin/kubectl-ha"},
		"another one also": {"kubectl kubectl-ha", "./kubectl-ha", "./kubectl-ha"},
	} {
		program := cmp.Or(c.program, install(t, strings.Fields(c.installed)...))
		if got := strings.Join(typed(program, exec.LookPath), " "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestLogsOfClientGoNeedVerbose(t *testing.T) {
	t.Cleanup(klog.ClearLogger)
	for flag, want := range map[string]bool{"-v": true, "-y": false} {
		streams, _, _, errOut := genericiooptions.NewTestIOStreams()
		Main([]string{"kubectl-ha", "etcd-members", "defrag", "-f", "missing.yaml", flag}, streams)
		klog.ErrorS(nil, "watch failed")
		if got := strings.Contains(errOut.String(), "watch failed"); got != want {
			t.Errorf("%s: got %q", flag, errOut)
		}
	}
}

func TestFirstArgumentSelectsTheCommand(t *testing.T) {
	program := install(t, "kubectl", "kubectl-ha")
	for line, want := range map[string]string{
		"init --help":                "kubectl ha init -f cluster.yaml\n",
		"join --help":                "kubectl ha join [-f FILE]",
		"eject --help":               "kubectl ha eject cp3\n",
		"etcd-members remove --help": "kubectl ha etcd-members remove ",
		"":                           "  eject ",
	} {
		streams, _, out, _ := genericiooptions.NewTestIOStreams()
		code := Main(append([]string{program}, strings.Fields(line)...), streams)
		if text := out.String(); code != cli.ExitDone || !strings.Contains(text, want) || strings.Contains(text, "kubectl ha-") {
			t.Errorf("kubectl ha %s: exit code %d, want %q in:\n%s", line, code, want, text)
		}
	}
	streams, _, _, errOut := genericiooptions.NewTestIOStreams()
	if code := Main([]string{"kubectl-ha", "int"}, streams); code != cli.ExitUsage || !strings.Contains(errOut.String(), `"int"`) {
		t.Errorf("an unknown command: exit code %d, %s", code, errOut)
	}
}

// TestHelpLayout checks the groups of commands and flags. TestReference in test/docs checks each command's text.
func TestHelpLayout(t *testing.T) {
	program := install(t, "kubectl", "kubectl-ha")
	for name, line := range map[string]string{"help": "--help", "help-eject": "eject --help"} {
		streams, _, out, _ := genericiooptions.NewTestIOStreams()
		Main(append([]string{program}, strings.Fields(line)...), streams)
		golden.Compare(t, name, out.String())
	}
}

func TestErrorsAreFiltered(t *testing.T) {
	streams, _, _, errOut := genericiooptions.NewTestIOStreams()
	Main([]string{"kubectl-ha_init", "-f", "a\x1b[2J\u202eb"}, streams)
	if !strings.Contains(errOut.String(), "a[2Jb") {
		t.Errorf("got %q", errOut)
	}
}
