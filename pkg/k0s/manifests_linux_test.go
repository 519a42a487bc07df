package k0s

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestListManifests(t *testing.T) {
	dir := t.TempDir()
	create := func(names ...string) {
		for _, name := range names {
			file := filepath.Join(dir, name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte("text"), 0o600)); err != nil {
				t.Fatal(err)
			}
		}
	}
	list := func(dir string) (Manifests, error) {
		out, err := exec.Command("sh", "-c", manifestsScript, "-", dir).Output()
		if err != nil {
			t.Fatal(err)
		}
		return parseManifests(string(out))
	}
	applied := []string{".hidden/a.yaml", "app/-n.yaml", "app/.a.yaml", "app/größe $1 *.yaml", "calico/calico.yaml"}
	create(applied...)
	create("top.yaml", "app/a.yml", "app/below/a.yaml", "app/folder.yaml/a", "empty/README",
		"calico/calico-DaemonSet-calico-node.yaml", "calico_init/calico-crd-a.yaml", "helm/0_helm_extension_a.yaml",
		"konnectivity/konnectivity-agent.yaml")
	err := errors.Join(os.Symlink("../top.yaml", dir+"/app/link.yaml"), os.Symlink("nowhere", dir+"/app/broken.yaml"),
		os.Symlink("app", dir+"/linked"))
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{}
	for _, name := range append(applied, "app/link.yaml") {
		want[name] = fmt.Sprintf("%x", sha256.Sum256([]byte("text")))
	}
	if got, err := list(dir); err != nil || !maps.Equal(got.Files, want) || !slices.Contains(got.Stacks, "empty") {
		t.Errorf("got %v, %v", got, err)
	}
	if got, err := list(dir + "/missing"); err != nil || len(got.Stacks) > 0 {
		t.Errorf("without a folder: got %v, %v", got, err)
	}
	create("app/two\nlines.yaml")
	if got, err := list(dir); err == nil {
		t.Errorf("with a line break in a name: got %v", got)
	}
}

func TestAHostCantNameOtherFilesAsManifests(t *testing.T) {
	digest := strings.Repeat("0", 64)
	for _, out := range []string{
		digest + "  ./../a.yaml", digest + "  ././a.yaml", digest + "  ./app/../../a.yaml", digest + "  /etc/a.yaml",
		digest + "  ./app/authorized_keys", digest + "  ./app/\x1b[2J.yaml", "stack ./..", "xyz  ./app/a.yaml",
		strings.Repeat("stack ./app\n", maxManifests+1),
	} {
		if got, err := parseManifests(out); err == nil {
			t.Errorf("%.100q: got %v", out, got.Files)
		}
	}
}

func TestMissingManifests(t *testing.T) {
	own := Manifests{Files: map[string]string{"a/same": "2", "a/other": "3", "a/own": "1"}}
	got := MissingManifests(own, []Manifests{
		{Files: map[string]string{"a/same": "1", "a/other": "1", "a/both": "1"}},
		{Files: map[string]string{"a/same": "2", "a/other": "2", "a/both": "2", "b/second": "1"}},
	})
	if want := map[string]int{"a/other": 0, "a/both": 0, "b/second": 1}; !maps.Equal(got, want) {
		t.Errorf("got %v", got)
	}
}
