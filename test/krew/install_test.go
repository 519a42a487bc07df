//go:build krew

package krew

import (
	"bytes"
	"debug/buildinfo"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

const checkModule = "sigs.k8s.io/krew/cmd/validate-krew-manifest@v0.4.4"

// TestInstall installs the plugins like a user, with the real krew and kubectl. It uses the archives in the folder
// $KREW_ARCHIVES, such as those from `make release-snapshot`. If the variable isn't set, it builds the archives for this
// platform.
func TestInstall(t *testing.T) {
	user := NewUser(t)
	user.install(root, checkModule)
	fromServer := serve(t, os.Getenv("KREW_ARCHIVES"))
	release := fromServer
	release.URL = ""
	const most = 20_000_000
	archives, err := filepath.Glob(filepath.Join(release.Archives, "kubectl-ha_*"))
	if err != nil || len(archives) == 0 {
		t.Fatalf("found no archives: %v", err)
	}
	for _, file := range archives {
		if info, err := os.Stat(file); err != nil || info.Size() >= most {
			t.Errorf("%s: %v, %d bytes: keep it below %d", file, err, info.Size(), most)
		}
	}
	index := indexOf(t, fromServer)

	t.Run("krew's own validation", func(t *testing.T) {
		user := user.In(t)
		for _, plugin := range plugins {
			user.Run("validate-krew-manifest", "-skip-install", "-manifest", filepath.Join(index, "plugins", plugin+".yaml"))
		}
	})
	t.Run("manifest and archive", func(t *testing.T) {
		user := user.In(t)
		for _, plugin := range plugins {
			file := manifestFile(t, release, plugin)
			user.Run("kubectl", "krew", "install", "--manifest", file, "--archive", filepath.Join(release.Archives, archive))
			user.wantsWorking(plugin, "detached/"+plugin)
			user.Run("kubectl", "krew", "uninstall", plugin)
			user.wantsGone(plugin)
		}
	})
	t.Run("platforms", func(t *testing.T) { // all of them, unless the release only has some
		for _, plugin := range plugins {
			file := manifestFile(t, release, plugin)
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			var m manifest
			if err := yaml.Unmarshal(text, &m); err != nil {
				t.Fatal(err)
			}
			for _, p := range m.Spec.Platforms {
				archive, on := filepath.Join(release.Archives, path.Base(p.URI)), p.Selector.MatchLabels
				if !isFile(archive) {
					continue
				}
				t.Run(fmt.Sprintf("%s for %s/%s", plugin, on.OS, on.Arch), func(t *testing.T) {
					user := user.on(t, on.OS, on.Arch)
					user.Run("kubectl", "krew", "install", "--manifest", file, "--archive", archive)
					var files []string
					for _, file := range p.Files {
						files = append(files, file.From)
					}
					user.wantsInstalled(plugin, on.OS, on.Arch, files)
				})
			}
		}
	})
	t.Run("this repository as an index", func(t *testing.T) {
		user := user.In(t)
		user.Run("kubectl", "krew", "index", "add", "ha", index)
		for _, plugin := range plugins {
			if out := user.Run("kubectl", "krew", "search", plugin); !strings.Contains(out, "ha/"+plugin) {
				t.Errorf("krew search %s doesn't find the plugin in the index: %s", plugin, out)
			}
			user.Run("kubectl", "krew", "install", "ha/"+plugin)
			user.wantsWorking(plugin, "ha/"+plugin)
		}
	})
	t.Run("checksums of the syncer's files", func(t *testing.T) { // the linker ignores -X with a wrong name
		program, err := os.ReadFile(filepath.Join(user.krew, "bin", "kubectl-ha"))
		if err != nil {
			t.Fatal(err)
		}
		sums, err := os.ReadFile(filepath.Join(release.Archives, "checksums.txt"))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"ha-syncer.tar", "ha-lb-helper-" + runtime.GOARCH} {
			sum := regexp.MustCompile(`(?m)^(\w+)  ` + name + `$`).FindSubmatch(sums)
			if sum == nil || !bytes.Contains(program, fmt.Appendf(nil, "/%s#%s", name, sum[1])) {
				t.Errorf("the plugin doesn't contain the checksum of %s in:\n%s", name, sums)
			}
		}
	})
	t.Run("completion", func(t *testing.T) { // the plugins are already installed
		user := user.In(t)
		for _, plugin := range plugins {
			user.Run("cp", filepath.Join(user.krew, "store", plugin, release.Tag, completion(plugin)), filepath.Join(user.krew, "bin"))
			if out := user.Run("kubectl", "__complete", plugin, "--vers"); !strings.Contains(out, "--version\tprint the version") {
				t.Errorf("kubectl completes %s --vers to %q", plugin, out)
			}
		}
		file := filepath.Join(t.TempDir(), "cluster.yaml")
		if err := os.WriteFile(file, []byte(clusterFile), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, command := range []string{"ha-eject", "ha eject"} {
			out := user.Run("kubectl", append(strings.Fields("__complete "+command), "-f", file, "c")...)
			if !strings.Contains(out, "\ncp1\t10.10.0.2\n:4\n") {
				t.Errorf("kubectl %s completes a controller to %q", command, out)
			}
		}
		if out := user.Run("kubectl", "plugin", "list"); strings.Contains(out, "_complete") {
			t.Errorf("kubectl lists the completion scripts as plugins: %s", out)
		}
	})
	t.Run("upgrade", func(t *testing.T) {
		user := user.In(t)
		fromServer.Tag = "v0.0.2"
		if err := fromServer.UpdateIndex(filepath.Join(root, "krew"), index); err != nil {
			t.Fatal(err)
		}
		commit(t, index)
		user.Run("kubectl", "krew", "upgrade", "ha")
		if !isFile(filepath.Join(user.krew, "store", "ha", "v0.0.2", "kubectl-ha")) {
			t.Error("krew hasn't installed v0.0.2")
		}
		if out := user.Run("kubectl", "ha", "init", "--help"); !strings.Contains(out, "kubectl ha init -f") {
			t.Errorf("kubectl ha init --help prints %q", out)
		}
	})
}

const clusterFile = `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
spec:
  hosts:
    - {role: controller, hostname: cp1, ssh: {address: 10.10.0.2}}
`

// executable returns the file name of a plugin, without Windows' extension.
func executable(plugin string) string { return "kubectl-" + strings.ReplaceAll(plugin, "-", "_") }

// archive is the file name of this platform's archive in krew/*.yaml.
const archive = "kubectl-ha_" + runtime.GOOS + "_" + runtime.GOARCH + ".tar.gz"

// manifestFile writes a plugin's manifest to a file, and returns its path.
func manifestFile(t *testing.T, release Release, plugin string) string {
	t.Helper()
	text, err := release.Manifest(filepath.Join(root, "krew", plugin+".yaml"))
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), plugin+".yaml")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// on returns the same user on another platform. KREW_OS and KREW_ARCH tell krew which one.
func (u *User) on(t *testing.T, goos, goarch string) *User {
	krew := t.TempDir()
	other := []string{"KREW_ROOT=" + krew, "KREW_OS=" + goos, "KREW_ARCH=" + goarch}
	return &User{t: t, krew: krew, env: slices.Insert(slices.Clone(u.env), len(u.env)-1, other...)}
}

