package k0s

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Backup describes a backup from `k0s backup` whose checksums are right.
type Backup struct {
	Description
	Size     int64         // of all files, in bytes
	Taken    time.Time     // by the controller's clock
	Snapshot etcd.Snapshot // of etcd's database
	Config   []byte        // k0s.yaml of the controller that the backup comes from
	CA       []byte        // certificate of the cluster's CA, in PEM
	Bundle   []byte        // both CAs of a rotation that was in progress, in PEM
	Keys     Keys
	Files    []string // names of all files, in the archive's order
}

// Names of files in a backup (k0s v1.36.3, pkg/backup).
const (
	backupSnapshot = "etcd-snapshot.db"
	backupConfig   = "k0s.yaml"
	backupCA       = "pki/ca.crt"
	backupBundle   = "pki/" + rotationDir + "/ca.crt"
	backupKeys     = "pki/" + keysName
)

// backupNeeds lists the files without which a restored control plane wouldn't be the same cluster. k0s creates
// everything else again.
func backupNeeds() []string {
	return []string{backupSnapshot, backupConfig, backupCA, "pki/ca.key", "pki/sa.key", "pki/etcd/ca.crt",
		"pki/etcd/ca.key"}
}

// maxBackupText limits the size of the files that ReadBackup returns. Real ones have a few kilobytes.
const maxBackupText = 1 << 20

// maxDescription limits the size of the description, which contains several files.
const maxDescription = 8 << 20

// ReadBackup reads a backup to its end and checks it: the archive's checksum, the checksum of the etcd snapshot, and
// that the CA keys and k0s.yaml are in it.
func ReadBackup(from io.Reader) (Backup, error) {
	b, err := readBackup(from)
	if errors.Is(err, gzip.ErrHeader) {
		err = errors.New("it isn't a tar.gz archive: if it's encrypted, decrypt it first")
	}
	if err != nil {
		return Backup{}, fmt.Errorf("reading the backup: %w", err)
	}
	return b, nil
}

func readBackup(from io.Reader) (b Backup, err error) {
	seen := map[string]bool{}
	err = eachEntry(from, func(header *tar.Header, content io.Reader) error {
		name := path.Clean(header.Name)
		if err := checkEntry(name, header, seen); err != nil {
			return fmt.Errorf("%q %w, so k0s didn't create this archive: use another backup", header.Name, err)
		}
		if header.Typeflag != tar.TypeReg || header.Size == 0 {
			return nil // an empty file counts as missing
		}
		if err := b.add(name, header, content); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		return nil
	})
	if err != nil {
		return b, err
	}
	missing := slices.DeleteFunc(backupNeeds(), func(name string) bool { return slices.Contains(b.Files, name) })
	if len(missing) > 0 {
		return b, fmt.Errorf("it's incomplete, because these files are missing: %s", strings.Join(missing, ", "))
	}
	return b, nil
}

// eachEntry calls a function for each entry of a compressed archive, and then compares the archive's checksum.
func eachEntry(from io.Reader, use func(*tar.Header, io.Reader) error) error {
	unzipped, err := gzip.NewReader(from)
	if err != nil {
		return err
	}
	for archive := tar.NewReader(unzipped); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			_, err := io.Copy(io.Discard, unzipped) // the checksum comes after the last file
			return err
		}
		if err == nil {
			err = use(header, archive)
		}
		if err != nil {
			return err
		}
	}
}

// checkEntry refuses entries with which k0s could restore other files than those that were checked.
func checkEntry(name string, header *tar.Header, seen map[string]bool) error {
	switch {
	case !fs.ValidPath(name):
		return errors.New("is outside of the archive")
	case header.Typeflag == tar.TypeDir:
		return nil
	case header.Typeflag != tar.TypeReg:
		return errors.New("isn't a regular file")
	case seen[name]:
		return errors.New("occurs twice")
	}
	seen[name] = true
	return nil
}

// add reads a file of the archive.
func (b *Backup) add(name string, header *tar.Header, content io.Reader) (err error) {
	b.Files, b.Size = append(b.Files, name), b.Size+header.Size
	switch name {
	case backupSnapshot:
		b.Taken = header.ModTime
		b.Snapshot, err = etcd.ReadSnapshot(content)
		return err
	case backupConfig, backupCA, backupBundle, backupKeys, backupDescription:
		if header.Size > maxDescription || name != backupDescription && header.Size > maxBackupText {
			return fmt.Errorf("it's too large (%d bytes)", header.Size)
		}
		text, err := io.ReadAll(content)
		switch name {
		case backupCA:
			b.CA = text
		case backupBundle:
			b.Bundle = text
		case backupKeys:
			b.Keys = parseKeys(text)
		case backupConfig:
			b.Config = text
		default:
			b.Description = parseDescription(string(text))
		}
		return err
	}
	return nil
}

// backupScript runs a `k0s backup` command. k0s writes etcd's snapshot to a temporary folder first, and leaves it there
// if it's terminated.
const backupScript = shell.RemoveFunctions + `temp=$(mktemp -d) || exit 1
trap 'remove "$temp"' EXIT
trap 'exit 1' HUP INT TERM
TMPDIR=$temp "$@"`

func (n *Instance) backupCommand() []string {
	return n.inDataDir([]string{n.binary(), "backup", "--save-path", "-"})
}

// Backup streams a backup of this controller to out, and checks it like ReadBackup. cluster is the cluster's name. It
// needs no quorum, but k0s has to run. If there's an error, discard what was written to out.
func (n *Instance) Backup(ctx context.Context, cluster string, out io.Writer) (Backup, error) {
	start, err := n.describe(ctx, cluster)
	if err != nil {
		return Backup{}, fmt.Errorf("backing up k0s: %w", err)
	}
	copied, copying := io.Pipe()
	var taken Backup
	var invalid error
	read := make(chan struct{})
	go func() {
		defer close(read)
		taken, invalid = ReadBackup(copied)
		_, _ = io.Copy(io.Discard, copied) // otherwise, the command would wait for a reader
	}()
	both := io.MultiWriter(out, copying)
	if _, err = both.Write(start); err == nil {
		err = n.Conn.Stream(ctx, shell.Script(backupScript, n.backupCommand()...), nil, both)
	}
	_ = copying.Close() // it never returns an error
	<-read
	if err == nil {
		err = invalid
	}
	if err != nil {
		return Backup{}, fmt.Errorf("backing up k0s: %w", err)
	}
	return taken, nil
}
