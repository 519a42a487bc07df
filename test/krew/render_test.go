package krew

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// manifest is the part of a krew manifest that the tests use.
type manifest struct {
	Metadata struct{ Name string }
	Spec     struct {
		Version   string
		Platforms []struct {
			URI, Bin string
			Selector struct {
				MatchLabels struct{ OS, Arch string } `yaml:"matchLabels"`
			}
			Files []struct{ From string }
		}
	}
}

// TestManifestsMatchGoreleaser compares krew/*.yaml with .goreleaser.yaml, for every platform.
func TestManifestsMatchGoreleaser(t *testing.T) {
	g, err := ReadGoreleaser(root)
	if err != nil {
		t.Fatal(err)
	}
	archive := g.Archives[0]
	build := g.Build(archive)
	release := Release{Tag: "v0.3.0", Archives: t.TempDir(), Partial: true}
	for _, plugin := range plugins {
		text, err := release.Manifest(filepath.Join(root, "krew", plugin+".yaml"))
		if err != nil {
			t.Fatal(err)
		}
		var m manifest
		if err := yaml.Unmarshal(text, &m); err != nil {
			t.Fatal(err)
		}
		if m.Metadata.Name != plugin || m.Spec.Version != "v0.3.0" {
			t.Errorf("%s: the manifest is for %s %s", plugin, m.Metadata.Name, m.Spec.Version)
		}
		var platforms []string
		for _, p := range m.Spec.Platforms {
			platform := p.Selector.MatchLabels.OS + "/" + p.Selector.MatchLabels.Arch
			platforms = append(platforms, platform)
			name, err := archive.Name(platform)
			if err != nil {
				t.Fatal(err)
			}
			if want := "https://github.com/kubectl-ha/kubectl-ha/releases/download/v0.3.0/" + name; p.URI != want {
				t.Errorf("%s for %s: got %s, want %s", plugin, platform, p.URI, want)
			}
			program := build.Binary
			wanted := []string{program, "LICENSE", completion(plugin)}
			if strings.HasPrefix(platform, "windows/") { // kubectl can't run shell scripts there
				program += ".exe"
				wanted = []string{program, "LICENSE"}
			}
			var taken []string
			for _, file := range p.Files {
				taken = append(taken, file.From)
			}
			if !slices.Equal(taken, wanted) || p.Bin != program {
				t.Errorf("%s for %s: extracts %s and runs %s, want %s and %s", plugin, platform, taken, p.Bin, wanted, program)
			}
		}
		if !slices.Equal(platforms, build.Platforms()) {
			t.Errorf("%s: the manifest has the platforms %s, but a release has %s", plugin, platforms, build.Platforms())
		}
	}
}

// plugins are the plugins' names, as arguments of kubectl.
var plugins = []string{"ha", "ha-init", "ha-join", "ha-eject", "etcd-members"}

// completion returns the name of the script that kubectl runs to complete a plugin's arguments.
func completion(plugin string) string {
	return "kubectl_complete-" + strings.ReplaceAll(plugin, "-", "_")
}

func TestMissingArchive(t *testing.T) {
	release := Release{Tag: "v0.3.0", Archives: t.TempDir()}
	err := release.WriteIndex(filepath.Join(root, "krew"), t.TempDir())
	if err == nil || !strings.Contains(err.Error(), "kubectl-ha_linux_amd64.tar.gz") {
		t.Errorf("got %v, want an error that names the archive", err)
	}
}

func TestIndexWithURL(t *testing.T) {
	folder := t.TempDir()
	release := Release{Tag: "v0.3.0", Archives: t.TempDir(), URL: "https://downloads.example.org", Partial: true}
	if err := release.WriteIndex(filepath.Join(root, "krew"), folder); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(folder, "plugins/ha-init.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if uri, ok := strings.CutPrefix(strings.TrimSpace(line), "uri: "); ok &&
			!strings.HasPrefix(uri, "https://downloads.example.org/kubectl-ha_") {
			t.Errorf("got %s", uri)
		}
	}
}
