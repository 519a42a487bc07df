package etcd

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"maps"
	"math"
	"slices"
	"time"
)

// StoppedDatabase is the database of a member that isn't running.
type StoppedDatabase interface {
	Files
	// WriteDatabase replaces a part of the database, or extends it.
	WriteDatabase(ctx context.Context, offset int, data []byte) error
}

// revisionStep is what etcd's documentation recommends adding to the revision of a restored Kubernetes cluster.
const revisionStep = 1_000_000_000

// AdvanceRevision makes a restored member continue with a much higher revision, and marks all earlier ones as
// compacted. Otherwise, clients that saw newer revisions would miss changes. After this, they read everything again.
//
// `etcdutl snapshot restore --bump-revision --mark-compacted` adds a constant, which gives two restores of the same
// backup the same revisions. This uses the time in milliseconds, so every restore is ahead of all earlier ones. If
// there's an error, discard the database.
func AdvanceRevision(ctx context.Context, files StoppedDatabase, now time.Time) error {
	if err := advanceRevision(ctx, files, uint64(now.UnixMilli())); err != nil {
		return fmt.Errorf("changing the revision of the etcd database: %w", err)
	}
	return nil
}

// Restored reports whether the member's data can come from a database that AdvanceRevision has changed at this time.
func (s Status) Restored(at time.Time) bool { return s.Revision >= at.UnixMilli() }

// advanceRevision stores the revision as that of the last compaction. etcd never continues below that (etcd v3.6.14,
// storage/mvcc/kvstore.go).
func advanceRevision(ctx context.Context, files StoppedDatabase, revision uint64) error {
	db := &database{files: files}
	buckets, err := db.buckets(ctx)
	if err != nil {
		return err
	}
	meta, err := db.bucket(ctx, buckets["meta"])
	if err != nil {
		return err
	}
	if last := meta["finishedCompactRev"]; len(last) >= 8 && binary.BigEndian.Uint64(last) >= revision {
		revision = binary.BigEndian.Uint64(last) + revisionStep // a clock is wrong
	}
	meta["scheduledCompactRev"], meta["finishedCompactRev"] = revisionKey(revision), revisionKey(revision)
	buckets["meta"] = append(make([]byte, headerSize), leaf(meta, 0)...) // a header without a page number
	return db.replaceBuckets(ctx, files, buckets)
}

// revisionKey returns the key under which etcd stores the first change of a revision: two numbers, separated by an
// underscore.
func revisionKey(revision uint64) []byte {
	return append(binary.BigEndian.AppendUint64(nil, revision), "_\x00\x00\x00\x00\x00\x00\x00\x00"...)
}

// replaceBuckets appends a new root bucket to the database. bbolt finds the pages of the old one when it rebuilds its
// list of free pages.
func (db *database) replaceBuckets(ctx context.Context, to StoppedDatabase, buckets map[string][]byte) error {
	const isBucket, overflowAt, noFreeList = 1, 12, math.MaxUint64
	root, id := leaf(buckets, isBucket), number(db.start, pagesAt, 8)
	pages := (len(root) + db.pageSize - 1) / db.pageSize
	root = append(root, make([]byte, pages*db.pageSize-len(root))...)
	binary.LittleEndian.PutUint64(root, uint64(id))
	binary.LittleEndian.PutUint32(root[overflowAt:], uint32(pages-1))
	if err := to.WriteDatabase(ctx, id*db.pageSize, root); err != nil {
		return err
	}
	start := slices.Clone(db.start[:checksumAt])
	binary.LittleEndian.PutUint64(start[rootAt:], uint64(id))
	binary.LittleEndian.PutUint64(start[freeListAt:], noFreeList)
	binary.LittleEndian.PutUint64(start[pagesAt:], uint64(id+pages))
	sum := fnv.New64a()
	_, _ = sum.Write(start[magicAt:]) // it never returns an error
	return to.WriteDatabase(ctx, number(start, 0, 8)*db.pageSize, binary.LittleEndian.AppendUint64(start, sum.Sum64()))
}

// leaf returns a page that contains the values. It has no number yet.
func leaf(values map[string][]byte, flags uint32) []byte {
	page := make([]byte, headerSize*(1+len(values)))
	binary.LittleEndian.PutUint16(page[8:], leafPage)
	binary.LittleEndian.PutUint16(page[10:], uint16(len(values)))
	for i, key := range slices.Sorted(maps.Keys(values)) {
		element := headerSize * (1 + i)
		for j, field := range []int{int(flags), len(page) - element, len(key), len(values[key])} {
			binary.LittleEndian.PutUint32(page[element+4*j:], uint32(field))
		}
		page = append(append(page, key...), values[key]...)
	}
	return page
}
