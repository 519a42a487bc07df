// Package secretfile writes local files that only their owner can read.
package secretfile

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
)

// Write creates or replaces a file. The content comes from the function write. It goes to a temporary file first, which
// Write renames when it's complete and on disk. So if there's an error, an existing file stays. If another call for the
// same file starts meanwhile, this one fails.
func Write(path string, write func(io.Writer) error) error {
	part := path + partInfix + rand.Text()
	err := checkRegular(path)
	if err == nil {
		removeParts(path)
		err = writePart(part, write)
	}
	if err == nil {
		if err = os.Rename(part, path); errors.Is(err, fs.ErrNotExist) {
			err = errors.New("another command has started to write the same file: choose another name")
		}
	}
	if err != nil {
		return fmt.Errorf("writing %s: %w", path, errors.Join(err, removeIfExists(part)))
	}
	if err := syncDirectory(filepath.Dir(path)); err != nil {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	return nil
}

const partInfix = ".kubectl-ha-part-"

// removeParts removes the temporary files of killed runs. It ignores errors, because such files don't affect this run.
func removeParts(path string) {
	entries, _ := os.ReadDir(filepath.Dir(path))
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), filepath.Base(path)+partInfix) {
			_ = os.Remove(filepath.Join(filepath.Dir(path), entry.Name()))
		}
	}
}

// checkRegular returns an error if the path exists, but isn't a regular file. Write would replace a device such as
// /dev/null.
func checkRegular(path string) error {
	info, err := os.Stat(path)
	if err == nil && !info.Mode().IsRegular() {
		return errors.New("it isn't a regular file: choose another name")
	}
	return nil
}

// writePart always creates a new file, because other users may be able to read one that already exists.
func writePart(path string, write func(io.Writer) error) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := write(file); err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

func removeIfExists(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// syncDirectory makes sure that a rename survives a power failure. Windows doesn't support this.
func syncDirectory(path string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	directory, err := os.Open(path)
	if err != nil {
		return err
	}
	defer directory.Close()
	return directory.Sync()
}
