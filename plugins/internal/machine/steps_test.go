package machine_test

import (
	"cmp"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

func TestPrepare(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "images"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "images/a.tar"), []byte("content of images/a.tar"), 0o640); err != nil {
		t.Fatal(err)
	}
	w := machinetest.New(t, machinetest.ClusterFile)
	first := w.File.Cluster.Hosts[0]
	first.Hostname = "CP-1"
	first.Files = []*config.UploadFile{
		{Data: "hello\n", Name: "motd", DstDir: "/etc", Perm: "0600", User: "root", Group: "adm"},
		{Source: dir + "/images", DstDir: "/var/lib/k0s/images", DirPerm: "0750"},
		{Source: dir + "/images/a.tar", Dst: "/root/secret", Perm: "0400"},
		{Source: "https://example.com/%v", K0sVersion: "v1.36.3+k0s.2", Dst: "/root/x", Perm: "0700"},
	}
	w.File.Cluster.Hosts[1].Hostname = "prod-2" // its Node's name
	w.File.Cluster.Hosts[2].Hostname = "other"
	w.ControlPlane("10.10.2.2")
	w.Hosts["10.10.0.2"].State.Hostname, w.Hosts["10.10.2.2"].State.Hostname = "debian", "debian" // k0s needs different ones
	hosts := w.Machines()
	machine.FindNamesakes(hosts)
	s := machine.Prepare(w.Settings, machine.FilterNew(hosts), "v1.35.6+k0s.0")

	lines, err := s.Detail(t.Context())
	want := "root@10.10.0.2:22: hostname CP-1\ncp-1: file /etc/motd\ncp-1: file /var/lib/k0s/images/a.tar\n" +
		"cp-1: file /root/secret\ncp-1: file /root/x from https://example.com/v1.35.6%2Bk0s.0"
	if got := strings.Join(lines, "\n"); err != nil || got != want {
		t.Errorf("detail:\n%s, %v", got, err)
	}
	h := w.Hosts["10.10.0.2"]
	h.Answer = func(command string) (string, error) {
		if strings.Contains(command, "about=$(stat") { // for the download's receipt
			return "700 root 0 root 0 12:abc  -", nil
		}
		return "", nil
	}
	if err := s.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	if h.Files["/etc/motd"] != "hello\n" || h.Files["/var/lib/k0s/images/a.tar"] != "content of images/a.tar" ||
		h.Modes["/var/lib/k0s/images/a.tar"] != 0o640 {
		t.Errorf("files: %v, %v", h.Files, h.Modes)
	}
	if h.Modes["/etc/motd"] != 0o600 || h.Modes["/root/secret"] != 0o400 {
		t.Errorf("secret files were created with the wrong mode: %v", h.Modes)
	}
	did := `run hostnamectl set-hostname CP-1 2>/dev/null || { echo CP-1 >/etc/hostname && hostname CP-1; }
run set -- /etc 0755
locate "$1"; [ ! -d "$real/" ] || exit 0; make_dir "$@"
write /etc/motd
run set -- /etc/motd OPEN && chown root:adm "$opened" && chmod 0600 "$opened"
run set -- /var/lib/k0s/images 0750
locate "$1"; [ ! -d "$real/" ] || exit 0; make_dir "$@"
upload /var/lib/k0s/images/a.tar
run set -- /var/lib/k0s/images/a.tar OPEN && chmod 0640 "$opened"
run set -- /root 0755
locate "$1"; [ ! -d "$real/" ] || exit 0; make_dir "$@"
upload /root/secret
run set -- /root/secret OPEN && chmod 0400 "$opened"
run set -- /root 0755
locate "$1"; [ ! -d "$real/" ] || exit 0; make_dir "$@"
run set -- /root/x
DOWNLOAD && chmod 0700 "$part" && end_file`
	got := strings.ReplaceAll(h.Did(), shell.FileFunctions, "")
	got = regexp.MustCompile(`(?s)\w{64}\nopen_file.*?try again"`).ReplaceAllString(got, "OPEN")
	got = regexp.MustCompile(`locate_name.*fi; \}`).ReplaceAllString(got, "DOWNLOAD")
	if rest, found := strings.CutPrefix(got, did); !found || !strings.Contains(rest, "write "+k0s.ReceiptDir) {
		t.Errorf("did:\n%s", got)
	}
	for _, address := range []string{"10.10.1.2", "10.10.2.2"} {
		if got := w.Hosts[address].Did(); got != "" {
			t.Errorf("%s needs no changes; did:\n%s", address, got)
		}
	}
	if hosts[0].Name() != "cp-1" || hosts[2].Name() != "debian" {
		t.Errorf("names: %s, %s", hosts[0].Name(), hosts[2].Name())
	}

	t.Run("preflight finds missing files", func(t *testing.T) {
		first.Files = []*config.UploadFile{{Name: "images", Source: dir + "/none", DstDir: "/x"}}
		machinetest.ExpectProblems(t, machine.CheckFiles(w.Machines()), `root@10.10.0.2:22: file "images": `)
	})
}

