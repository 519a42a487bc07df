package k0s

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// listed returns the paths in a folder that a script would remove.
func listed(t *testing.T, folder string, script shell.Command) string {
	t.Helper()
	out, err := exec.Command("sh", "-c", script.With("action", "echo").String()).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	var names []string
	for line := range strings.FieldsSeq(string(out)) {
		if name, found := strings.CutPrefix(line, folder+"/"); found {
			names = append(names, name)
		}
	}
	return strings.Join(names, " ")
}

func TestUninstallSparesFolders(t *testing.T) {
	folder := t.TempDir()
	if err := os.WriteFile(folder+"/k0s", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(folder+"/bin", 0o700); err != nil {
		t.Fatal(err)
	}
	if got := listed(t, folder, shell.Script(eachInstalled, folder+"/bin", folder+"/k0s")); got != "k0s" {
		t.Errorf("got %q", got)
	}
}
