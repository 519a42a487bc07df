package host

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
)

// sharedFolder returns a folder that every user can write, and another one with the file "file".
func sharedFolder(t *testing.T) (shared, private string) {
	t.Helper()
	shared, private = t.TempDir(), t.TempDir()
	must(t, os.Chmod(shared, 0o777))
	must(t, os.WriteFile(filepath.Join(private, "file"), []byte("secret"), 0o600))
	return shared, private
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// useFile reads and writes a file in all possible ways, and fails the test if it reads the secret.
func useFile(t *testing.T, h *Conn, path string) (errs []error) {
	t.Helper()
	content, err := h.ReadFile(t.Context(), path)
	if string(content) == "secret" {
		t.Errorf("read the secret through %s", path)
	}
	errs = append(errs, err)
	for _, text := range []string{"secret", "new"} { // with the same content, Upload only sets the mode
		sum := fmt.Sprintf("%x", sha256.Sum256([]byte(text)))
		_, err = h.Upload(t.Context(), strings.NewReader(text), int64(len(text)), sum, path, 0o666, nil)
		errs = append(errs, err)
	}
	return append(errs, h.WriteFile(t.Context(), path, []byte("new"), 0), h.WriteFile(t.Context(), path, nil, 0o666))
}

func wantUntouched(t *testing.T, private string) {
	t.Helper()
	wantOnly(t, private, "file")
	content, err := os.ReadFile(filepath.Join(private, "file"))
	must(t, err)
	info, err := os.Stat(filepath.Join(private, "file"))
	must(t, err)
	if string(content) != "secret" || info.Mode() != 0o600 {
		t.Errorf("the private file has the content %q and the mode %v", content, info.Mode())
	}
}

func TestLinksInSharedFoldersAreRefused(t *testing.T) {
	h, _ := connected(t)
	shared, private := sharedFolder(t)
	trusted := filepath.Join(t.TempDir(), "link")
	must(t, os.Symlink(private+"/file", shared+"/file"))
	must(t, os.Symlink(private, shared+"/folder"))
	must(t, os.Symlink(shared+"/file", trusted))
	for _, path := range []string{shared + "/file", shared + "/folder/file", shared + "/folder/new", trusted} {
		for _, err := range useFile(t, h, path) {
			wantError(t, err, "is a symbolic link in a directory that other users can write")
		}
	}
	wantUntouched(t, private)
}

func TestFilesInSharedFoldersWork(t *testing.T) {
	h, _ := connected(t)
	shared, _ := sharedFolder(t)
	must(t, os.WriteFile(shared+"/.file", nil, 0o600))
	for _, err := range useFile(t, h, shared+"/.file") {
		must(t, err)
	}
	wantOnly(t, shared, ".file")
}

func TestSwappingLinksWinsNoRace(t *testing.T) {
	h, _ := connected(t)
	shared, private := sharedFolder(t)
	must(t, os.Mkdir(shared+"/real", 0o777))
	must(t, os.Symlink(private, shared+"/link"))
	var swapping sync.WaitGroup
	done := make(chan struct{})
	swapping.Go(func() {
		for {
			select {
			case <-done:
				return
			default:
			}
			for _, name := range []string{"/real", "/link"} {
				os.Rename(shared+name, shared+"/folder")
				os.Rename(shared+"/folder", shared+name)
			}
		}
	})
	for range 15 {
		h.WriteFile(t.Context(), shared+"/folder/file", []byte("new"), 0o666)
		if content, _ := h.ReadFile(t.Context(), shared+"/folder/file"); string(content) == "secret" {
			t.Error("read the secret")
		}
	}
	close(done)
	swapping.Wait()
	wantUntouched(t, private)
}

func TestInvalidFactsAreDropped(t *testing.T) {
	facts, _, err := parseFacts("clock 1\nmachine ../../../.bashrc\nmachine-id $(id)\nk0s-version v1.2.3/../x\n" +
		"k0s-path -x\ninit other\npackages other\nselinux other\nlisten *:80 \x1b[2J\nend\n")
	must(t, err)
	rest := facts.MachineID + facts.K0sVersion + facts.K0sPath + facts.InitSystem + facts.PackageManager + facts.SELinux
	if facts.Arch != "unknown" || rest != "" || facts.ListeningTCP[80] != "" {
		t.Errorf("got %+v", facts)
	}
	for _, name := range []string{"../x", "-x", "a;id", "a b", "\x1b[2J"} {
		_, _, err := parseFacts("clock 1\nhostname " + name + "\nend\n")
		wantError(t, err, "isn't valid")
	}
}

func TestProcessNameAddsNoFact(t *testing.T) {
	h, server := connected(t)
	server.program("ss", `printf '%s\n' 'LISTEN 0 1 *:8000 *:* users:(("\nhostname\040x",pid=1,fd=3))'`)
	facts, err := h.Facts(t.Context())
	must(t, err)
	if _, listens := facts.ListeningTCP[8000]; !listens || facts.Hostname == "x" {
		t.Errorf("got %+v", facts)
	}
}

func TestDestinationCannotContainShellCode(t *testing.T) {
	for _, s := range []config.SSH{
		{Address: "fd00::1%x;id"}, {Address: "$(id)"}, {Address: "-oProxyCommand=id"}, {Address: "cp1", User: "a`id`"},
	} {
		_, err := new(Connector).route(t.Context(), &s, sshConfig{})
		wantError(t, err, "isn't a valid address or user")
	}
}
