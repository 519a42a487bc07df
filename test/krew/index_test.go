package krew

import (
	"path/filepath"
	"testing"
)

func TestIndexFollowsTheTags(t *testing.T) {
	index := t.TempDir()
	for _, c := range []struct{ pushed, want string }{
		{"v0.1.0-rc.1", "v0.1.0-rc.1"},
		{"v0.1.0-rc.2", "v0.1.0-rc.2"},
		{"v0.1.0", "v0.1.0"},
		{"v0.10.0-rc.1", "v0.1.0"},
		{"v0.10.0", "v0.10.0"},
		{"v0.9.1", "v0.10.0"},
	} {
		release := Release{Tag: c.pushed, Archives: t.TempDir(), Partial: true}
		if err := release.UpdateIndex(filepath.Join(root, "krew"), index); err != nil {
			t.Fatal(err)
		}
		for _, plugin := range plugins {
			got, err := listedVersion(filepath.Join(index, "plugins", plugin+".yaml"))
			if err != nil || got == nil || "v"+got.String() != c.want {
				t.Errorf("after %s, the index has %s %v, %v; want %s", c.pushed, plugin, got, err, c.want)
			}
		}
	}
}
