package k0s

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// unpackBackup restores the backup in a folder of its own, because k0s can't if the folder etcd is a mount point.
const unpackBackup = `[ ! -e "$member/snap/db" ] || { echo 'the host has etcd data' >&2; exit 1; }
staged=$data/kubectl-ha.restore
trap 'rm -rf "$staged" "$member.part"' EXIT
trap 'exit 1' HUP INT TERM PIPE
mkdir -p -m 0755 "$data" "${config%/*}" && umask 077 && rm -rf "$staged" "$member.part" &&
	"$k0s" restore - --config-out "$config" --data-dir "$staged" 9>&- || exit 1
`

// placeBackup moves the restored files to their places. The database comes last, so that a host with a database has
// everything. echo fails if the connection is lost: then the next run may already have seen the host without data.
const placeBackup = `mkdir -p "${member%/*}" && mv "$staged/etcd/member" "$member.part" && rm -rf "$staged/etcd" "$member" &&
	cp -a "$staged"/* "$data" && find "$data/pki" "$member.part" -exec sync {} + &&
	echo && mv -T "$member.part" "$member" && sync "${member%/*}/"`

// Restore restores a backup on a host without etcd data, and writes its k0s.yaml. The note stays with the data.
//
// The k0s.yaml in the backup is replaced by config, because k0s gives the restored etcd member the peer address from
// there. etcd's revision advances, so that clients of the lost control plane read everything again.
func (n *Instance) Restore(ctx context.Context, backup io.Reader, config []byte, note Note) error {
	changed, changing := io.Pipe()
	defer changed.Close()
	go func() { changing.CloseWithError(prepareRestore(backup, changing, config)) }()
	script := shell.Format("%s(member=$staged/etcd/member\n%s) || exit 1\n%s",
		shell.Script(unpackBackup), note.script(), shell.Script(placeBackup))
	script = script.With("k0s", n.binary()).With("data", n.dataDir()).With("config", ConfigPath)
	if _, err := n.withData(ctx, script, changed); err != nil {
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

// prepareRestore copies a backup with another k0s.yaml, and with an advanced etcd revision.
func prepareRestore(from io.Reader, to io.Writer, config []byte) error {
	unzipped, err := gzip.NewReader(from)
	if err != nil {
		return err
	}
	source := tar.NewReader(unzipped)
	buffered := bufio.NewWriterSize(to, 1<<20) // gzip writes a few bytes at a time, which is slow over SSH
	zipped := gzip.NewWriter(buffered)
	copied := tar.NewWriter(zipped)
	for {
		header, err := source.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		switch path.Clean(header.Name) {
		case backupConfig:
			err = copyFile(copied, header, bytes.NewReader(config), int64(len(config)))
		case backupSnapshot:
			err = copySnapshot(copied, header, source)
		default:
			err = copyFile(copied, header, source, header.Size)
		}
		if err != nil {
			return err
		}
	}
	return errors.Join(copied.Close(), zipped.Close(), buffered.Flush())
}

// copySnapshot copies an etcd snapshot with an advanced revision.
func copySnapshot(to *tar.Writer, header *tar.Header, from io.Reader) error {
	temporary, err := os.CreateTemp("", "kubectl-ha-snapshot-") // only this user can read it
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(temporary.Name()) }() // it was only a copy
	defer temporary.Close()
	if _, err := io.Copy(temporary, from); err != nil {
		return err
	}
	if err := etcd.AdvanceRevision(temporary.Name()); err != nil {
		return err
	}
	size, err := temporary.Seek(0, io.SeekEnd)
	if err == nil {
		_, err = temporary.Seek(0, io.SeekStart)
	}
	if err != nil {
		return err
	}
	return copyFile(to, header, temporary, size)
}

func copyFile(to *tar.Writer, header *tar.Header, from io.Reader, size int64) error {
	header.Size = size
	if err := to.WriteHeader(header); err != nil {
		return err
	}
	_, err := io.Copy(to, from) //nolint:gosec // it goes to a host, whose disk is larger than the archive
	return err
}
