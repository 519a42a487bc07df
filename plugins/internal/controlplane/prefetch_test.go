package controlplane

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// TestPrefetchedFiles reads files with the real command.
func TestPrefetchedFiles(t *testing.T) {
	folder := t.TempDir()
	long, empty, missing := filepath.Join(folder, "a long one"), filepath.Join(folder, "empty"), filepath.Join(folder, "missing")
	content := bytes.Repeat([]byte("certificate:\n\x00"), 1000)
	for path, text := range map[string][]byte{long: content, empty: nil} {
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	w := machinetest.New(t, machinetest.ClusterFile)
	h := w.Hosts["10.10.4.10"]
	h.Answer = func(command string) (string, error) {
		out, err := exec.CommandContext(t.Context(), "sh", "-c", command).Output()
		return string(out), err
	}
	h.Files["/other"] = "other"
	p := &prefetched{Conn: h, paths: []string{long, empty, missing}, done: make(chan struct{}), timeout: time.Minute}
	p.files, p.err = readFiles(t.Context(), h, p.paths)
	close(p.done)
	for path, want := range map[string]string{long: string(content), empty: "", "/other": "other"} {
		if got, err := p.ReadFile(t.Context(), path); err != nil || string(got) != want {
			t.Errorf("%s: got %d bytes, %v", path, len(got), err)
		}
	}
	if _, err := p.ReadFile(t.Context(), missing); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing file: got %v", err)
	}
}