// wantsWorking checks that an installed plugin is listed and runs, and that its licence and completion script were installed.
func (u *User) wantsWorking(plugin, listed string) {
	u.t.Helper()
	if out := u.Run("kubectl", "krew", "list"); !slices.Contains(strings.Fields(out), listed) {
		u.t.Errorf("krew list doesn't contain %s: %s", listed, out)
	}
	out := u.Run("kubectl", plugin, "--version")
	lines := []string{"Client Version: ", "Platform: " + runtime.GOOS + "/" + runtime.GOARCH}
	if _, err := os.Stat(filepath.Join(root, ".git")); err == nil {
		lines = append(lines, "Git Commit: ", "Commit Date: ")
	}
	for _, line := range lines {
		if !strings.Contains(out, line) {
			u.t.Errorf("kubectl %s --version prints %q, without %s", plugin, out, line)
		}
	}
	if out := u.Run("kubectl", plugin, "--help"); !strings.Contains(out, "kubectl "+plugin) {
		u.t.Errorf("kubectl %s --help prints %q", plugin, out)
	}
	if out := u.Run("kubectl", "plugin", "list"); !strings.Contains(out, executable(plugin)) || strings.Contains(out, "warning") {
		u.t.Errorf("kubectl plugin list prints %q", out)
	}
	installed := filepath.Join(u.krew, "store", plugin, "v0.0.1")
	for _, name := range []string{"LICENSE", completion(plugin)} {
		if !isFile(filepath.Join(installed, name)) {
			u.t.Errorf("%s was not installed with %s", name, plugin)
		}
	}
}

// wantsInstalled checks that exactly these files of a plugin were installed, and that krew linked an executable for the platform.
func (u *User) wantsInstalled(plugin, goos, goarch string, files []string) {
	u.t.Helper()
	entries, err := os.ReadDir(filepath.Join(u.krew, "store", plugin, "v0.0.1"))
	if err != nil {
		u.t.Fatal(err)
	}
	var installed []string
	for _, entry := range entries {
		installed = append(installed, entry.Name())
	}
	slices.Sort(files)
	if !slices.Equal(installed, files) {
		u.t.Errorf("%s was installed as %q, want %q", plugin, installed, files)
	}
	program := filepath.Join(u.krew, "bin", executable(plugin))
	if goos == "windows" {
		program += ".exe"
	}
	info, err := buildinfo.ReadFile(program)
	if err != nil {
		u.t.Fatal(err)
	}
	for _, want := range []debug.BuildSetting{{Key: "GOOS", Value: goos}, {Key: "GOARCH", Value: goarch}} {
		if !slices.Contains(info.Settings, want) {
			u.t.Errorf("%s isn't for %s %s", program, want.Key, want.Value)
		}
	}
}

func (u *User) wantsGone(plugin string) {
	u.t.Helper()
	if path := filepath.Join(u.krew, "bin", executable(plugin)); isFile(path) {
		u.t.Errorf("%s still exists", path)
	}
}