// pendingHooks exists on a host while its "after" hooks have yet to run.
const pendingHooks = "/etc/k0s/kubectl-ha.hooks"

// If a run is interrupted before the "after" hooks, a file on the host tells the next run about them.
func TestPendingHooks(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	for _, h := range w.File.Cluster.Hosts {
		h.Hooks = config.Hooks{After: []string{"echo after"}}
	}
	w.ControlPlane("10.10.0.2")
	w.Hosts["10.10.0.2"].Files[pendingHooks] = ""
	hosts := w.Machines()
	if first, second := hosts[0].Observed().Unfinished.Hooks, hosts[1].Observed().Unfinished.Hooks; !first || second {
		t.Errorf("got pending hooks %t and %t, want them only on the first host", first, second)
	}
	if err := machine.RunHooks(w.Settings, hosts[:1], "after").Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	if did := w.Hosts["10.10.0.2"].Did(); !strings.Contains(did, "run echo after\nrun rm -f "+pendingHooks) {
		t.Errorf("did:\n%s", did)
	}
}

func TestHooksArePendingBeforeK0sIsInstalled(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.File.Cluster.Hosts[0].Hooks = config.Hooks{After: []string{"echo after"}}
	for _, m := range w.Machines()[:2] {
		if err := m.InstallService(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
	}
	if did := w.Hosts["10.10.0.2"].Did(); strings.Index(did, "write "+pendingHooks) > strings.Index(did, " install controller") ||
		!strings.Contains(did, "write "+pendingHooks) {
		t.Errorf("did:\n%s", did)
	}
	if did := w.Hosts["10.10.1.2"].Did(); strings.Contains(did, pendingHooks) {
		t.Errorf("host without hooks; did:\n%s", did)
	}
}

func TestLeftoverSecretsAreCleanedUp(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2", "10.10.1.2", "10.10.2.2")
	w.File.Cluster.Hosts[0].Environment = map[string]string{"A": "b"}
	w.Hosts["10.10.1.2"].Files[k0s.TokenPath] = "secret"
	first := w.Hosts["10.10.0.2"]
	status, shown := first.Answer, "yes"
	first.Answer = func(command string) (string, error) {
		switch {
		case strings.HasPrefix(command, "if grep -qs '^Environment="):
			return shown + "\n", nil
		case strings.Contains(command, "sed -i"):
			shown = "no"
		}
		return status(command)
	}
	step := machine.ClearTokens(w.Settings, w.Machines())
	if reason, err := step.Skip(t.Context()); reason != "" || err != nil {
		t.Errorf("skipped: %q, %v", reason, err)
	}
	if err := step.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	if w.Hosts["10.10.1.2"].Files[k0s.TokenPath] != k0s.UsedToken {
		t.Error("the token wasn't overwritten")
	}
	if got := w.Hosts["10.10.2.2"].Did(); got != "" {
		t.Errorf("got changes on a host without secrets: %s", got)
	}
	if reason, err := step.Skip(t.Context()); reason == "" || err != nil {
		t.Errorf("not skipped the second time: %v", err)
	}
}

func TestChooseRelease(t *testing.T) {
	executable := filepath.Join(t.TempDir(), "k0s")
	if err := os.WriteFile(executable, []byte("k0s"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		change func(w *machinetest.World, hosts []*machine.Machine)
		want   []string
	}{
		"download": {func(*machinetest.World, []*machine.Machine) {}, nil},
		"same k0sBinaryPath for all hosts": {
			func(w *machinetest.World, hosts []*machine.Machine) {
				for _, m := range hosts {
					m.Entry.K0sBinaryPath = executable
				}
			}, nil,
		},
		"k0sBinaryPath doesn't exist": {
			func(w *machinetest.World, hosts []*machine.Machine) {
				hosts[1].Entry.K0sBinaryPath = executable + "-none"
			},
			[]string{"root@10.10.1.2:22: reading k0sBinaryPath: open " + executable + "-none"},
		},
		"useExistingK0s without k0s": {
			func(w *machinetest.World, hosts []*machine.Machine) { hosts[1].Entry.UseExistingK0s = true },
			[]string{"root@10.10.1.2:22: k0s isn't installed, but the cluster file sets useExistingK0s: install k0s, or remove that field"},
		},
		"useExistingK0s with a different version": {
			func(w *machinetest.World, hosts []*machine.Machine) {
				hosts[1].Entry.UseExistingK0s = true
				hosts[1].Facts.K0sVersion = "v1.35.0+k0s.0"
			},
			[]string{"root@10.10.1.2:22: it has k0s v1.35.0+k0s.0 instead of v1.36.3+k0s.2"},
		},
		"read-only file system": {
			func(w *machinetest.World, hosts []*machine.Machine) {
				hosts[1].Entry.K0sInstallPath = "/usr/bin/k0s"
				w.Hosts["10.10.1.2"].Answer = func(string) (string, error) { return "\n", nil }
			},
			[]string{"root@10.10.1.2:22: k0s can't be installed at /usr/bin/k0s"},
		},
		"different versions, and none in the file": {
			func(w *machinetest.World, hosts []*machine.Machine) {
				w.File.Cluster.K0s.Version = ""
				for i, m := range hosts {
					m.Facts.K0sVersion = fmt.Sprintf("v1.36.%d+k0s.0", i/3)
				}
			},
			[]string{"root@10.10.20.2:22: it has k0s v1.36.1+k0s.0 instead of v1.36.0+k0s.0"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			hosts := w.Machines()
			c.change(w, hosts)
			_, problems := machine.ChooseRelease(t.Context(), http.DefaultClient, hosts, nil, w.File.Cluster.K0s, "")
			machinetest.ExpectProblems(t, problems, c.want...)
		})
	}
}

func TestInstallK0s(t *testing.T) {
	executable := filepath.Join(t.TempDir(), "k0s")
	if err := os.WriteFile(executable, []byte("k0s"), 0o700); err != nil {
		t.Fatal(err)
	}
	w := machinetest.New(t, machinetest.ClusterFile)
	for _, m := range w.File.Cluster.Hosts[:3] {
		m.K0sBinaryPath = executable
	}
	installed := "v1.36.3+k0s.2"
	for _, h := range w.Hosts {
		h.State.K0sPath = "/usr/bin/k0s" // a different version
		h.State.K0sVersion = "v1.30.0+k0s.0"
		h.Answer = func(command string) (string, error) {
			if command == k0s.DefaultBinary+" version" {
				return installed, nil
			}
			return "", nil
		}
	}
	r, problems := machine.ChooseRelease(t.Context(), http.DefaultClient, w.Machines(), nil, w.File.Cluster.K0s, "")
	machinetest.ExpectProblems(t, problems)
	s := machine.InstallK0s(w.Settings, r)
	if err := s.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := w.Hosts["10.10.0.2"].Did(); got != "run mkdir -p /usr/local/bin\nupload /usr/local/bin/k0s" {
		t.Errorf("got changes %s", got)
	}
	if got := w.Hosts["10.10.20.2"].Did(); !strings.Contains(got, "https://github.com/k0sproject/k0s/releases/") {
		t.Errorf("got changes %s", got)
	}

	// Only the installed binary shows which version the file has.
	installed = "v1.35.0+k0s.0"
	err := s.Run(t.Context())
	if err == nil || !strings.Contains(err.Error(), "root@10.10.0.2:22: it has k0s v1.35.0+k0s.0 instead of v1.36.3+k0s.2") {
		t.Errorf("got %v", err)
	}
}

func TestInstallPath(t *testing.T) {
	const file = "/opt/tools/k0s"
	for name, c := range map[string]struct {
		path, there string // k0sInstallPath, and the version that it already has
		want        string
	}{
		"from the cluster file":              {file, "", file},
		"already installed":                  {file, "v1.36.3+k0s.2", ""},
		"first default path that's writable": {"", "", k0s.ReadOnlyBinary},
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			h := w.Hosts["10.10.0.2"]
			h.State.K0sPath, h.State.K0sVersion = "/usr/bin/k0s", "v1.30.0+k0s.0" // another k0s in PATH
			w.File.Cluster.Hosts[0].K0sInstallPath = c.path
			h.Answer = func(command string) (string, error) {
				switch {
				case strings.HasPrefix(command, "for file in "+k0s.DefaultBinary+" "):
					return k0s.ReadOnlyBinary, nil
				case command == "[ ! -x "+file+" ] || "+file+" version":
					return c.there + "\n", nil
				case strings.HasSuffix(command, " version"):
					return "v1.36.3+k0s.2", nil
				}
				return "", nil
			}
			hosts := w.Machines()[:1]
			r, problems := machine.ChooseRelease(t.Context(), http.DefaultClient, hosts, nil, w.File.Cluster.K0s, "")
			machinetest.ExpectProblems(t, problems)
			if err := machine.InstallK0s(w.Settings, r).Run(t.Context()); err != nil {
				t.Fatal(err)
			}
			if did := h.Did(); (did != "") != (c.want != "") || !strings.Contains(did, c.want) {
				t.Errorf("got changes %q, want %q", did, c.want)
			}
			if want := cmp.Or(c.want, file); hosts[0].K0s.Binary != want {
				t.Errorf("uses %s, want %s", hosts[0].K0s.Binary, want)
			}
		})
	}
}

