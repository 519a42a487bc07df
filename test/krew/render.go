// Package krew builds a release on this machine, to test it before it's published, or for a custom krew index. It builds the
// archives that .goreleaser.yaml describes. From the templates in krew/, it renders the same manifests as krew-release-bot, which
// updates krew's central index.
package krew

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"text/template"
)

// Release describes the archives of a version.
type Release struct {
	Tag      string // such as v0.3.0
	Archives string // folder with the archives
	URL      string // URL of the folder with the archives; default: the one in the templates
	// Partial ignores missing archives. Their checksums in the manifest are invalid, so only the existing ones can be installed.
	Partial bool
}

// Manifest renders the template of a plugin's manifest.
func (r Release) Manifest(file string) ([]byte, error) {
	t, err := template.New(filepath.Base(file)).Funcs(template.FuncMap{"addURIAndSha": r.addURIAndSha}).ParseFiles(file)
	if err != nil {
		return nil, err
	}
	var manifest bytes.Buffer
	if err := t.Execute(&manifest, map[string]string{"TagName": r.Tag}); err != nil {
		return nil, err
	}
	return manifest.Bytes(), nil
}

// addURIAndSha does the same as krew-release-bot's template function.
func (r Release) addURIAndSha(pattern, tag string) (string, error) {
	t, err := template.New("url").Parse(pattern)
	if err != nil {
		return "", err
	}
	var url bytes.Buffer
	if err := t.Execute(&url, map[string]string{"TagName": tag}); err != nil {
		return "", err
	}
	name := path.Base(url.String())
	sum, err := r.sum(name)
	if err != nil {
		return "", err
	}
	uri := url.String()
	if r.URL != "" {
		uri = r.URL + "/" + name
	}
	return fmt.Sprintf("uri: %s\n    sha256: %s", uri, sum), nil
}

func (r Release) sum(name string) (string, error) {
	sum, err := sumOf(filepath.Join(r.Archives, name))
	if r.Partial && errors.Is(err, fs.ErrNotExist) {
		return strings.Repeat("f", 2*sha256.Size), nil
	}
	return sum, err
}

// WriteIndex creates a krew index in a folder. It renders each template to plugins/NAME.yaml.
func (r Release) WriteIndex(templates, folder string) error {
	files, err := filepath.Glob(filepath.Join(templates, "*.yaml"))
	if err != nil {
		return err
	}
	if len(files) == 0 {
		return fmt.Errorf("%s contains no templates: use this repository's folder krew", templates)
	}
	plugins := filepath.Join(folder, "plugins")
	if err := os.MkdirAll(plugins, 0o755); err != nil {
		return err
	}
	for _, file := range files {
		manifest, err := r.Manifest(file)
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(plugins, filepath.Base(file)), manifest, 0o644); err != nil {
			return err
		}
	}
	return nil
}
