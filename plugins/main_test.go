package plugins

import (
	"strings"
	"testing"

	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

func TestProgramNameSelectsTheCommand(t *testing.T) {
	for program, want := range map[string]string{
		"kubectl-ha_init": "kubectl ha-init", "/opt/krew/bin/kubectl-ha_join": "kubectl ha-join",
		"kubectl-ha_eject.exe":   "kubectl ha-eject",
		"./kubectl-etcd_members": "kubectl etcd-members", "kubectl-ha": "kubectl ha", "renamed": "kubectl ha",
	} {
		if got := choose(program, genericiooptions.NewTestIOStreamsDiscard()).DisplayName(); got != want {
			t.Errorf("%s runs %q, want %q", program, got, want)
		}
	}
}

func TestFirstArgumentSelectsTheCommand(t *testing.T) {
	for line, want := range map[string]string{
		"init --help":                "kubectl ha init -f cluster.yaml\n",
		"join --help":                "kubectl ha join [-f FILE]",
		"eject --help":               "kubectl ha eject cp3\n",
		"etcd-members remove --help": "kubectl ha etcd-members remove ",
		"":                           "  eject ",
	} {
		streams, _, out, _ := genericiooptions.NewTestIOStreams()
		code := Main(append([]string{"kubectl-ha"}, strings.Fields(line)...), streams)
		if text := out.String(); code != cli.ExitDone || !strings.Contains(text, want) || strings.Contains(text, "kubectl ha-") {
			t.Errorf("kubectl ha %s: exit code %d, want %q in:\n%s", line, code, want, text)
		}
	}
	streams, _, _, errOut := genericiooptions.NewTestIOStreams()
	if code := Main([]string{"kubectl-ha", "int"}, streams); code != cli.ExitUsage || !strings.Contains(errOut.String(), `"int"`) {
		t.Errorf("an unknown command: exit code %d, %s", code, errOut)
	}
}

func TestErrorsAreFiltered(t *testing.T) {
	streams, _, _, errOut := genericiooptions.NewTestIOStreams()
	Main([]string{"kubectl-ha_init", "-f", "a\x1b[2J\u202eb"}, streams)
	if !strings.Contains(errOut.String(), "a[2Jb") {
		t.Errorf("got %q", errOut)
	}
}
