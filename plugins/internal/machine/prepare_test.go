package machine

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

func TestFileCommandsFollowNoLinksOfOtherUsers(t *testing.T) {
	shared, private := t.TempDir(), t.TempDir()
	secret, source := private+"/file", filepath.Join(t.TempDir(), "source")
	err := errors.Join(os.Chmod(shared, 0o777), os.WriteFile(secret, []byte("secret"), 0o600),
		os.WriteFile(source, []byte("new"), 0o600), os.Symlink(secret, shared+"/link"), os.Symlink(private, shared+"/folder"),
		os.Symlink(secret, shared+"/download.part"), os.Link(secret, shared+"/hard"))
	if err != nil {
		t.Fatal(err)
	}
	f, sum := &config.UploadFile{Source: "file://" + source, Perm: "0666"}, fmt.Sprintf("%x", sha256.Sum256([]byte("new")))
	for _, c := range []struct {
		name    string
		command shell.Command
		works   bool
	}{
		{"directory", makeDirCommand(f, shared+"/a/b/file"), true},
		{"directory behind a link", makeDirCommand(f, shared+"/folder/a/file"), false},
		{"download", downloadFileCommand(f, shared+"/download", 0), true},
		{"download behind a link", downloadFileCommand(f, shared+"/folder/file", 0), false},
		{"mode", ownWrittenCommand(f, shared+"/download", sum, 0), true},
		{"mode of a link", ownWrittenCommand(f, shared+"/link", sum, 0), false},
		{"mode of another file", ownWrittenCommand(f, shared+"/hard", sum, 0), false},
		{"measuring", shell.Script(measureScript, shared+"/download"), true},
		{"measuring a link", shell.Script(measureScript, shared+"/link"), false},
		{"streaming", shell.Script(streamScript, shared+"/download"), true},
		{"streaming a link", shell.Script(streamScript, shared+"/link"), false},
		{"comparison", shell.Script(fingerprintScript, shared+"/download").With("small", smallFile), true},
		{"comparison of a link", shell.Script(fingerprintScript, shared+"/link").With("small", smallFile), false},
	} {
		if out, err := exec.Command("sh", "-c", c.command.String()).CombinedOutput(); (err == nil) != c.works {
			t.Errorf("%s: got %v: %s", c.name, err, out)
		}
	}
	content, _ := os.ReadFile(secret)
	entries, _ := os.ReadDir(private)
	if info, err := os.Stat(secret); err != nil || info.Mode() != 0o600 || string(content) != "secret" || len(entries) != 1 {
		t.Errorf("the private folder has changed: %v, %q, %v", entries, content, err)
	}
	if _, err := os.Stat(shared + "/a/b"); err != nil {
		t.Error(err)
	}
}

func TestCopyOfAnotherUserGetsNoPermissions(t *testing.T) {
	shared := t.TempDir()
	file := shared + "/file"
	err := errors.Join(os.Chmod(shared, 0o777), os.WriteFile(file, nil, 0o600), os.Chown(file, 54321, -1))
	if err != nil {
		t.Skipf("this needs root: %v", err)
	}
	command := ownWrittenCommand(&config.UploadFile{Perm: "4755"}, file, fmt.Sprintf("%x", sha256.Sum256(nil)), 0)
	if err := exec.Command("sh", "-c", command.String()).Run(); err == nil {
		t.Error("it changed the mode")
	}
}
