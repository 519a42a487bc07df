package machine_test

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

const pinnedVersion = "v1.36.3+k0s.2"

func TestOnlyAControllerThatRunsTheVersionProvidesIt(t *testing.T) {
	const next = "v1.36.4+k0s.0"
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2", "10.10.1.2", "10.10.2.2")
	hosts := w.Machines()
	for _, m := range hosts[1:] {
		m.New, m.Facts.K0sPath, m.Facts.K0sVersion = false, k0s.DefaultBinary, next
	}
	donors := []machine.Donor{{Machine: hosts[1], Version: pinnedVersion}} // its binary was replaced
	r, _ := machine.UpgradeTo(http.DefaultClient, hosts, nil, donors, config.K0s{Version: next})
	if got := r.Source(hosts[0]); !strings.HasPrefix(got, "download https://github.com/") {
		t.Errorf("got %s", got)
	}
	donors = append(donors, machine.Donor{Machine: hosts[2], Version: next})
	r, _ = machine.UpgradeTo(http.DefaultClient, hosts, hosts[2:3], donors, config.K0s{Version: next})
	if got := r.Source(hosts[0]); !strings.HasPrefix(got, "download https://github.com/") {
		t.Errorf("with a wrong checksum: got %s", got)
	}
	r, _ = machine.UpgradeTo(http.DefaultClient, hosts, nil, donors, config.K0s{Version: next})
	if got := r.Source(hosts[0]); got != "copy /usr/local/bin/k0s from cp3" {
		t.Errorf("got %s", got)
	}
}

func TestAPinnedChecksumAppliesToEverySource(t *testing.T) {
	const wrong = "another k0s"
	mirror := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, wrong) }))
	defer mirror.Close()
	file := filepath.Join(t.TempDir(), "k0s")
	if err := os.WriteFile(file, []byte(wrong), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	pin := fmt.Sprintf("%x", sha256.Sum256([]byte("the right k0s")))
	for name, c := range map[string]struct {
		entry     config.HostEntry
		installed bool
		arch      string
		want      string // in the error, or in the command that downloads k0s
	}{
		"k0sBinaryPath":       {config.HostEntry{K0sBinaryPath: file}, false, "amd64", "not " + pin},
		"uploadBinary":        {config.HostEntry{K0sDownloadURL: mirror.URL, UploadBinary: true}, false, "amd64", pin},
		"mirror":              {config.HostEntry{K0sDownloadURL: mirror.URL}, false, "amd64", pin},
		"useExistingK0s":      {config.HostEntry{UseExistingK0s: true}, true, "amd64", "not " + pin},
		"already installed":   {config.HostEntry{}, true, "amd64", pin},
		"on a controller":     {config.HostEntry{}, false, "amd64", pin},
		"other architectures": {config.HostEntry{}, false, "arm64", "no checksum for arm64"},
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			w.ControlPlane("10.10.0.2")
			hosts, conn := w.Machines()[:2], w.Hosts["10.10.1.2"]
			w.Hosts["10.10.0.2"].Files[k0s.DefaultBinary] = wrong
			donors := []machine.Donor{{Machine: hosts[0], Version: pinnedVersion}}
			c.entry.Role, c.entry.Conn = config.RoleController, hosts[1].Entry.Conn
			hosts[1].Entry, hosts[1].Facts.Arch = &c.entry, c.arch
			if c.installed {
				hosts[1].Facts.K0sPath, hosts[1].Facts.K0sVersion = k0s.DefaultBinary, pinnedVersion
				conn.Files[k0s.DefaultBinary] = wrong
			}
			wants := config.K0s{Version: pinnedVersion, SHA256: map[string]string{"amd64": pin}}
			r, problems := machine.ChooseRelease(t.Context(), http.DefaultClient, hosts, donors, wants, pinnedVersion)
			if len(problems) == 0 {
				problems = []error{machine.InstallK0s(w.Settings, r).Run(t.Context())}
			}
			if got := fmt.Sprint(problems, conn.Did()); !strings.Contains(got, c.want) {
				t.Errorf("got %s", got)
			}
			if !c.installed && conn.Has(k0s.DefaultBinary) {
				t.Error("the wrong binary was installed")
			}
		})
	}
}

func TestAMirrorWithoutAChecksumGetsAWarning(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.File.Cluster.Hosts[0].K0sDownloadURL = "https://mirror.example/k0s"
	r, _ := machine.ChooseRelease(t.Context(), http.DefaultClient, w.Machines()[:1], nil, w.File.Cluster.K0s, "")
	s := machine.InstallK0s(w.Settings, r)
	lines, _ := s.Detail(t.Context())
	_ = s.Run(t.Context()) // the host doesn't report a version
	for _, text := range []string{fmt.Sprint(lines), w.Said()} {
		if !strings.Contains(text, "isn't verified: pin its checksum in a K0sChecksums document") {
			t.Errorf("got %s", text)
		}
	}
}

func TestDiffsOfFilesHideSecrets(t *testing.T) {
	t.Setenv("CODE", "4711")
	for name, c := range map[string]struct{ entry, mode, want string }{
		"ordinary file":        {`data: "same\nnew\n"`, "644", " same\n-***\n+new\n"},
		"variable":             {`data: "same\n${CODE}\n"`, "644", " same\n-***\n+${CODE}\n"},
		"only root has it now": {`data: "same\nnew\n"`, "600", "not shown"},
		"only root gets it":    {`data: "same\nnew\n", perm: "0600"`, "644", "not shown"},
		"in root's directory":  {`data: "same\nnew\n", dirPerm: "0700"`, "644", "not shown"},
	} {
		entry := "role: worker, files: [{dst: /etc/a, " + c.entry + "}],"
		w := machinetest.New(t, strings.Replace(machinetest.ClusterFile, "role: worker,", entry, 1))
		m, conn := w.Machines()[3], w.Hosts["10.10.20.2"]
		conn.Files["/etc/a"] = "same\nprevious\n"
		conn.Answer = func(string) (string, error) { return c.mode + " root 0 root 0 12:abc  -", nil }
		files, err := m.ChangedFiles(t.Context(), new(machine.Samples))
		if err != nil || len(files) != 1 {
			t.Fatalf("%s: got %v, %v", name, files, err)
		}
		if got, err := m.Diff(t.Context(), files[0]); err != nil || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
}
