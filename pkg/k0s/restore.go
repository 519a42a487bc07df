package k0s

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// unpackBackup restores the backup from standard input in the new folder $staged. It hides a running k0s, because `k0s
// restore` would use that one's data directory, and then refuse (k0s v1.36.3, pkg/config/cli.go).
const unpackBackup = `umask 077
alone() {
	[ ! -d /run/k0s ] || set -- unshare -m sh -c 'mount -t tmpfs hidden /run/k0s && exec "$@"' - "$@"
	TMPDIR=$staged/tmp "$@" 9>&- 2>"$staged/log"
}
remove "$staged" && mkdir -p "$staged/tmp" &&
	alone "$k0s" restore - --config-out "$staged/k0s.yaml" --data-dir "$staged/data" || {
	{ grep -m 1 '^panic' "$staged/log" || tail -n 1 "$staged/log"; } >&2
	exit 1
}
`

// stageRestore only leaves the folder if it's complete.
const stageRestore = `trap 'remove "$staged"' EXIT
trap 'exit 1' HUP INT TERM PIPE
mkdir -p -m 0755 "${staged%/*}" || exit 1
` + unpackBackup + `trap - EXIT`

// stagedDir is in the data directory, so that moving the database takes no time.
func (n *Instance) stagedDir() string { return path.Join(n.dataDir(), "kubectl-ha.restore") }

// CheckRestore returns ErrNoRoom if the disk has no space for StageRestore.
func (n *Instance) CheckRestore(ctx context.Context, b Backup) error {
	return n.checkSpace(ctx, "the restore", n.dataDir(), 2*b.Size) // k0s unpacks the archive, and then copies its files
}

// StageRestore unpacks a backup beside the host's data, with a k0s binary. k0s can keep running.
//
// The k0s.yaml in the backup is replaced by config, because k0s gives the restored etcd member the peer address from
// there. etcd's revision advances, so that clients read everything again. Its cluster ID is new, so that it
// rejects previous members. The record of the keys is replaced, too.
func (n *Instance) StageRestore(ctx context.Context, binary string, backup io.Reader, config []byte, keys Keys,
	now time.Time) error {
	keeps := func(name string) bool { return name != backupConfig && name != backupDescription && name != backupKeys }
	changed := repack(backup, keeps, func(to *tar.Writer) error {
		err := addFile(to, &tar.Header{Name: backupConfig, Mode: 0o600}, config)
		if err != nil || len(keys.CAs) == 0 {
			return err
		}
		return addFile(to, &tar.Header{Name: backupKeys, Mode: 0o644}, keys.text())
	})
	defer changed.Close()
	_, err := n.withData(ctx, shell.Script(stageRestore).With("k0s", binary).With("staged", n.stagedDir()), changed)
	if err == nil {
		staged := etcdFiles{&Instance{Conn: n.Conn, DataDir: path.Join(n.stagedDir(), "data")}}
		err = cmp.Or(etcd.AdvanceRevision(ctx, staged, now), etcd.SetClusterID(ctx, staged, uint64(now.UnixNano())))
	}
	if err != nil {
		return fmt.Errorf("unpacking the backup: %w", err)
	}
	return nil
}

// DropStaged deletes what StageRestore has unpacked.
func (n *Instance) DropStaged(ctx context.Context) error {
	if _, err := n.withData(ctx, shell.Exec("remove", n.stagedDir()), nil); err != nil {
		return fmt.Errorf("deleting the unpacked backup: %w", err)
	}
	return nil
}

// placeStaged moves the restored files to their places. The database comes last, so that a host with a database has
// everything. echo fails if the connection is lost: then the next run may already have seen the host without data.
const placeStaged = `[ ! -e "$member/snap/db" ] || { echo 'the host has etcd data' >&2; exit 1; }
trap 'remove "$staged" "$member.part"' EXIT
trap 'exit 1' HUP INT TERM PIPE
umask 077
remove "$member.part" && mkdir -p "${member%/*}" && mv "$staged/data/etcd/member" "$member.part" &&
	remove "$staged/data/etcd" "$member" && cp -a --remove-destination "$staged/data"/* "$data" &&
	find "$data/pki" "$member.part" -exec sync {} + && echo && mv -T "$member.part" "$member" && sync "${member%/*}/"`

// Restore makes the backup from StageRestore the data of a host that has no etcd data. The checkpoint stays with the data.
func (n *Instance) Restore(ctx context.Context, checkpoint Checkpoint) error {
	script := shell.Format("(member=$staged/data/etcd/member\n%s) || exit 1\n%s", checkpoint.script(), shell.Script(placeStaged))
	if _, err := n.withData(ctx, script.With("staged", n.stagedDir()).With("data", n.dataDir()), nil); err != nil {
		return fmt.Errorf("restoring the backup: %w", err)
	}
	return nil
}

// OwnEtcdData gives restored data to the user etcd, which Install creates. k0s doesn't do that behind a link.
func (n *Instance) OwnEtcdData(ctx context.Context) error {
	const script = `! id etcd >/dev/null 2>&1 || chown -hR etcd "$1"`
	if _, err := n.Conn.Output(ctx, shell.Script(script, n.memberDir()), nil); err != nil {
		return fmt.Errorf("changing the owner of etcd's data: %w", err)
	}
	return nil
}

// repack returns an archive with the files of a backup that keep selects, and those that add writes.
func repack(backup io.Reader, keep func(name string) bool, add func(*tar.Writer) error) io.ReadCloser {
	result, writing := io.Pipe()
	buffered := bufio.NewWriterSize(writing, 1<<20)            // gzip writes a few bytes at a time, which is slow over SSH
	zipped, _ := gzip.NewWriterLevel(buffered, gzip.BestSpeed) // the level is valid
	to := tar.NewWriter(zipped)
	go func() {
		err := eachEntry(backup, func(header *tar.Header, content io.Reader) error {
			if !keep(path.Clean(header.Name)) {
				return nil
			}
			if err := to.WriteHeader(header); err != nil {
				return err
			}
			_, err := io.Copy(to, content)
			return err
		})
		if err == nil {
			err = errors.Join(add(to), to.Close(), zipped.Close(), buffered.Flush())
		}
		writing.CloseWithError(err)
	}()
	return result
}

func addFile(to *tar.Writer, header *tar.Header, content []byte) error {
	header.Size = int64(len(content))
	if err := to.WriteHeader(header); err != nil {
		return err
	}
	_, err := io.Copy(to, bytes.NewReader(content))
	return err
}
