package k0s

import (
	"context"
	"fmt"
	"path"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// reset runs `k0s reset`, which is in its arguments, for the folders $data and $kubelet. The latter can be empty.
//
// k0s only unmounts what the kernel lists below the paths that it's given, and nothing in /run/k0s. Of a link, it only
// deletes the link (k0s v1.36.3, pkg/cleanup/directories.go). So this unmounts everything first, and gives k0s paths
// without links. Running containers have their own mounts, and k0s still stops them. k0s refuses a reset while it holds
// its lock (pkg/config/runtime.go), but that would be after the unmounting.
//
// The target of a link may be a whole disk, so this refuses if it also has our backups.
//
// etcd's own disk stays in place. k0s would delete a link to it, or unmount it, and leave the data there. A new
// member's data would then vanish at the next boot.
const reset = `lock=/run/k0s/k0s.yaml.lock
[ ! -e $lock ] || flock -sn 8 8<$lock || fail "k0s is still running: stop it first"
locate "$data" && real_data=$real && set -- "$@" --data-dir "$real"
[ -z "$kubelet" ] || { locate "$kubelet" && real_kubelet=$real && set -- "$@" --kubelet-root-dir "$real"; }
for kept in ` + keptDir + ` ` + BackupDir + `; do
	[ ! -d $kept/ ] || case $(readlink -f $kept)/ in "$real_data"/*) fail "$kept is in $real_data, which k0s deletes: move it" ;; esac
done
etcd=${member%/*} held=/run/kubectl-ha/etcd-disk link=
if [ -L "$etcd" ]; then
	link=$(readlink "$etcd")
elif mounted "$etcd"; then
	mkdir -p $held && mount --bind "$etcd" $held || exit 1
fi
unmount "$real_data/" ${kubelet:+"$real_kubelet"} /run/k0s && "$@" 9>&-
code=$?
[ ! -L "$data" ] || mkdir -p -m 0755 "$real_data" || exit 1
[ ! -L "$kubelet" ] || mkdir -p -m 0755 "$real_kubelet" || exit 1
if [ -n "$link" ] && [ ! -L "$etcd" ]; then
	mkdir -p "${etcd%/*}" && ln -s "$link" "$etcd" && { [ -e "$etcd" ] || rm "$etcd"; } || exit 1
elif mounted $held; then
	mounted "$etcd" || { mkdir -p "$etcd" && mount --bind $held "$etcd"; } && umount $held || exit 1
fi
[ $code = 0 ] || exit $code
remove "$member"`

func (n *Instance) resetCommand(binary string) shell.Command {
	kubelet := n.KubeletRootDir
	if kubelet != "" {
		kubelet = path.Clean(kubelet) // after a trailing slash, the shell wouldn't see a link
	}
	return shell.Script(reset, binary, "reset").With("data", path.Clean(n.dataDir())).With("kubelet", kubelet)
}

// Reset runs `k0s reset`, which deletes k0s's data but not the k0s binary. k0s must be stopped. Reset first unmounts
// the volumes, and deletes nothing if that fails. If the connection breaks, the reset continues on the host. The next
// call then waits for it, because two resets at the same time interfere.
func (n *Instance) Reset(ctx context.Context) error {
	if _, err := n.withData(ctx, n.resetCommand(n.binary()), nil); err != nil {
		return fmt.Errorf("resetting k0s: %w", err)
	}
	return nil
}

// Folders are the folders of k0s on a host. They're empty if they have their default paths.
type Folders struct {
	Data    string `json:",omitempty"`
	Kubelet string `json:",omitempty"`
}

// ResetCommand returns the command with which users run ResetScript on a host with these folders. It leaves the host to
// the user, because the address of an unreachable host may now be another one's.
func (f Folders) ResetCommand(flags ...string) string {
	words := append([]string{"kubectl", "ha", "reset", "script"}, flags...)
	if f.Data != "" {
		words = append(words, "--data-dir", f.Data)
	}
	if f.Kubelet != "" {
		words = append(words, "--kubelet-root-dir", f.Kubelet)
	}
	return shell.Join(words) + " | ssh HOST sudo sh"
}

// stopK0s starts a script for users. sudo can remove the folders in which we install k0s from PATH.
const stopK0s = `PATH=$PATH:/usr/local/bin:/opt/bin
command -v k0s >/dev/null || { echo "k0s isn't on PATH, so nothing was deleted" >&2; exit 1; }
k0s stop 2>/dev/null || :`

// ResetScript returns a script that users run as root on a host. It stops k0s, and does the same as Reset and
// KillContainers. With all, it also does the same as Wipe, UnscheduleBackups and DeleteBackups. It doesn't use n.Conn.
//
// The script is a single command, so a shell runs nothing of an incomplete copy.
func (n *Instance) ResetScript(all bool) shell.Command {
	parts := []shell.Command{n.resetCommand("k0s"), killContainers(containerdSocket)}
	if all {
		parts = append(parts, shell.Script("remove $(\n"+leftovers+") && "+removeEmptyDirs),
			shell.Script("[ ! -d /run/systemd/system ] || {\n"+unschedule+"\n}"), shell.Script(deleteBackups))
	}
	for i, part := range parts {
		parts[i] = shell.Format("(\n%s\n)", part)
	}
	return shell.Format("(\n%s\n%s\n) </dev/null", shell.Script(stopK0s), n.lockedData(shell.And(parts...)))
}

// ResolvedDataDir returns the folder that Reset deletes: the data directory, with all links resolved.
func (n *Instance) ResolvedDataDir(ctx context.Context) (string, error) {
	out, err := n.Conn.Output(ctx, shell.Script(`readlink -f -- "$1" || echo "$1"`, n.dataDir()), nil)
	if err != nil {
		return "", fmt.Errorf("resolving %s: %w", n.dataDir(), err)
	}
	return shorten(out), nil
}
