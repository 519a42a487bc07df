package machine

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

func TestOriginOf(t *testing.T) {
	for name, c := range map[string]struct {
		host    config.HostEntry
		there   string // installed version
		version string // wanted version
		want    origin
		donated origin // the result if a member has the wanted version
	}{
		"default":                             {config.HostEntry{}, "", "v1.36.3+k0s.2", originDownload, originMember},
		"installed":                           {config.HostEntry{}, "v1.36.3+k0s.2", "v1.36.3+k0s.2", originHost, originHost},
		"installed, wanted version without v": {config.HostEntry{}, "v1.36.3+k0s.2", "1.36.3+k0s.2", originHost, originHost},
		"installed, any version wanted":       {config.HostEntry{}, "v1.36.3+k0s.2", "", originHost, originHost},
		"different version installed":         {config.HostEntry{}, "v1.35.0+k0s.0", "v1.36.3+k0s.2", originDownload, originMember},
		"uploadBinary":                        {config.HostEntry{UploadBinary: true}, "", "v1.36.3+k0s.2", originCache, originMember},
		"k0sDownloadURL":                      {config.HostEntry{K0sDownloadURL: "https://mirror"}, "", "v1.36.3+k0s.2", originDownload, originDownload},
		"uploadBinary, installed":             {config.HostEntry{UploadBinary: true}, "v1.36.3+k0s.2", "v1.36.3+k0s.2", originHost, originHost},
		"k0sBinaryPath":                       {config.HostEntry{K0sBinaryPath: "k0s"}, "", "", originFile, originFile},
		"k0sBinaryPath, installed":            {config.HostEntry{K0sBinaryPath: "k0s"}, "v1.36.3+k0s.2", "v1.36.3+k0s.2", originFile, originFile},
		"useExistingK0s, different version":   {config.HostEntry{UseExistingK0s: true}, "v1.35.0+k0s.0", "v1.36.3+k0s.2", originHost, originHost},
		"useExistingK0s, not installed":       {config.HostEntry{UseExistingK0s: true, UploadBinary: true}, "", "", originHost, originHost},
	} {
		if got := originOf(&c.host, c.there, c.version, false); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
		if got := originOf(&c.host, c.there, c.version, true); got != c.donated {
			t.Errorf("%s, if a member has it: got %d, want %d", name, got, c.donated)
		}
	}
}

// web returns a client that sends all requests to the handler.
func web(t *testing.T, handler http.HandlerFunc) *http.Client {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return &http.Client{Transport: rewrite{server.Listener.Addr().String()}}
}

type rewrite struct{ address string }

func (r rewrite) RoundTrip(request *http.Request) (*http.Response, error) {
	request = request.Clone(request.Context())
	request.Host = request.URL.Host
	request.URL.Scheme, request.URL.Host = "http", r.address
	return http.DefaultTransport.RoundTrip(request)
}

func TestChooseVersion(t *testing.T) {
	channels := func(w http.ResponseWriter, r *http.Request) {
		switch r.Host + r.URL.Path {
		case "docs.k0sproject.io/stable.txt":
			fmt.Fprintln(w, "v1.36.3+k0s.2")
		case "docs.k0sproject.io/latest.txt":
			fmt.Fprintln(w, "<html>")
		default:
			http.NotFound(w, r)
		}
	}
	const version = "v1.36.3+k0s.2"
	for name, c := range map[string]struct {
		wants     config.K0s
		running   string // the cluster's version
		installed string // on new hosts
		want      string // or the error
	}{
		"cluster file's version":             {config.K0s{Version: version}, "", "", version},
		"channel's version":                  {config.K0s{}, "", "", version},
		"invalid version in the file":        {config.K0s{Version: "newest"}, "", "", `spec.k0s.version: invalid k0s version "newest"`},
		"invalid version in the channel":     {config.K0s{VersionChannel: "latest"}, "", "", "finding the current version of k0s in the channel latest: invalid k0s version"},
		"unknown channel":                    {config.K0s{VersionChannel: "edge"}, "", "", "finding the current version of k0s in the channel edge: https://docs.k0sproject.io/edge.txt: 404"},
		"installed on all hosts":             {config.K0s{}, "", version, ""},
		"running cluster's version":          {config.K0s{}, version, "", version},
		"running version is a path":          {config.K0s{}, "../../.bashrc", "", "finding the cluster's version: invalid"},
		"different from the running cluster": {config.K0s{Version: "v1.37.0+k0s.0"}, version, "", "the cluster runs k0s v1.36.3+k0s.2, but the cluster file says v1.37.0+k0s.0"},
	} {
		t.Run(name, func(t *testing.T) {
			hosts := []*Machine{{Entry: &config.HostEntry{}, Facts: &host.Facts{K0sVersion: c.installed}}}
			got, err := chooseVersion(t.Context(), web(t, channels), hosts, c.wants, c.running)
			if err != nil && (c.want == "" || !strings.HasPrefix(err.Error(), c.want)) || err == nil && got != c.want {
				t.Errorf("got %q, %v; want %q", got, err, c.want)
			}
		})
	}
}

