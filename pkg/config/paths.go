package config

import (
	"errors"
	"path"
	"path/filepath"
	"strings"
)

// paths resolves paths on the user's machine.
type paths struct {
	dir  string // of the file that has the path
	home string // the home directory, or "" if it's unknown
}

// resolve expands ~ and returns an absolute path. Relative paths start from the cluster file's directory.
func (p paths) resolve(s string) (string, error) {
	switch {
	case s == "" || filepath.IsAbs(s):
		return s, nil
	case s == "~" || strings.HasPrefix(s, "~/"):
		if p.home == "" {
			return "", errors.New("can't expand ~, because the home directory is unknown: set HOME, or write the full path")
		}
		return filepath.Join(p.home, s[1:]), nil
	case strings.HasPrefix(s, "~"):
		return "", errors.New("~ only works for your own home directory: write the full path")
	}
	return filepath.Join(p.dir, s), nil
}

// local parses a path on the user's machine.
func (v value) local() string {
	s := v.str()
	resolved, err := v.r.layout.at(v.line).paths.resolve(s)
	if err != nil {
		v.fail("%v", err)
		return s
	}
	return resolved
}

// remote parses an absolute path on a host.
func (v value) remote() string {
	s := v.str()
	v.checkRemote(s)
	return s
}

// remoteFile parses the absolute path of a file on a host.
func (v value) remoteFile() string {
	s := v.remote()
	if strings.HasSuffix(s, "/") {
		v.fail("%q isn't the path of a file: remove the slash at the end", s)
	}
	return s
}

// checkRemote checks an absolute path on a host.
func (v value) checkRemote(s string) {
	switch {
	case s == "":
	case !path.IsAbs(s):
		v.fail("%q isn't an absolute path: start it with /", s)
	case strings.ContainsFunc(s, isControl):
		v.fail("%q contains control characters: remove them", s)
	}
}

func isControl(r rune) bool { return r < 0x20 || r == 0x7f }
