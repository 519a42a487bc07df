package secretfile

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
)

func TestWrite(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "secret")
	if err := os.WriteFile(path+partInfix+"1", []byte("leftover of a killed run"), 0o666); err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"whole", "newer"} {
		err := Write(path, func(out io.Writer) error {
			_, err := io.WriteString(out, text)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		data, err := os.ReadFile(path)
		if info, statErr := os.Stat(path); err != nil || statErr != nil || string(data) != text || info.Mode().Perm() != 0o600 {
			t.Errorf("got %q, %v, %v", data, err, statErr)
		}
	}
	broken := errors.New("broken")
	err := Write(path, func(out io.Writer) error {
		_, err := io.WriteString(out, "half")
		return errors.Join(err, broken)
	})
	if data, readErr := os.ReadFile(path); !errors.Is(err, broken) || readErr != nil || string(data) != "newer" {
		t.Errorf("after an error, the file contains %q: %v, %v", data, err, readErr)
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
		t.Errorf("leftover files: %v, %v", entries, err)
	}
}

func TestWriteReplacesOnlyRegularFiles(t *testing.T) {
	write := func(io.Writer) error { return nil }
	for _, path := range []string{os.DevNull, t.TempDir(), filepath.Join(t.TempDir(), "none", "secret")} {
		if err := Write(path, write); err == nil {
			t.Errorf("%s: got no error", path)
		}
	}
	if info, err := os.Stat(os.DevNull); err != nil || info.Mode().IsRegular() {
		t.Errorf("%s is now a regular file: %v", os.DevNull, err)
	}
}

func TestWriteNeverUsesTheIncompleteFileOfAnotherCall(t *testing.T) {
	path := filepath.Join(t.TempDir(), "backup")
	started, proceed, ended := make(chan struct{}), make(chan struct{}), make(chan error)
	first := Write(path, func(io.Writer) error {
		go func() {
			ended <- Write(path, func(io.Writer) error { close(started); <-proceed; return nil })
		}()
		<-started
		return nil
	})
	close(proceed)
	if second := <-ended; first == nil || second != nil {
		t.Errorf("only the second call can succeed: got %v and %v", first, second)
	}
}
