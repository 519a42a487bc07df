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

// Restore restores a backup on this host, and writes its k0s.yaml. The k0s.yaml in the backup is replaced by config, because k0s gives the
// restored etcd member the peer address from there. etcd's revision advances, so that clients of the lost control plane read everything again.
// If the host still has etcd data, for example from an interrupted call, it's deleted.
func (n *Instance) Restore(ctx context.Context, backup io.Reader, config []byte) error {
	changed, changing := io.Pipe()
	defer changed.Close()
	go func() { changing.CloseWithError(prepareRestore(backup, changing, config)) }()
	command := shell.Format("umask 077; mkdir -p %s && rm -rf %s && %s", path.Dir(ConfigPath),
		path.Join(n.dataDir(), "etcd"), n.inDataDir([]string{n.binary(), "restore", "-", "--config-out", ConfigPath}))
	if _, err := n.Conn.Output(ctx, command, changed); err != nil {
		return fmt.Errorf("restoring the backup: %w", err)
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
