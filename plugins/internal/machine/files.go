package machine

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// files returns the host's entries in the cluster file, with the placeholders in their URLs replaced.
func (m *Machine) files() []*config.UploadFile { return m.filesFor("") }

// filesFor is like files, for another version of k0s than the one in the cluster file, unless it's empty.
func (m *Machine) filesFor(k0sVersion string) []*config.UploadFile {
	files := slices.Clone(m.Entry.Files)
	for i, f := range files {
		if f.IsURL() {
			version, _ := k0s.ParseVersion(cmp.Or(k0sVersion, f.K0sVersion)) // it's valid, or the URL doesn't need it
			own := *f
			own.Source = k0s.DownloadURL(f.Source, version, m.Facts.Arch)
			own.Written = k0s.DownloadURL(m.Entry.Written(f.Source), version, m.Facts.Arch)
			files[i] = &own
		}
	}
	return files
}

// PlannedFiles returns the paths of all files that the cluster file has for the host.
func (m *Machine) PlannedFiles() []string { return pathsOf(m.files()) }

func pathsOf(files []*config.UploadFile) []string {
	var paths []string
	for _, f := range files {
		names, _ := destinations(f) // CheckFiles reports that
		if f.IsURL() {
			names = []string{downloaded(f)}
		}
		paths = append(paths, names...)
	}
	return paths
}

// Content returns the content that a host's file gets. For a URL, it returns an error.
func (c Copy) Content() ([]byte, error) {
	switch {
	case c.Entry.Data != "":
		return []byte(c.Entry.Data), nil
	case c.Entry.IsURL():
		return nil, errors.New("only the host downloads it")
	}
	return os.ReadFile(c.Entry.Source)
}

// placement is a local file to copy to a host.
type placement struct {
	from string
	to   string
	mode fs.FileMode
}

// placements returns the local files that an entry's source matches, like k0sctl does. The source is a file, a
// directory or a pattern, such as certs/**/*.{crt,key}. Files keep their path relative to the directory, or relative to
// the part of the pattern without wildcards.
func placements(f *config.UploadFile) ([]placement, error) {
	base, pattern := doublestar.SplitPattern(filepath.ToSlash(f.Source))
	var matches []string
	info, err := os.Stat(f.Source)
	switch {
	case err != nil:
		matches, err = doublestar.Glob(os.DirFS(base), pattern, doublestar.WithFilesOnly())
	case info.IsDir():
		base = f.Source
		matches, err = doublestar.Glob(os.DirFS(base), "**", doublestar.WithFilesOnly())
	default: // its name may contain wildcards
		base, matches = filepath.Dir(f.Source), []string{filepath.Base(f.Source)}
	}
	if err != nil {
		return nil, fmt.Errorf("file %q: finding %s: %w", f.Name, f.Source, err)
	}
	var list []placement
	for _, match := range matches {
		name := filepath.Join(base, filepath.FromSlash(match))
		info, err := os.Stat(name)
		if err != nil {
			return nil, fmt.Errorf("file %q: %w", f.Name, err)
		}
		list = append(list, placement{name, destination(f, match), defaultMode(info.Mode())})
	}
	switch {
	case len(list) == 0:
		return nil, fmt.Errorf("file %q: %s doesn't exist: correct src", f.Name, f.Source)
	case len(list) > 1 && f.Dst != "":
		return nil, fmt.Errorf("file %q: %s matches %d files, but dst names only one: use dstDir", f.Name, f.Source,
			len(list))
	}
	return list, nil
}

// defaultMode returns the mode that a local file gets on a host if its entry has no perm. Windows has no modes, and
// reports that everyone can write a file, also under WSL. Only the owner can write such a file on the host.
func defaultMode(local fs.FileMode) fs.FileMode {
	if local&0o002 != 0 {
		return local.Perm() &^ 0o022
	}
	return local.Perm()
}

// destination returns a file's path on the host: dst, or the relative path below dstDir.
func destination(f *config.UploadFile, relative string) string {
	if f.Dst != "" {
		return f.Dst
	}
	return path.Join(f.DstDir, relative)
}

// downloaded returns the path at which a host saves a URL.
func downloaded(f *config.UploadFile) string {
	source, _, _ := strings.Cut(f.Source, "?")
	return destination(f, path.Base(source))
}

// destinations returns the paths of an entry's files on the host, for messages.
func destinations(f *config.UploadFile) ([]string, error) {
	switch {
	case f.Data != "":
		return []string{destination(f, f.Name)}, nil
	case f.IsURL():
		return []string{downloaded(f) + " from " + withoutSecrets(f.Source)}, nil
	}
	list, err := placements(f)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, p := range list {
		names = append(names, p.to)
	}
	slices.Sort(names)
	return names, nil
}
