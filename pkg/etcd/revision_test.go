package etcd

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.etcd.io/bbolt"
)

func (f *memoryFiles) WriteDatabase(_ context.Context, offset int, data []byte) error {
	f.db = append(f.db, make([]byte, max(0, offset+len(data)-len(f.db)))...)
	copy(f.db[offset:], data)
	return nil
}

// TestAdvanceRevision changes each database three times, and lets bbolt check and change it.
func TestAdvanceRevision(t *testing.T) {
	const now = 1_800_000_000_000
	for _, members := range []int{1, 3, 100} {
		files := &memoryFiles{db: databaseWith(t, members, 7)}
		for _, c := range []struct{ clock, want uint64 }{{now, now}, {now + 5, now + 5}, {now, now + 5 + revisionStep}} {
			if err := AdvanceRevision(t.Context(), files, time.UnixMilli(int64(c.clock))); err != nil {
				t.Fatal(err)
			}
			files.db = changeDatabase(t, files.db, func(tx *bbolt.Tx) error {
				for err := range tx.Check() {
					t.Error(err)
				}
				meta := tx.Bucket([]byte("meta"))
				if got := meta.Get([]byte("finishedCompactRev")); !bytes.Equal(got, revisionKey(c.want)) {
					t.Errorf("the revision is %x, want %x", got, c.want)
				}
				if got := tx.Bucket([]byte("members")).Stats().KeyN; got != members || meta.Get([]byte("consistent_index")) == nil {
					t.Errorf("%d of %d members are left, or the index is gone", got, members)
				}
				return meta.Put([]byte("term"), []byte("changed"))
			})
		}
	}
	if err := AdvanceRevision(t.Context(), &memoryFiles{db: make([]byte, 8192)}, time.Now()); err == nil {
		t.Error("it has changed a file that isn't a database")
	}
}

func changeDatabase(t *testing.T, content []byte, change func(*bbolt.Tx) error) []byte {
	t.Helper()
	path := filepath.Join(t.TempDir(), "db")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(os.WriteFile(path, content, 0o600))
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true})
	must(err)
	must(db.Update(change))
	must(db.Close())
	content, err = os.ReadFile(path)
	must(err)
	return content
}
