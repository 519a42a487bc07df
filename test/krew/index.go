package krew

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"go.yaml.in/yaml/v3"
	"k8s.io/apimachinery/pkg/util/version"
)

// UpdateIndex writes the release's manifests to the index in a folder, if they should replace the ones that it has.
func (r Release) UpdateIndex(templates, folder string) error {
	offered, err := version.ParseSemantic(r.Tag)
	if err != nil {
		return fmt.Errorf("reading the tag: %w", err)
	}
	listed, err := listedVersion(filepath.Join(folder, "plugins", "ha.yaml"))
	if err != nil {
		return err
	}
	if listed != nil && !replaces(offered, listed) {
		return nil
	}
	return r.WriteIndex(templates, folder)
}

// listedVersion returns the version in a manifest, or nil if the file doesn't exist.
func listedVersion(file string) (*version.Version, error) {
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var m struct{ Spec struct{ Version string } }
	if err := yaml.Unmarshal(text, &m); err != nil {
		return nil, fmt.Errorf("reading %s: %w", file, err)
	}
	return version.ParseSemantic(m.Spec.Version)
}

// replaces reports whether users should get the offered version. An index has only one version of a plugin, so it only
// lists a pre-release until there's a stable one.
func replaces(offered, listed *version.Version) bool {
	stable, wasStable := offered.PreRelease() == "", listed.PreRelease() == ""
	if stable != wasStable {
		return stable
	}
	return offered.AtLeast(listed)
}
