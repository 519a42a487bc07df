package k0s

import (
	"context"
	"errors"
	"io"
	"os"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

func TestVersionOfTheBinary(t *testing.T) {
	const command = "/opt/k0s version"
	m := newMachine(t, map[string]answer{command: {output: "v1.36.3+k0s.2\n"}})
	version, err := (&Instance{Conn: m, Binary: "/opt/k0s", DataDir: "/data"}).Version(t.Context())
	if err != nil || version != "v1.36.3+k0s.2" {
		t.Errorf("got %q, %v", version, err)
	}
	m.expect(command)
}

func TestPKI(t *testing.T) {
	for want, node := range map[string]Instance{
		"/var/lib/k0s/pki/etcd/ca.crt": {},
		"/data/k0s/pki/etcd/ca.crt":    {DataDir: "/data/k0s/"},
	} {
		if got := node.PKI("etcd", "ca.crt"); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestKubeconfigs(t *testing.T) {
	const admin = "/usr/local/bin/k0s kubeconfig admin --data-dir /data"
	m := newMachine(t, map[string]answer{admin: {output: "admin"}})
	m.files["/data/pki/admin.conf"] = file{data: "local"}
	node := &Instance{Conn: m, DataDir: "/data"}

	if got, err := node.AdminKubeconfig(t.Context()); err != nil || string(got) != "local" {
		t.Errorf("got %q, %v", got, err)
	}
	if got, err := node.ExternalKubeconfig(t.Context()); err != nil || string(got) != "admin\n" {
		t.Errorf("got %q, %v", got, err)
	}
	m.expect(admin)

	m.answers[admin] = answer{err: errBroken}
	delete(m.files, "/data/pki/admin.conf")
	if _, err := node.AdminKubeconfig(t.Context()); err == nil {
		t.Error("got no error, although admin.conf doesn't exist")
	}
	if _, err := node.ExternalKubeconfig(t.Context()); !errors.Is(err, errBroken) {
		t.Errorf("got %v", err)
	}
}

func TestClientCertificate(t *testing.T) {
	for name, c := range map[string]struct{ flag, want string }{
		"current k0s":  {"--certificate-expires-after 87600h", "certificate\nkey\n"},
		"before v1.33": {"", "certificate\nkey\n"},
		"k0s fails":    {"--nothing", ""},
	} {
		t.Run(name, func(t *testing.T) {
			m := newShellMachine(t, "/run/k0s/pki")
			m.write("/usr/local/bin/k0s", `#!/bin/sh
echo secret
file=`+m.root+`/run/k0s/pki/$3
echo key >"$file.key"
[ "$*" = "$(echo kubeconfig create anna --data-dir `+m.root+`/run/k0s `+c.flag+`)" ] && echo certificate >"$file.crt"
`, 0o755)
			got, err := (&Instance{Conn: m, DataDir: "/run/k0s"}).ClientCertificate(t.Context(), "anna")
			if (err != nil) != (c.want == "") || err == nil && string(got) != c.want+"\n" {
				t.Errorf("got %q, %v", got, err)
			}
			if left, err := os.ReadDir(m.root + "/run/k0s/pki"); err != nil || len(left) > 0 {
				t.Errorf("left %v behind, %v", left, err)
			}
		})
	}
}

func TestHasEtcdData(t *testing.T) {
	const command = "if [ -e /data/etcd/member/snap/db ]; then echo yes; else echo no; fi"
	for output, want := range map[string]bool{"yes": true, "no": false} {
		m := newMachine(t, map[string]answer{command: {output: output}})
		if got, err := (&Instance{Conn: m, DataDir: "/data"}).HasEtcdData(t.Context()); err != nil || got != want {
			t.Errorf("%s: got %v, %v", output, got, err)
		}
	}
	m := newMachine(t, map[string]answer{command: {err: errBroken}})
	if _, err := (&Instance{Conn: m, DataDir: "/data"}).HasEtcdData(t.Context()); !errors.Is(err, errBroken) {
		t.Errorf("got %v", err)
	}
}

// limitedMachine only keeps a short output of a command in memory.
type limitedMachine struct{ *shellMachine }

func (m limitedMachine) Output(ctx context.Context, command shell.Command, stdin io.Reader) (string, error) {
	out, err := m.shellMachine.Output(ctx, command, stdin)
	if len(out) > 1000 {
		return "", errors.New("the output is too large")
	}
	return out, err
}

func TestImportWithALotOfProgressOutput(t *testing.T) {
	m := newShellMachine(t)
	m.write(DefaultBinary, "#!/bin/sh\nseq 1000\n", 0o755)
	if err := (&Instance{Conn: limitedMachine{m}}).ImportImages(t.Context(), "bundle.tar"); err != nil {
		t.Error(err)
	}
}