func TestOnlyUpgradesAreSuggested(t *testing.T) {
	for wanted, suggested := range map[string]bool{"v1.37.0+k0s.0": true, "v1.35.0+k0s.0": false} {
		_, err := chooseVersion(t.Context(), nil, nil, config.K0s{Version: wanted}, "v1.36.3+k0s.2")
		if err == nil || strings.Contains(err.Error(), "apply") != suggested {
			t.Errorf("%s: got %v", wanted, err)
		}
	}
}

func TestChecksumOf(t *testing.T) {
	const sums = "aaaa *k0s-v1.36.3+k0s.2-amd64\nbbbb  k0s-v1.36.3+k0s.2-arm64\ncccc *k0s-v1.36.3+k0s.2-amd64.exe\nnonsense\n"
	for name, want := range map[string]string{
		"k0s-v1.36.3+k0s.2-amd64": "aaaa", "k0s-v1.36.3+k0s.2-arm64": "bbbb", "k0s-v1.36.3+k0s.2-arm": "", "": "",
	} {
		if got := checksumOf(sums, name); got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

func TestDownloadOf(t *testing.T) {
	const version, folder = "v1.36.3+k0s.2", "https://github.com/k0sproject/k0s/releases/download/v1.36.3%2Bk0s.2/"
	m := &Machine{Entry: &config.HostEntry{}, Facts: &host.Facts{Arch: "amd64"}}
	want := download{folder + "k0s-v1.36.3%2Bk0s.2-amd64", folder + "sha256sums.txt", "k0s-v1.36.3+k0s.2-amd64", ""}
	r := &Release{version: version}
	if got := r.downloadOf(m); got != want {
		t.Errorf("got %+v", got)
	}
	m.Entry.K0sDownloadURL = "https://mirror.example/%v/%p"
	if got, want := r.downloadOf(m), (download{url: "https://mirror.example/v1.36.3%2Bk0s.2/amd64"}); got != want {
		t.Errorf("got %+v", got)
	}
}

// releases serves a k0s binary and the checksum of the listed content, like GitHub does.
func releases(content, listed string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.URL.Path, "/sha256sums.txt"):
			sum := sha256.Sum256([]byte(listed))
			fmt.Fprintf(w, "0000 *another\n%s *k0s-v1.36.3+k0s.2-amd64\n", hex.EncodeToString(sum[:]))
		case strings.HasSuffix(r.URL.EscapedPath(), "/k0s-v1.36.3%2Bk0s.2-amd64"):
			fmt.Fprint(w, content)
		default:
			http.NotFound(w, r)
		}
	}
}

func TestCache(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	const version = "v1.36.3+k0s.2"
	m := &Machine{Entry: &config.HostEntry{}, Facts: &host.Facts{Arch: "amd64"}}
	d := (&Release{version: version}).downloadOf(m)
	downloads := 0
	serve := releases("the right k0s", "the right k0s")
	client := web(t, func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, ".txt") {
			downloads++
		}
		serve(w, r)
	})
	for range 2 {
		f, err := cache(t.Context(), client, d, "k0s")
		if err != nil {
			t.Fatal(err)
		}
		if data, err := os.ReadFile(f.Path); err != nil || string(data) != "the right k0s" || f.Size != int64(len(data)) {
			t.Errorf("got %q, %v of %+v", data, err, f)
		}
	}
	if downloads != 1 {
		t.Errorf("got %d downloads, want 1", downloads)
	}

	for name, c := range map[string]struct {
		serve http.HandlerFunc
		want  string
	}{
		"wrong checksum":  {releases("another k0s", "the right k0s"), "its SHA-256 is "},
		"no checksum":     {func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "0000 *another") }, "has no checksum of k0s-v1.36.3+k0s.2-amd64"},
		"no such release": {http.NotFound, "404"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("XDG_CACHE_HOME", t.TempDir())
			if _, err := cache(t.Context(), web(t, c.serve), d, "k0s"); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v", err)
			}
			if left, err := filepath.Glob(os.Getenv("XDG_CACHE_HOME") + "/*/*"); err != nil || len(left) > 0 {
				t.Errorf("got leftover files %v, %v", left, err)
			}
		})
	}
}

