package k0s

import (
	"context"
	"fmt"
	"io"
	"path"
	"regexp"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// keptDir has the etcd data that recoveries have kept. `k0s reset` leaves it alone, and only root can enter it.
const keptDir = "/var/lib/kubectl-ha"

// KeptDataPath returns the folder for the etcd data that a recovery keeps at this time.
func KeptDataPath(at time.Time) string {
	return keptDir + "/etcd-" + at.UTC().Format("20060102T150405Z")
}

var keptDataPattern = regexp.MustCompile(`(?m)^` + keptDir + `/etcd-\d{8}T\d{6}Z$`)

// KeptData lists the folders with etcd data that recoveries have kept for this host, the oldest first.
func (n *Instance) KeptData(ctx context.Context) ([]string, error) {
	out, err := n.Conn.Output(ctx, shell.Script(writtenFunctions+`own `+keptDir+`/etcd-`), nil)
	if err != nil {
		return nil, fmt.Errorf("listing the copies of etcd's data: %w", err)
	}
	return keptDataPattern.FindAllString(out, -1), nil
}

// CheckCopy returns ErrNoRoom if the disk has no space for a copy of etcd's data.
func (n *Instance) CheckCopy(ctx context.Context) error {
	size, err := n.diskUsage(ctx, n.memberDir())
	if err != nil {
		return err
	}
	return n.checkSpace(ctx, "a copy of etcd's data", keptDir, size)
}

// keep defines a function that copies the data to the folder $1, with $2 as another flag for cp. The folder only
// appears once it's complete. It contains the targets of links, because a link would be no copy.
const keep = `keep() {
	mkdir -p -m 0700 "${1%/*}" && scratch "${1%/*}/.keeping-" &&
		cp -RLp $2 "$member" "$part/member" && rm -f "$part/member/` + checkpointName + `" &&
		find "$part" -exec sync {} + && place "$part" "$1" && disclaim "$part" && sync "${1%/*}"
}
`

// CopyEtcdData copies etcd's data to a folder from KeptDataPath, unless that folder exists. etcd must be stopped.
func (n *Instance) CopyEtcdData(ctx context.Context, to string) error {
	if _, err := n.withData(ctx, shell.Script(keep+`[ -n "$(own "$1")" ] || keep "$1"`, to), nil); err != nil {
		return fmt.Errorf("copying etcd's data to %s: %w", to, err)
	}
	return nil
}

// moveData uses hard links if it can, which need no space. It deletes the database first, because k0s takes any data
// with a database for complete.
const moveData = keep + `[ -e "$member/snap/db" ] || exit 0
{ keep "$1" -l 2>/dev/null || keep "$1"; } && rm -f "$member/snap/db" && remove "$member"`

// MoveEtcdData moves etcd's data to a new folder from KeptDataPath, if the host has any. etcd must be stopped.
func (n *Instance) MoveEtcdData(ctx context.Context, to string) error {
	if _, err := n.withData(ctx, shell.Script(moveData, to), nil); err != nil {
		return fmt.Errorf("moving etcd's data to %s: %w", to, err)
	}
	return nil
}

// disable keeps the controller's service from starting at boot.
const disable = `if [ -d /run/systemd/system ]; then
	systemctl disable ` + ControllerService + `
else
	rc-update -a delete ` + ControllerService + ` || :
fi >/dev/null`

// DropMember stops and disables the controller's service, and then does the same as MoveEtcdData. If k0s started without
// the data, it could create an empty cluster. It's a single script, so that a lost connection doesn't interrupt it.
func (n *Instance) DropMember(ctx context.Context, to string) error {
	if _, err := n.withData(ctx, shell.Script(disable+" || exit\n"+halt+" || exit\n"+moveData, to), nil); err != nil {
		return fmt.Errorf("stopping k0s, and moving etcd's data to %s: %w", to, err)
	}
	return nil
}

// keepSettings copies the files and folders that exist to $to/files.
const keepSettings = writtenFunctions + `umask 077
claim "$to" || exit 1
for file; do
	[ ! -e "$file" ] || { mkdir -p "$to/files${file%/*}" && cp -Rp "$(readlink -f "$file")" "$to/files$file"; } || exit 1
done
[ ! -d "$to/files" ] || find "$to/files" ! -type l -exec sync {} +`

// KeepSettings copies k0s.yaml, the certificates, the manifests and more files to a folder from KeptDataPath. Kept data
// may be unreadable without them, and no other host may have the same manifests.
func (n *Instance) KeepSettings(ctx context.Context, to string, more ...string) error {
	script := shell.Script(keepSettings, append([]string{ConfigPath, n.PKI(), n.ManifestPath("")}, more...)...).With("to", to)
	if _, err := n.Conn.Output(ctx, script, nil); err != nil {
		return fmt.Errorf("copying k0s's settings to %s: %w", to, err)
	}
	return nil
}

// MovePKI does the same as KeepSettings, and then deletes the certificates, so that the host belongs to no cluster.
func (n *Instance) MovePKI(ctx context.Context, to string) error {
	if err := n.KeepSettings(ctx, to); err != nil {
		return err
	}
	if _, err := n.Conn.Output(ctx, shell.Remove(n.PKI()), nil); err != nil {
		return fmt.Errorf("deleting %s: %w", n.PKI(), err)
	}
	return nil
}

// isolate runs etcd until standard input is closed. The files that it creates get the owner of the others: k0s doesn't
// correct that behind a link.
const isolate = `"$@" </dev/null 9>&- &
pid=$!
exec 3<&0 # a background command would otherwise read from /dev/null
{ cat <&3; kill $pid; } >/dev/null 2>&1 9>&- &
wait $pid
code=$? pid=
chown -hR "$(stat -c %u:%g "$member/snap")" "$member"
[ $code -eq 143 ] || exit $code`

// IsolateEtcd runs the host's etcd without the other members, until the reader ends. etcd then has only this member. It
// only listens on the loopback interface, and both of its ports need a client certificate. The checkpoint stays with the
// data.
func (n *Instance) IsolateEtcd(ctx context.Context, name string, checkpoint Checkpoint, until io.Reader) error {
	pki := func(file string) string { return n.PKI("etcd", file) }
	const clients = "https://127.0.0.1:2379"
	script := shell.Script(isolate,
		path.Join(n.dataDir(), "bin", "etcd"), "--force-new-cluster", "--name="+name, "--data-dir", path.Dir(n.memberDir()),
		"--listen-client-urls", clients, "--advertise-client-urls", clients, "--client-cert-auth",
		"--trusted-ca-file", pki("ca.crt"), "--cert-file", pki("server.crt"), "--key-file", pki("server.key"),
		"--listen-peer-urls", "https://127.0.0.1:2380", "--peer-client-cert-auth",
		"--peer-trusted-ca-file", pki("ca.crt"), "--peer-cert-file", pki("peer.crt"), "--peer-key-file", pki("peer.key"),
		"--quota-backend-bytes", "-1", "--log-level", "error")
	if err := n.withCheckpoint(ctx, checkpoint, script, until); err != nil {
		return fmt.Errorf("running etcd without the other members: %w", err)
	}
	return nil
}

// halt stops the controller's service. While etcd has no quorum, `k0s stop` would wait half a minute for the API
// server, which waits for etcd. So this kills both until the service has stopped.
const halt = `if [ -d /run/systemd/system ]; then
	systemctl stop ` + ControllerService + ` 9>&- &
else
	rc-service ` + ControllerService + ` stop 9>&- &
fi
stopping=$!
while kill -0 $stopping 2>/dev/null; do
	for name in kube-apiserver etcd; do
		process=$(cat /run/k0s/$name.pid 2>/dev/null) && [ "$(cat "/proc/$process/comm" 2>/dev/null)" = $name ] &&
			kill -KILL "$process" 2>/dev/null
	done
	sleep 0.2 2>/dev/null || sleep 1
done
wait $stopping`

// Halt stops the controller's service within seconds, although etcd has lost its quorum. Its data survives, like after
// a power failure. The checkpoint stays with the data.
func (n *Instance) Halt(ctx context.Context, checkpoint Checkpoint) error {
	if err := n.withCheckpoint(ctx, checkpoint, shell.Script(halt), nil); err != nil {
		return fmt.Errorf("stopping k0s: %w", err)
	}
	return nil
}
