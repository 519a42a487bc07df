// Package k0s manages k0s on one host: installation, start, join tokens, status, backups and reset.
package k0s

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Conn runs commands and accesses files on the host, as root.
type Conn interface {
	Output(ctx context.Context, command shell.Command, stdin io.Reader) (string, error)
	Stream(ctx context.Context, command shell.Command, stdin io.Reader, stdout io.Writer) error
	ReadFile(ctx context.Context, path string) ([]byte, error)
	WriteFile(ctx context.Context, path string, data []byte, mode fs.FileMode) error
}

// Paths on the host. TokenPath is our choice, and the others are k0s's defaults.
const (
	DefaultBinary  = "/usr/local/bin/k0s"
	ReadOnlyBinary = "/opt/bin/k0s" // if /usr is read-only, as on Flatcar; k0sctl uses the same path there
	DefaultDataDir = "/var/lib/k0s"
	ConfigPath     = "/etc/k0s/k0s.yaml"
	TokenPath      = "/etc/k0s/kubectl-ha.token"
)

// ConfigBackupPath is the user's k0s.yaml from before kubectl-ha changed it for the first time. No command deletes it.
const ConfigBackupPath = ConfigPath + ".kubectl-ha-backup"

// Names of the services that `k0s install` creates. They're the same for systemd and OpenRC.
const (
	ControllerService = "k0scontroller"
	WorkerService     = "k0sworker"
)

// Instance is k0s on one host.
type Instance struct {
	Conn    Conn
	Binary  string // default: DefaultBinary
	DataDir string // default: DefaultDataDir
	// KubeletRootDir is the kubelet's data directory. If it's empty, k0s uses a folder in DataDir.
	KubeletRootDir string
}

func (n *Instance) binary() string {
	if n.Binary == "" {
		return DefaultBinary
	}
	return n.Binary
}

func (n *Instance) dataDir() string {
	if n.DataDir == "" {
		return DefaultDataDir
	}
	return n.DataDir
}

// PKI returns the path of a file in k0s's pki directory.
func (n *Instance) PKI(elements ...string) string {
	return path.Join(append([]string{n.dataDir(), "pki"}, elements...)...)
}

// run runs a k0s command. The arguments must not contain secrets, because every user on the host can see them.
func (n *Instance) run(ctx context.Context, args ...string) (string, error) {
	return n.Conn.Output(ctx, shell.Exec(append([]string{n.binary()}, args...)...), nil)
}

// runIn runs a k0s command with --data-dir, if that isn't the default. Don't use it for version, status, start and
// stop: they don't have this flag (k0s v1.36.3, cmd).
func (n *Instance) runIn(ctx context.Context, args ...string) (string, error) {
	return n.run(ctx, n.inDataDir(args)...)
}

func (n *Instance) inDataDir(args []string) []string {
	if n.dataDir() != DefaultDataDir {
		args = append(args, "--data-dir", n.dataDir())
	}
	return args
}

// Version returns the version of the k0s binary, such as "v1.36.3+k0s.2".
func (n *Instance) Version(ctx context.Context) (string, error) {
	out, err := n.run(ctx, "version")
	if err != nil {
		return "", fmt.Errorf("getting k0s's version: %w", err)
	}
	return strings.TrimSpace(out), nil
}

// AdminKubeconfig returns the administrator's kubeconfig for the API server on this host, at localhost.
func (n *Instance) AdminKubeconfig(ctx context.Context) ([]byte, error) {
	data, err := n.Conn.ReadFile(ctx, n.PKI("admin.conf"))
	if err != nil {
		return nil, fmt.Errorf("reading k0s's admin kubeconfig: %w", err)
	}
	return data, nil
}

// ExternalKubeconfig creates an administrator's kubeconfig for spec.api.externalAddress.
func (n *Instance) ExternalKubeconfig(ctx context.Context) ([]byte, error) {
	out, err := n.runIn(ctx, "kubeconfig", "admin")
	if err != nil {
		return nil, fmt.Errorf("creating an admin kubeconfig: %w", err)
	}
	return []byte(out + "\n"), nil
}

// clientCertificateScript creates a client certificate with the command in its arguments, and prints it with its key.
// It deletes both files, which k0s leaves in its pki folder. k0s before v1.33 can't set the lifetime.
const clientCertificateScript = `trap 'rm -f -- "$file.crt" "$file.key"' EXIT
trap 'exit 1' HUP INT TERM
{ "$@" --certificate-expires-after 87600h || "$@"; } >/dev/null && cat -- "$file.crt" "$file.key"`

// ClientCertificate creates a client certificate for a user without groups, and returns it with its key. It's valid for
// ten years, or for one year with k0s before v1.33.
func (n *Instance) ClientCertificate(ctx context.Context, user string) ([]byte, error) {
	create := n.inDataDir([]string{n.binary(), "kubeconfig", "create", user})
	script := shell.Script(clientCertificateScript, create...).With("file", n.PKI(user))
	out, err := n.Conn.Output(ctx, script, nil)
	if err != nil {
		return nil, fmt.Errorf("creating a client certificate for %s: %w", user, err)
	}
	return []byte(out + "\n"), nil
}

// HasEtcdData reports whether the host has an etcd database. If it does, k0s ignores a join token and continues as the
// same etcd member (k0s v1.36.3, cmd/controller).
func (n *Instance) HasEtcdData(ctx context.Context) (bool, error) {
	file := path.Join(n.dataDir(), "etcd", "member", "snap", "db")
	out, err := n.Conn.Output(ctx, shell.Format("if [ -e %s ]; then echo yes; else echo no; fi", file), nil)
	if err != nil {
		return false, fmt.Errorf("looking for etcd's data: %w", err)
	}
	return strings.TrimSpace(out) == "yes", nil
}

// DefaultConfig returns a k0s.yaml with k0s's defaults.
func (n *Instance) DefaultConfig(ctx context.Context) ([]byte, error) {
	out, err := n.run(ctx, "config", "create")
	if err != nil {
		return nil, fmt.Errorf("getting k0s's default configuration: %w", err)
	}
	return []byte(out), nil
}

// ImportImages imports an image bundle. k0s does that by itself, but later, and doesn't say when it's done.
func (n *Instance) ImportImages(ctx context.Context, bundle string) error {
	// ctr lists all layers again whenever one of them makes progress. For a large bundle, that's too much to keep.
	if err := n.Conn.Stream(ctx, shell.Exec(n.binary(), "ctr", "images", "import", bundle), nil, nil); err != nil {
		return fmt.Errorf("importing the images: %w", err)
	}
	return nil
}
