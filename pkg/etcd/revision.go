package etcd

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"go.etcd.io/bbolt"
)

// revisionStep is how far AdvanceRevision moves. etcd's documentation recommends this number for Kubernetes.
const revisionStep = 1_000_000_000

// AdvanceRevision changes a snapshot file so that a cluster restored from it continues with a much higher revision, and
// so that all earlier revisions are compacted. Otherwise, clients that saw newer revisions before would miss changes.
// After this, Kubernetes' clients read everything again. It's what `etcdutl snapshot restore --bump-revision 1000000000
// --mark-compacted` does (etcd v3.6, etcdutl/snapshot).
func AdvanceRevision(path string) error {
	if err := advanceRevision(path); err != nil {
		return fmt.Errorf("changing the revision of the etcd snapshot: %w", err)
	}
	return nil
}

// Restored reports whether the member's data can come from a snapshot that AdvanceRevision has changed. A new cluster's
// can't.
func (s Status) Restored() bool { return s.Revision >= revisionStep }

func advanceRevision(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if err := os.Truncate(path, info.Size()-sha256.Size); err != nil {
		return err
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: time.Second})
	if err != nil {
		return err
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		revisions, meta := tx.Bucket([]byte("key")), tx.Bucket([]byte("meta"))
		if revisions == nil || meta == nil {
			return errors.New("it isn't a database of etcd 3")
		}
		last, _ := revisions.Cursor().Last()
		if len(last) < 8 {
			return errors.New("it's empty")
		}
		next := revisionKey(binary.BigEndian.Uint64(last) + revisionStep)
		return errors.Join(revisions.Put(next, nil), meta.Put([]byte("scheduledCompactRev"), next))
	})
	if err := errors.Join(err, db.Close()); err != nil {
		return err
	}
	return appendChecksum(path)
}

// revisionKey returns the key under which etcd stores the first change of a revision: two numbers, separated by an
// underscore.
func revisionKey(revision uint64) []byte {
	return append(binary.BigEndian.AppendUint64(nil, revision), "_\x00\x00\x00\x00\x00\x00\x00\x00"...)
}

// appendChecksum makes a database file a snapshot.
func appendChecksum(path string) error {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	sum := sha256.New()
	_, err = io.Copy(sum, file)
	if err == nil {
		_, err = file.Write(sum.Sum(nil))
	}
	return errors.Join(err, file.Close())
}
