package etcd

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
)

// Snapshot describes a verified snapshot.
type Snapshot struct {
	Size   int64  // in bytes, including the checksum
	SHA256 []byte // checksum of the database, from the end of the snapshot
}

// ReadSnapshot reads a snapshot and verifies it. A snapshot is the database, followed by its SHA-256 checksum. `etcdutl
// snapshot restore` reads this format.
func ReadSnapshot(from io.Reader) (Snapshot, error) {
	check := newTrailerCheck()
	size, err := io.Copy(check, from)
	if err != nil {
		return Snapshot{}, err
	}
	sum, err := check.verify(size)
	return Snapshot{Size: size, SHA256: sum}, err
}

// trailerCheck hashes everything except the last 32 bytes, which are the checksum.
type trailerCheck struct {
	sum     hash.Hash
	trailer []byte
}

func newTrailerCheck() *trailerCheck { return &trailerCheck{sum: sha256.New()} }

func (t *trailerCheck) Write(p []byte) (int, error) {
	t.trailer = append(t.trailer, p...)
	if over := len(t.trailer) - sha256.Size; over > 0 {
		t.sum.Write(t.trailer[:over])
		t.trailer = append(t.trailer[:0], t.trailer[over:]...)
	}
	return len(p), nil
}

// verify compares the checksums. The size of a database is a multiple of 512 bytes. So if there's no remainder, the
// checksum is missing. etcdutl checks the same.
func (t *trailerCheck) verify(size int64) ([]byte, error) {
	if size%512 != sha256.Size {
		return nil, fmt.Errorf("it ended after %d bytes, without a checksum", size)
	}
	if sum := t.sum.Sum(nil); !bytes.Equal(sum, t.trailer) {
		return nil, errors.New("the checksum doesn't match")
	}
	return t.trailer, nil
}
