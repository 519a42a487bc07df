package krew

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// root is the repository, for tests in a folder of test/.
const root = "../.."

const krewModule = "sigs.k8s.io/krew/cmd/krew@v0.4.4"

// Publish builds a release for this machine, and serves it until the test ends. It returns a krew index with that release.
func Publish(t *testing.T) (index string) {
	t.Helper()
	return indexOf(t, serve(t, ""))
}

// serve serves the release in a folder. Without a folder, it builds one for this machine.
func serve(t *testing.T, archives string) Release {
	t.Helper()
	release := Release{Tag: "v0.0.1", Archives: archives, Partial: archives == ""}
	if release.Partial {
		release.Archives = t.TempDir()
	}
	server := httptest.NewServer(http.FileServer(http.Dir(release.Archives)))
	t.Cleanup(server.Close)
	if release.URL = server.URL; release.Partial {
		g, err := ReadGoreleaser(root)
		if err == nil {
			err = g.MakeRelease(t.Context(), root, release, []string{runtime.GOOS + "/" + runtime.GOARCH})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return release
}

// indexOf returns a git repository with the files of the last commit, and the manifests of its first release.
func indexOf(t *testing.T, release Release) string {
	t.Helper()
	folder, packed := t.TempDir(), filepath.Join(t.TempDir(), "HEAD.tar")
	output(t, "git", "-C", root, "archive", "-o", packed, "HEAD", ".", ":(exclude,glob)plugins/*.yaml")
	output(t, "tar", "-xf", packed, "-C", folder)
	if err := release.UpdateIndex(filepath.Join(root, "krew"), folder); err != nil {
		t.Fatal(err)
	}
	commit(t, folder)
	return folder
}

// User is someone who only has kubectl and krew.
type User struct {
	Home string // commands run there

	t    *testing.T
	bin  string // has kubectl and krew
	krew string // krew's folder
	env  []string
}

// NewUser builds the real kubectl and krew for a user with an empty home directory.
func NewUser(t *testing.T) *User {
	t.Helper()
	u := &User{Home: t.TempDir(), t: t, bin: t.TempDir(), krew: t.TempDir()}
	u.install(root, krewModule)
	u.install(filepath.Join(root, "test", "krew", "kubectl"), ".")
	if err := os.Rename(filepath.Join(u.bin, "krew"), filepath.Join(u.bin, "kubectl-krew")); err != nil {
		t.Fatal(err)
	}
	empty := filepath.Join(t.TempDir(), "index")
	if err := os.MkdirAll(filepath.Join(empty, "plugins"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(empty, "plugins", ".keep"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	commit(t, empty)
	u.env = []string{
		"HOME=" + u.Home,
		"KREW_ROOT=" + u.krew,
		"KREW_DEFAULT_INDEX_URI=" + empty, // krew's default index is on the internet
		"KREW_NO_UPGRADE_CHECK=1",
		"PATH=" + strings.Join([]string{filepath.Join(u.krew, "bin"), u.bin, "/usr/bin", "/bin"}, ":"),
	}
	u.Run("kubectl", "krew", "update")
	return u
}

// install runs `go install` in a folder, for the user's PATH.
func (u *User) install(dir, program string) {
	u.t.Helper()
	command := exec.Command("go", "install", "-trimpath", program)
	command.Dir = dir
	command.Env = append(os.Environ(), "CGO_ENABLED=0", "GOBIN="+u.bin)
	if out, err := command.CombinedOutput(); err != nil {
		u.t.Fatalf("go install %s: %v\n%s", program, err, out)
	}
}

// Setenv sets an environment variable for the user's commands.
func (u *User) Setenv(name, value string) { u.env = append([]string{name + "=" + value}, u.env...) }

// In returns the same user for a subtest.
func (u *User) In(t *testing.T) *User {
	same := *u
	same.t = t
	return &same
}

// Run runs a program and returns its output. If the program fails, the test ends.
func (u *User) Run(name string, args ...string) string {
	u.t.Helper()
	out, err := u.Command(name, args...).CombinedOutput()
	if err != nil {
		u.t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return string(out)
}

// Command prepares a program from the user's PATH.
func (u *User) Command(name string, args ...string) *exec.Cmd {
	u.t.Helper()
	list := u.env[len(u.env)-1]
	for _, folder := range filepath.SplitList(strings.TrimPrefix(list, "PATH=")) {
		if path := filepath.Join(folder, name); isFile(path) {
			command := exec.Command(path, args...)
			command.Env, command.Dir = u.env, u.Home
			return command
		}
	}
	u.t.Fatalf("%s isn't in the user's %s", name, list)
	return nil
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// commit creates a git repository in a folder, with all of its files.
func commit(t *testing.T, folder string) {
	t.Helper()
	for _, args := range [][]string{
		{"init", "-q"}, {"add", "."},
		{"-c", "user.name=test", "-c", "user.email=test@example.org", "commit", "-q", "-m", "Add plugins"},
	} {
		command := exec.Command("git", args...)
		command.Dir = folder
		if out, err := command.CombinedOutput(); err != nil {
			t.Fatalf("git %s: %v\n%s", args[0], err, out)
		}
	}
}

// output runs a program and returns its output. If the program fails, the test ends.
func output(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.Command(name, args...).Output()
	if err != nil {
		t.Fatalf("%s %s: %v", name, strings.Join(args, " "), err)
	}
	return string(out)
}
