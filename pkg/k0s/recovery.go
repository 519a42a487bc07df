package k0s

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// RecoveryPath is a file on hosts that take part in an unfinished recovery of the control plane. It says which role the host has, so that the
// next run can continue.
const RecoveryPath = "/etc/k0s/kubectl-ha.recovery"

// RecoveryRole returns the role from MarkRecovery, or "" if the host has none.
func (n *Instance) RecoveryRole(ctx context.Context) (string, error) {
	role, err := n.Conn.ReadFile(ctx, RecoveryPath)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(role)), err
}

// MarkRecovery stores the host's role. An empty one removes the file.
func (n *Instance) MarkRecovery(ctx context.Context, role string) error {
	if role == "" {
		_, err := n.Conn.Output(ctx, shell.Script("rm -f "+RecoveryPath), nil)
		return err
	}
	if _, err := n.Conn.Output(ctx, shell.Exec("mkdir", "-p", path.Dir(RecoveryPath)), nil); err != nil {
		return err
	}
	return n.Conn.WriteFile(ctx, RecoveryPath, []byte(role+"\n"), 0o644)
}

// CheckCopy returns an error if the disk has no space for a copy of etcd's data.
func (n *Instance) CheckCopy(ctx context.Context) error {
	data := path.Join(n.dataDir(), "etcd")
	var needed, free int64 // in kilobytes
	command := shell.Format("du -sk %[1]s | cut -f1; df -Pk %[1]s | awk 'NR == 2 { print $4 }'", data)
	out, err := n.Conn.Output(ctx, command, nil)
	if err == nil {
		_, err = fmt.Sscan(out, &needed, &free)
	}
	if err != nil {
		return fmt.Errorf("checking the free disk space: %w", err)
	}
	const reserve = 100 << 10
	if free < needed+reserve {
		return fmt.Errorf("a copy of %s needs %d MB, but only %d MB are free: delete files that you don't need", path.Join(n.dataDir(), "etcd"),
			(needed+reserve)>>10, free>>10)
	}
	return nil
}

// CopyEtcdData copies etcd's data to another directory on the same disk, unless the copy already exists. etcd must be stopped.
func (n *Instance) CopyEtcdData(ctx context.Context, to string) error {
	command := shell.Format("[ -e %[1]s ] || { rm -rf %[2]s && cp -a %[3]s %[2]s && sync && mv %[2]s %[1]s; }",
		to, to+".part", path.Join(n.dataDir(), "etcd"))
	_, err := n.Conn.Output(ctx, command, nil)
	if err != nil {
		return fmt.Errorf("copying etcd's data: %w", err)
	}
	return nil
}

// IsolateEtcd returns a command that runs the host's etcd without the other members, until its standard input is closed. etcd then has only
// this member. Unlike k0s, it doesn't accept connections from other hosts.
func (n *Instance) IsolateEtcd(name string) shell.Command {
	pki := func(file string) string { return n.PKI("etcd", file) }
	const clients = "https://127.0.0.1:2379"
	words := []string{
		path.Join(n.dataDir(), "bin", "etcd"), "--force-new-cluster", "--name", name, "--data-dir", path.Join(n.dataDir(), "etcd"),
		"--listen-client-urls", clients, "--advertise-client-urls", clients, "--listen-peer-urls", "http://127.0.0.1:2380",
		"--client-cert-auth", "--trusted-ca-file", pki("ca.crt"), "--cert-file", pki("server.crt"), "--key-file", pki("server.key"),
		"--quota-backend-bytes", "-1", "--log-level", "error",
	}
	return shell.Format(`%s </dev/null &
pid=$!
exec 3<&0 # a background command would otherwise read from /dev/null
{ cat <&3 >/dev/null; kill $pid; } >/dev/null 2>&1 &
wait $pid
code=$?
[ $code -eq 143 ] || exit $code`, words)
}

// halt stops the controller's service. While etcd has no quorum, `k0s stop` would wait half a minute for the API server, which waits for etcd.
// So this kills both until the service has stopped.
const halt = `if [ -d /run/systemd/system ]; then
	systemctl stop ` + ControllerService + ` &
else
	rc-service ` + ControllerService + ` stop &
fi
stopping=$!
while kill -0 $stopping 2>/dev/null; do
	for name in kube-apiserver etcd; do
		pid=$(cat /run/k0s/$name.pid 2>/dev/null) && [ "$(cat "/proc/$pid/comm" 2>/dev/null)" = $name ] && kill -KILL "$pid"
	done
	sleep 0.2 2>/dev/null || sleep 1
done
wait $stopping`

// Halt stops the controller's service within seconds, although etcd has lost its quorum. Its data survives, like after a power failure.
func (n *Instance) Halt(ctx context.Context) error {
	if _, err := n.Conn.Output(ctx, shell.Script(halt), nil); err != nil {
		return fmt.Errorf("stopping k0s: %w", err)
	}
	return nil
}
