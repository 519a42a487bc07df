package k0s

import (
	"context"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// shellMachine runs the commands locally, below a temporary root folder. Its k0s and systemctl do nothing.
type shellMachine struct {
	t        *testing.T
	root     string
	commands []string
}

func newShellMachine(t *testing.T, folders ...string) *shellMachine {
	t.Helper()
	m := &shellMachine{t: t, root: t.TempDir()}
	for _, folder := range append(folders, "/etc/conf.d", "/usr/local/bin", DefaultDataDir+"/bin") {
		if err := os.MkdirAll(m.root+folder, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for _, program := range []string{"k0s", "systemctl"} {
		m.write("/usr/local/bin/"+program, "#!/bin/sh\n", 0o755)
	}
	return m
}

func (m *shellMachine) Output(ctx context.Context, command shell.Command, stdin io.Reader) (string, error) {
	var out strings.Builder
	err := m.Stream(ctx, command, stdin, &out)
	return out.String(), err
}

func (m *shellMachine) Stream(ctx context.Context, script shell.Command, stdin io.Reader, stdout io.Writer) error {
	command := script.String()
	m.commands = append(m.commands, command)
	for _, folder := range []string{"/etc/", "/run/", "/usr/local/", "/var/lib/"} {
		command = strings.ReplaceAll(command, folder, m.root+folder)
	}
	sh := exec.CommandContext(ctx, "sh", "-c", command)
	sh.Env = append(os.Environ(), "PATH="+m.root+"/usr/local/bin:"+os.Getenv("PATH"), "TMPDIR="+m.root)
	sh.Stdin, sh.Stdout = stdin, stdout
	return sh.Run()
}

func (m *shellMachine) ReadFile(_ context.Context, path string) ([]byte, error) {
	return os.ReadFile(m.root + path)
}

func (m *shellMachine) WriteFile(_ context.Context, path string, data []byte, mode fs.FileMode) error {
	return os.WriteFile(m.root+path, data, mode)
}

func (m *shellMachine) write(path, data string, mode fs.FileMode) {
	m.t.Helper()
	if err := os.WriteFile(m.root+path, []byte(data), mode); err != nil {
		m.t.Fatal(err)
	}
}

func (m *shellMachine) read(path string) string {
	m.t.Helper()
	data, err := os.ReadFile(m.root + path)
	if err != nil {
		m.t.Error(err)
	}
	return string(data)
}

// checkSecret checks that only root can read the file with the variables, and that no command line contained the secret.
func (m *shellMachine) checkSecret(secret string) {
	m.t.Helper()
	info, err := os.Stat(m.root + EnvironmentPath)
	if err != nil || info.Mode().Perm() != 0o600 {
		m.t.Errorf("got %v, %v", info, err)
	}
	if all := strings.Join(m.commands, "\n"); strings.Contains(all, secret) {
		m.t.Errorf("a command line contains the secret:\n%s", all)
	}
}

const controllerDropIn = "/etc/systemd/system/k0scontroller.service.d/kubectl-ha.conf"

func TestOnlyRootCanReadTheEnvironment(t *testing.T) {
	install := Install{Controller: true, Environment: map[string]string{"B": "me:hunter2@proxy", "A": "a 'b' \"c\" \\d $HOME `id` #e"}}
	t.Run("systemd", func(t *testing.T) {
		m := newShellMachine(t, "/run/systemd/system")
		if err := (&Instance{Conn: m}).Install(t.Context(), install); err != nil {
			t.Fatal(err)
		}
		m.checkSecret("hunter2")
		if got := m.read(controllerDropIn); got != "[Service]\nEnvironmentFile=-"+m.root+EnvironmentPath+"\n" {
			t.Errorf("got %s", got)
		}
		if err := (&Instance{Conn: m}).Install(t.Context(), Install{Controller: true}); err != nil {
			t.Fatal(err)
		}
		for _, path := range []string{EnvironmentPath, controllerDropIn} {
			if _, err := os.Stat(m.root + path); err == nil {
				t.Errorf("%s still exists, although there are no variables", path)
			}
		}
	})
	t.Run("OpenRC", func(t *testing.T) {
		m := newShellMachine(t)
		for range 2 {
			if err := (&Instance{Conn: m}).Install(t.Context(), install); err != nil {
				t.Fatal(err)
			}
		}
		m.checkSecret("hunter2")
		if got := m.read("/etc/conf.d/k0scontroller"); strings.Count(got, "\n") != 1 {
			t.Errorf("got %s", got)
		}
		out, err := exec.Command("sh", "-c", ". "+filepath.Join(m.root, "/etc/conf.d/k0scontroller")+"; exec env").Output()
		for name, value := range install.Environment {
			if !strings.Contains(string(out), name+"="+value+"\n") {
				t.Errorf("the service's environment lacks %s=%s: %v\n%s", name, value, err, out)
			}
		}
	})
}

func TestReinstallReplacesVariablesFromOtherTools(t *testing.T) {
	m := newShellMachine(t, "/run/systemd/system", units+WorkerService+dropIns)
	m.write(units+WorkerService+".service", "[Service]\nEnvironment=\"UNIT=a b\"\n", 0o644)
	m.write(units+WorkerService+k0sctlDropIn, "[Service]\nEnvironment='SAME=it'\"'\"'s'\nEnvironment=GONE=1\nEnvironment=OTHER=1\n", 0o644)
	install := Install{Flags: []string{"--env", "UNIT=a b"}, Environment: map[string]string{"SAME": "it's", "OTHER": "2", "NEW": `"$a\`}}
	n := &Instance{Conn: m}
	for _, want := range [][]string{{"+ NEW", "- GONE", "OTHER gets another value"}, nil} {
		s, err := n.Service(t.Context(), WorkerService)
		if got := install.EnvironmentChanges(s.Environment); err != nil || !slices.Equal(got, want) {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
		if err := n.Reinstall(t.Context(), install); err != nil {
			t.Fatal(err)
		}
	}
}