func TestNewHostsCopyK0sFromAMember(t *testing.T) {
	const version, there = "v1.36.3+k0s.2", "/usr/bin/k0s"
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2", "10.10.1.2")
	w.Hosts["10.10.0.2"].State.Arch = "arm64" // the others can't use its k0s
	w.Hosts["10.10.20.2"].State.Arch = "riscv64"
	member := w.Hosts["10.10.1.2"]
	member.State.K0sPath, member.Files[there] = there, "the member's k0s"
	for _, address := range []string{"10.10.2.2", "10.10.20.2"} {
		w.Hosts[address].Answer = func(command string) (string, error) {
			if command == k0s.DefaultBinary+" version" {
				return version, nil
			}
			return "", nil
		}
	}
	hosts := w.Machines()
	donors := []machine.Donor{{Machine: hosts[0], Version: version}, {Machine: hosts[1], Version: version}}
	r, problems := machine.ChooseRelease(t.Context(), http.DefaultClient, hosts, donors, w.File.Cluster.K0s, version)
	machinetest.ExpectProblems(t, problems)
	s := machine.InstallK0s(w.Settings, r)
	lines, err := s.Detail(t.Context())
	if err != nil || len(lines) != 2 || lines[0] != "cp3: copy /usr/bin/k0s from cp2" {
		t.Errorf("got %q, %v", lines, err)
	}
	if err := s.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := w.Hosts["10.10.2.2"].Files[k0s.DefaultBinary]; got != "the member's k0s" {
		t.Errorf("got %q", got)
	}
	if got := w.Hosts["10.10.20.2"].Did(); !strings.Contains(got, "https://github.com/k0sproject/k0s/releases/") {
		t.Errorf("no member has k0s for riscv64, so want a download; got changes %s", got)
	}
}

