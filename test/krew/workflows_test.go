package krew

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestActionsArePinned checks what actionlint doesn't. Whoever can move an action's tag could change a release.
func TestActionsArePinned(t *testing.T) {
	files, err := filepath.Glob(filepath.Join(root, ".github", "workflows", "*"))
	if err != nil || len(files) == 0 {
		t.Fatalf("found no workflows: %v", err)
	}
	pinned := regexp.MustCompile(`uses: (\./|\S+@[0-9a-f]{40} # v\d)`)
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			if strings.Contains(line, "uses:") && !pinned.MatchString(line) {
				t.Errorf("%s: %s: write ACTION@COMMIT # VERSION", file, strings.TrimSpace(line))
			}
		}
	}
}
