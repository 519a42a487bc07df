package machine

import (
	"bytes"
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

func TestFingerprintsAgree(t *testing.T) {
	for _, size := range []int64{0, 1, smallFile, smallFile + 1} {
		content, path := make([]byte, size), filepath.Join(t.TempDir(), "file")
		rand.Read(content)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		want, err := fingerprint(bytes.NewReader(content), size)
		if err != nil {
			t.Fatal(err)
		}
		script := shell.Script(fingerprintScript, path).With("small", smallFile).With("n", sampleSize)
		got, err := exec.CommandContext(t.Context(), "sh", "-c", script.String()).CombinedOutput()
		if err != nil || !strings.Contains(string(got), " "+want+" ") {
			t.Errorf("%d bytes: the script prints %s, want %s: %v", size, got, want, err)
		}
	}
}
