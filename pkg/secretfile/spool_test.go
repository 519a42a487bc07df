package secretfile

import (
	"bytes"
	"io"
	"math"
	"os"
	"strings"
	"testing"
)

func TestSpool(t *testing.T) {
	folder := t.TempDir()
	t.Setenv("TMPDIR", folder)
	text := strings.Repeat("a secret ", 10_000)
	s, err := NewSpool(func(to io.Writer) error {
		_, err := io.WriteString(to, text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if got, err := io.ReadAll(s.Reader()); err != nil || string(got) != text {
			t.Errorf("got %d bytes, %v", len(got), err)
		}
	}
	stored, err := io.ReadAll(io.NewSectionReader(s.file, 0, math.MaxInt64))
	if err != nil || len(stored) != len(text) || bytes.Contains(stored, []byte("secret")) {
		t.Errorf("the file isn't encrypted: %.20q, %v", stored, err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if left, err := os.ReadDir(folder); err != nil || len(left) > 0 {
		t.Errorf("left %v, %v", left, err)
	}
}
