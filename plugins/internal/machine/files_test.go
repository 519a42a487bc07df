package machine

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
)

// tree creates local files and returns their directory.
func tree(t *testing.T, names ...string) string {
	t.Helper()
	dir := t.TempDir()
	for _, name := range names {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte("content of "+name), 0o640); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestDestinations(t *testing.T) {
	dir := tree(t, "a.tar", "b.tar", "c.txt", "sub/d.tar", "sub/deep/e.tar", "[odd].tar")
	if err := os.Symlink(filepath.Join(dir, "a.tar"), filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		file *config.UploadFile
		want string // or the start of the error
	}{
		"data":                                {&config.UploadFile{Data: "x", Dst: "/etc/motd"}, "/etc/motd"},
		"data with name":                      {&config.UploadFile{Data: "x", Name: "motd", DstDir: "/etc"}, "/etc/motd"},
		"dst and dstDir":                      {&config.UploadFile{Data: "x", Dst: "/etc/motd", DstDir: "/tmp"}, "/etc/motd"},
		"URL":                                 {&config.UploadFile{Source: "https://x.example/a/b.tar?x=/y", DstDir: "/d"}, "/d/b.tar from https://x.example/a/b.tar"},
		"URL with name":                       {&config.UploadFile{Source: "https://x.example/a/b.tar", Name: "c", DstDir: "/d"}, "/d/b.tar from https://x.example/a/b.tar"},
		"file":                                {&config.UploadFile{Source: dir + "/a.tar", DstDir: "/d"}, "/d/a.tar"},
		"file with dst":                       {&config.UploadFile{Source: dir + "/a.tar", Dst: "/d/x"}, "/d/x"},
		"symbolic link":                       {&config.UploadFile{Source: dir + "/link", DstDir: "/d"}, "/d/link"},
		"file name that looks like a pattern": {&config.UploadFile{Source: dir + "/[odd].tar", DstDir: "/d"}, "/d/[odd].tar"},
		"directory keeps its layout":          {&config.UploadFile{Source: dir + "/sub", DstDir: "/d"}, "/d/d.tar, /d/deep/e.tar"},
		"pattern":                             {&config.UploadFile{Source: dir + "/[ab].tar", DstDir: "/d"}, "/d/a.tar, /d/b.tar"},
		"pattern in a directory's name":       {&config.UploadFile{Source: dir + "/s*/d.tar", DstDir: "/d"}, "/d/sub/d.tar"},
		"pattern for all directories":         {&config.UploadFile{Source: dir + "/**/{a,e}.tar", DstDir: "/d"}, "/d/a.tar, /d/sub/deep/e.tar"},
		"pattern that matches a directory":    {&config.UploadFile{Source: dir + "/[cs]*", DstDir: "/d"}, "/d/c.txt"},
		"pattern with one match and dst":      {&config.UploadFile{Source: dir + "/a*", Dst: "/d/x"}, "/d/x"},
		"pattern with two matches and dst":    {&config.UploadFile{Name: "n", Source: dir + "/[ab].tar", Dst: "/d/x"}, `file "n": `},
		"missing file":                        {&config.UploadFile{Name: "n", Source: dir + "/none", DstDir: "/d"}, `file "n": ` + dir + "/none"},
		"invalid pattern":                     {&config.UploadFile{Name: "n", Source: dir + "/[", DstDir: "/d"}, `file "n": finding ` + dir + "/["},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := destinations(c.file)
			if err != nil && !strings.HasPrefix(err.Error(), c.want) || err == nil && strings.Join(got, ", ") != c.want {
				t.Errorf("got %s, %v; want %s", got, err, c.want)
			}
		})
	}
}

func TestFilesDontBecomeWritableForEveryone(t *testing.T) {
	file := filepath.Join(tree(t, "a"), "a")
	for name, c := range map[string]struct {
		local os.FileMode
		perm  string
		want  os.FileMode
	}{
		"Windows":            {0o666, "", 0o644},
		"Windows' disk, WSL": {0o777, "", 0o755},
		"private":            {0o600, "", 0o600},
		"shared with group":  {0o660, "", 0o660},
		"perm asks for it":   {0o666, "0666", 0o666},
	} {
		if err := os.Chmod(file, c.local); err != nil {
			t.Fatal(err)
		}
		entry := &config.UploadFile{Source: file, DstDir: "/d", Perm: c.perm}
		list, err := placements(entry)
		if err != nil {
			t.Fatal(err)
		}
		if got := modeOf(entry, list[0].mode); got != c.want {
			t.Errorf("%s: got %o, want %o", name, got, c.want)
		}
	}
}

func TestOnlyANewVersionChangesTheReceipt(t *testing.T) {
	receipt := func(version, token string) string {
		t.Setenv("TOKEN", token)
		f, err := config.Parse("cluster.yaml", []byte(`
apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
spec:
  hosts:
    - role: controller
      ssh: {address: 10.0.0.1}
      files: [{src: "https://x.example/bundle?v=%v&token=${TOKEN}", dst: /d/bundle}]
  k0s: {version: v1.36.3+k0s.2}
`))
		if err != nil {
			t.Fatal(err)
		}
		m := &Machine{Entry: f.Cluster.Controllers()[0], Facts: &host.Facts{Arch: "amd64"}}
		return receiptPath(m.filesFor(version)[0])
	}
	first := receipt("v1.36.3+k0s.2", "first-token")
	if receipt("v1.36.3+k0s.2", "second-token") != first {
		t.Error("a new token causes a download")
	}
	if receipt("v1.36.4+k0s.0", "first-token") == first {
		t.Error("a new version causes no download")
	}
}
