package syncerinstall

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// publish serves the syncer's files from a folder. It returns the release of a program that was built with them.
func publish(t *testing.T) (r Release, folder string) {
	t.Helper()
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	t.Setenv("HOME", t.TempDir()) // macOS has its cache there
	folder = t.TempDir()
	server := httptest.NewServer(http.FileServer(http.Dir(folder)))
	t.Cleanup(server.Close)
	image, err := os.ReadFile(putArchive(t, oneImage))
	if err != nil {
		t.Fatal(err)
	}
	var list []string
	for name, content := range map[string][]byte{
		"ha-syncer.tar": image, "ha-lb-helper-amd64": []byte("for amd64"), "ha-lb-helper-arm64": []byte("for arm64"),
	} {
		if err := os.WriteFile(filepath.Join(folder, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
		list = append(list, fmt.Sprintf("%s/%s#%x", server.URL, name, sha256.Sum256(content)))
	}
	return parseRelease(server.Client(), strings.Join(list, ",")), folder
}

// onlyEnabled returns an installation whose cluster file names neither an image nor a helper.
func onlyEnabled(t *testing.T, arch string) *Installation {
	t.Helper()
	w, i := syncerWorld(t, nil)
	w.File.LoadBalancer.Syncer.ImageArchive = ""
	i.lb.Hosts[0].Facts.Arch = arch
	return i
}

func TestReleaseNeedsOnlyEnabled(t *testing.T) {
	r, folder := publish(t)
	before := onlyEnabled(t, "arm64")
	for _, source := range []string{"server", "cache"} {
		i, problems := Check(t.Context(), r, before.cp, before.lb, before.hosts)
		machinetest.ExpectProblems(t, problems)
		if helper, err := os.ReadFile(i.helpers["arm64"].Path); string(helper) != "for arm64" {
			t.Errorf("from the %s: got the helper %q, %v", source, helper, err)
		}
		c, err := i.changes(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		upload := "cp1: upload the image docker.io/x/y:1 to /var/lib/k0s/images/ha-syncer.tar"
		deployment := fmt.Sprint(c.objects[len(c.objects)-1])
		if !slices.Contains(c.lines, upload) || !strings.Contains(deployment, "image:docker.io/x/y:1") {
			t.Errorf("from the %s: got the plan %q, and %s", source, c.lines, deployment)
		}
		if err := os.RemoveAll(folder); err != nil {
			t.Fatal(err)
		}
	}
}

func TestReplacedDownloadsAreRefused(t *testing.T) {
	r, folder := publish(t)
	for _, name := range []string{"ha-syncer.tar", "ha-lb-helper-amd64"} {
		if err := os.WriteFile(filepath.Join(folder, name), []byte("something else"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	i := onlyEnabled(t, "amd64")
	_, problems := Check(t.Context(), r, i.cp, i.lb, i.hosts)
	machinetest.ExpectProblems(t, problems, "ha-syncer.tar: its SHA-256 is ", "ha-lb-helper-amd64: its SHA-256 is ")
}

func TestClusterFileOverridesTheRelease(t *testing.T) {
	r, folder := publish(t)
	if err := os.RemoveAll(folder); err != nil {
		t.Fatal(err)
	}
	i := onlyEnabled(t, "amd64")
	i.lb.Config.Syncer.Image, i.lb.Config.Syncer.Helper = "registry.example/ha-syncer:v1", filepath.Join(folder, "own")
	_, problems := Check(t.Context(), r, i.cp, i.lb, i.hosts)
	machinetest.ExpectProblems(t, problems, "own doesn't exist")
}

func TestBuildFromSourceNeedsAnImage(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	i := onlyEnabled(t, "amd64")
	_, problems := Check(t.Context(), OwnRelease(nil), i.cp, i.lb, i.hosts)
	machinetest.ExpectProblems(t, problems, "no syncer image specified", "isn't next to this program or in PATH")
}
