//go:build !unix

package config

import (
	"io/fs"
	"os"
	"path/filepath"
)

// keepOwner does nothing. On Windows, a new file inherits the folder's permissions.
func keepOwner(*os.File, fs.FileInfo) error { return nil }

// IsOwn reports whether only the user decides what's in a file. On Windows, it assumes that for the user's own folders.
func IsOwn(path string) bool {
	home, err := os.UserHomeDir()
	if err != nil {
		return false
	}
	if path, err = filepath.Abs(path); err != nil {
		return false
	}
	below, err := filepath.Rel(home, path)
	return err == nil && filepath.IsLocal(below)
}