// A host may only have curl or only wget, so this tests both.
func TestDownloadCommand(t *testing.T) {
	server := httptest.NewServer(releases("the right k0s", "the right k0s"))
	defer server.Close()
	const name = "k0s-v1.36.3+k0s.2-amd64"
	right := download{server.URL + "/d/k0s-v1.36.3%2Bk0s.2-amd64", server.URL + "/d/sha256sums.txt", name, ""}
	pinned := func(content string) download {
		return download{url: right.url, sha256: fmt.Sprintf("%x", sha256.Sum256([]byte(content)))}
	}
	ran := 0
	for _, program := range []string{"curl", "wget"} {
		if _, err := exec.LookPath(program); err != nil {
			continue
		}
		ran++
		path := toolbox(t, program)
		for title, c := range map[string]struct {
			download download
			ok       bool
			says     string
		}{
			"valid checksum":            {right, true, ""},
			"no checksum":               {download{url: right.url}, true, ""},
			"checksum of another file":  {download{right.url, right.sums, "another", ""}, false, "its SHA-256 is "},
			"no checksum for this file": {download{right.url, right.sums, "k0s-v1.36.3.k0s.2-amd64", ""}, false, "not listed"},
			"pinned checksum":           {pinned("the right k0s"), true, ""},
			"other pinned checksum":     {pinned("another k0s"), false, "its SHA-256 is "},
			"no such file":              {download{url: server.URL + "/none"}, false, ""},
			"no checksum file":          {download{right.url, server.URL + "/none", name, ""}, false, ""},
		} {
			t.Run(program+", "+title, func(t *testing.T) {
				dir := t.TempDir()
				to := filepath.Join(dir, "it's k0s")
				script := downloadCommand(c.download, to, shell.Script(`chmod 0755 "$part"`))
				command := exec.Command("/bin/sh", "-c", script.String())
				command.Env = []string{"PATH=" + path}
				out, err := command.CombinedOutput()
				if (err == nil) != c.ok || !strings.Contains(string(out), c.says) {
					t.Errorf("got %v: %s", err, out)
				}
				entries, err := os.ReadDir(dir)
				if err != nil {
					t.Fatal(err)
				}
				if !c.ok {
					if len(entries) > 0 {
						t.Errorf("got leftover files %v", entries)
					}
					return
				}
				info, err := os.Stat(to)
				if err != nil || info.Mode().Perm() != 0o755 || len(entries) != 1 {
					t.Errorf("got %v, %v; all files: %v", info, err, entries)
				}
				if data, err := os.ReadFile(to); err != nil || string(data) != "the right k0s" {
					t.Errorf("got %q, %v", data, err)
				}
			})
		}
	}
	if ran == 0 {
		t.Error("neither curl nor wget is installed")
	}
}

// toolbox returns a folder with the programs of a host, and only the given program for downloads.
func toolbox(t *testing.T, downloader string) string {
	t.Helper()
	dir := t.TempDir()
	for _, program := range []string{downloader, "sha256sum", "awk", "cut", "chmod", "readlink", "stat", "sync", "mv", "rm"} {
		path, err := exec.LookPath(program)
		if err == nil {
			err = os.Symlink(path, filepath.Join(dir, program))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestPasswordsInURLsAreNotShown(t *testing.T) {
	for address, want := range map[string]string{
		"https://me:hunter2@x.example/k0s-v1%2Bk0s.2?token=hunter2": "https://x.example/k0s-v1%2Bk0s.2",
		"https://x.example/k0s": "https://x.example/k0s",
		"https://me:hunter2%":   "a URL that can't be read",
	} {
		if got := withoutSecrets(address); got != want {
			t.Errorf("got %s", got)
		}
	}
	_, err := save(t.Context(), &http.Client{}, "http://me:hunter2@127.0.0.1:1/k0s?token=hunter2", filepath.Join(t.TempDir(), "k0s"), "")
	if err == nil || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("got %v", err)
	}
}
