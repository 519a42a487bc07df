package etcd

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
)

type memoryFiles struct{ log, db []byte }

func (f memoryFiles) LogStart(context.Context) ([]byte, error) { return f.log, nil }

func (f memoryFiles) Database(_ context.Context, offset, size int) ([]byte, error) {
	if offset < 0 || offset > len(f.db) {
		return nil, nil
	}
	return f.db[offset:min(offset+size, len(f.db))], nil
}

// logStart returns the first two records of a write-ahead log.
func logStart(t *testing.T, member, cluster uint64) []byte {
	t.Helper()
	ids, err := (&etcdserverpb.Metadata{NodeID: member, ClusterID: cluster}).Marshal()
	if err != nil {
		t.Fatal(err)
	}
	var log []byte
	for _, record := range [][]byte{{8, 4, 16, 0}, append([]byte{8, 1, 16, 0x81, 0x7f, 26, byte(len(ids))}, ids...)} {
		padding := (8 - len(record)%8) % 8
		log = binary.LittleEndian.AppendUint64(log, uint64(len(record))|uint64(0x80|padding)<<56)
		log = append(append(log, record...), make([]byte, padding)...)
	}
	return log
}

// databaseWith returns a database with this many members, of which the last one is a learner.
func databaseWith(t *testing.T, members int, index uint64) []byte {
	t.Helper()
	file := filepath.Join(t.TempDir(), "db")
	db, err := bbolt.Open(file, 0o600, &bbolt.Options{NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	put := func(bucket, key string, value []byte) {
		err = errors.Join(err, db.Update(func(tx *bbolt.Tx) error {
			b, err := tx.CreateBucketIfNotExists([]byte(bucket))
			if err != nil {
				return err
			}
			return b.Put([]byte(key), value)
		}))
	}
	for id := 1; id <= members; id++ {
		const format = `{"id":%d,"peerURLs":["https://10.10.0.%[1]d:2380"],"isLearner":%t,"name":"cp%02[1]d"}`
		put("members", strconv.Itoa(id), fmt.Appendf(nil, format, id, id == members))
	}
	put("meta", "consistent_index", binary.BigEndian.AppendUint64(nil, index-1))
	put("meta", "consistent_index", binary.BigEndian.AppendUint64(nil, index))
	content, readErr := os.ReadFile(file)
	if err := errors.Join(err, readErr, db.Close()); err != nil {
		t.Fatal(err)
	}
	return content
}

func TestStoredView(t *testing.T) {
	for _, count := range []int{3, 4, 20, 99} { // either meta page is the newer one; inline, one page, several pages
		view, err := StoredView(t.Context(), memoryFiles{logStart(t, 2, 1<<63), databaseWith(t, count, 77)})
		if err != nil || len(view.Members) != count {
			t.Fatalf("%d members: got %+v, %v", count, view, err)
		}
		s, second := view.Status, view.Members[1]
		if s.ID != 2 || s.Cluster != 1<<63 || s.Index != 77 || s.Learner || Voters(view.Members) != count-1 ||
			second.Name != "cp02" || second.PeerHost() != "10.10.0.2" {
			t.Errorf("%d members: got %+v", count, view)
		}
	}
}

func TestStoredViewOfDamagedFiles(t *testing.T) {
	log, db := logStart(t, 2, 1), databaseWith(t, 3, 77)
	for name, files := range map[string]memoryFiles{
		"no log":      {nil, db},
		"short log":   {log[:20], db},
		"other field": {bytes.Replace(log, []byte{8, 2, 16, 1}, []byte{8, 2, 24, 1}, 1), db},
		"partial ID":  {bytes.Replace(log, []byte{8, 2, 16, 1}, []byte{8, 2, 16, 0x81}, 1), db},
		"no database": {log, nil},
		"truncated":   {log, db[:5000]},
		"garbage":     {bytes.Repeat([]byte{0xff}, 512), bytes.Repeat([]byte{0xff}, 20000)},
	} {
		if _, err := StoredView(t.Context(), files); !errors.Is(err, errDamaged) {
			t.Errorf("%s: got %v", name, err)
		}
	}
	for i := range db { // a host must not be able to crash the command
		if db[i] != 0 {
			db[i] ^= 0xff
			_, _ = StoredView(t.Context(), memoryFiles{log, db})
			db[i] ^= 0xff
		}
	}
}