func TestResetOnlyDeletesTheNetworkPluginOfHostsWithPods(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	for _, m := range w.Machines() {
		h := w.Hosts[m.Entry.Address()]
		h.Answer = func(command string) (string, error) {
			if strings.HasPrefix(command, "for f in") {
				return "/etc/cni\n" + k0s.ConfigPath, nil
			}
			return "", nil
		}
		err := machine.Reset(w.Settings, []*machine.Machine{m}).Run(t.Context())
		if did := h.Did(); err != nil || strings.Contains(did, "/etc/cni") != (m.Entry.Role != config.RoleController) {
			t.Errorf("%s: got %v after:\n%s", m.Entry.Role, err, did)
		}
	}
}

func TestNameTaken(t *testing.T) {
	m := machinetest.New(t, machinetest.ClusterFile).Machines()[1]
	node := func(name string, addresses ...string) []kube.Node {
		n := kube.Node{Name: name}
		for _, a := range addresses {
			n.Addresses = append(n.Addresses, netip.MustParseAddr(a))
		}
		return []kube.Node{n}
	}
	for name, c := range map[string]struct {
		nodes []kube.Node
		taken bool
	}{
		"no Node":                {nil, false},
		"another name":           {node("cp9", "10.10.9.2"), false},
		"its own Node":           {node("cp2", "10.10.1.2"), false},
		"another host's Node":    {node("cp2", "10.10.9.2"), true},
		"Node without addresses": {node("cp2"), false},
	} {
		if err := m.CheckNodeName(c.nodes); (err != nil) != c.taken {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
