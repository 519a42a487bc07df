package etcd

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
)

// etcd only serves clients once it has had a quorum since its start (v3.6.14, embed/serve.go). It doesn't start at all
// if its host no longer has its peer address. This file reads a few kilobytes of such a member's files instead.

// Files reads a part of a member's files. Near the end of a file, the result can be shorter.
type Files interface {
	// LogStart returns the beginning of any file of the write-ahead log.
	LogStart(ctx context.Context) ([]byte, error)
	// Database returns a part of the database.
	Database(ctx context.Context, offset, size int) ([]byte, error)
}

var errDamaged = errors.New("it's damaged, or has an unknown format")

// StoredView returns the IDs, the index and the member list of a member that doesn't respond. It changes nothing. After
// a power failure, the index can lack the entries of the last 100 ms, which are only in the log.
func StoredView(ctx context.Context, files Files) (View, error) {
	start, err := files.LogStart(ctx)
	var ids Status
	if err == nil {
		ids, err = parseLogStart(start)
	}
	if err != nil {
		return View{}, fmt.Errorf("reading etcd's log: %w", err)
	}
	view := View{Status: ids, ReadErr: errors.New("it doesn't respond")}
	if err := view.readDatabase(ctx, files); err != nil {
		return View{}, fmt.Errorf("reading etcd's database: %w", err)
	}
	return view, nil
}

// record is an entry of the log. It's stored as a length, a protobuf message with these fields, and padding to 8 bytes
// (etcd v3.6.14, storage/wal).
type record struct {
	kind, checksum uint64
	content        []byte
}

const (
	lengthSize               = 8
	metadataRecord           = 1
	number1, number2, bytes3 = 1 << 3, 2 << 3, 3<<3 | 2 // protobuf's tags: a field's position and type
)

// cutRecord returns the first record of a log, and the rest. If the record is incomplete, there's no rest.
func cutRecord(log []byte) (r record, rest []byte) {
	size := number(log, 0, 4)
	message, end := part(log, lengthSize, size), lengthSize+(size+7)&^7
	r.kind, message = cutField(message, number1)
	r.checksum, message = cutField(message, number2)
	_, r.content = cutField(message, bytes3)
	return r, part(log, end, len(log)-end)
}

// parseLogStart returns the member ID and the cluster ID, which are the content of the second record.
func parseLogStart(log []byte) (ids Status, err error) {
	_, rest := cutRecord(log)
	metadata, _ := cutRecord(rest)
	ids.ID, rest = cutField(metadata.content, number1)
	ids.Cluster, _ = cutField(rest, number2)
	if ids.ID == 0 || ids.Cluster == 0 {
		return ids, errDamaged
	}
	return ids, nil
}

// cutField returns the number after the first tag of a protobuf message, and the rest of the message. The number is 0
// if the message doesn't start with that tag.
func cutField(message []byte, tag byte) (value uint64, rest []byte) {
	message, found := bytes.CutPrefix(message, []byte{tag})
	value, size := binary.Uvarint(message)
	if !found || size <= 0 {
		return 0, nil
	}
	return value, message[size:]
}

func (v *View) readDatabase(ctx context.Context, files Files) error {
	db := &database{files: files}
	buckets, err := db.buckets(ctx)
	if err != nil {
		return err
	}
	meta, err := db.bucket(ctx, buckets["meta"])
	if err != nil {
		return err
	}
	members, err := db.bucket(ctx, buckets["members"])
	if err != nil {
		return err
	}
	index := meta["consistent_index"]
	if len(index) != 8 {
		return errDamaged
	}
	v.Status.Index = binary.BigEndian.Uint64(index)
	for _, text := range members {
		var stored struct {
			Member
			IsLearner bool `json:"isLearner"`
		}
		if json.Unmarshal(text, &stored) != nil {
			return errDamaged
		}
		stored.Learner = stored.IsLearner
		v.Status.Learner = v.Status.Learner || stored.Learner && stored.ID == v.Status.ID
		v.Members = append(v.Members, stored.Member)
	}
	SortMembers(v.Members)
	return nil
}

// database reads small buckets of a bbolt file (bbolt v1.4.3, internal/common). bbolt itself needs the whole file,
// which can have gigabytes.
type database struct {
	files    Files
	pageSize int
	start    []byte // the page that leads to the root bucket
	reads    int
}

// The layout of a bbolt file, and limits for one that's damaged.
const (
	headerSize   = 16 // of a page, an element and a bucket
	boltMagic    = 0xED0CDAED
	branchPage   = 1
	leafPage     = 2
	maxPageSize  = 64 << 10
	maxPageReads = 32

	magicAt, pageSizeAt, rootAt, freeListAt, pagesAt, transactionAt, checksumAt = 16, 24, 32, 48, 56, 64, 72
)

// buckets returns the content of the root bucket. The first two pages lead to it, and the newer one counts.
func (db *database) buckets(ctx context.Context) (map[string][]byte, error) {
	start, err := db.files.Database(ctx, 0, 2*maxPageSize)
	if err != nil {
		return nil, err
	}
	db.pageSize = min(number(start, pageSizeAt, 4), maxPageSize)
	meta, other := part(start, 0, db.pageSize), part(start, db.pageSize, db.pageSize)
	if number(other, transactionAt, 8) > number(meta, transactionAt, 8) {
		meta = other
	}
	if uint32(number(meta, magicAt, 4)) != boltMagic || len(meta) < checksumAt {
		return nil, errDamaged
	}
	db.start = meta
	return db.bucket(ctx, part(meta, rootAt, headerSize))
}

// bucket returns the keys and values of a bucket. Its header has the number of its page, or is followed by that page.
func (db *database) bucket(ctx context.Context, header []byte) (map[string][]byte, error) {
	values := map[string][]byte{}
	if id := number(header, 0, 8); id != 0 {
		return values, db.readPage(ctx, id, values)
	}
	return values, db.parsePage(ctx, part(header, headerSize, len(header)-headerSize), values)
}

func (db *database) readPage(ctx context.Context, id int, values map[string][]byte) error {
	if db.reads++; db.reads > maxPageReads {
		return errDamaged
	}
	page, err := db.files.Database(ctx, id*db.pageSize, 4*db.pageSize) // a page can overflow into the next ones
	if err != nil {
		return err
	}
	return db.parsePage(ctx, page, values)
}

func (db *database) parsePage(ctx context.Context, page []byte, values map[string][]byte) error {
	kind, count := number(page, 8, 2), number(page, 10, 2)
	if kind != branchPage && kind != leafPage {
		return errDamaged
	}
	for i := range count {
		element := headerSize + i*headerSize
		if kind == branchPage {
			if err := db.readPage(ctx, number(page, element+8, 8), values); err != nil {
				return err
			}
			continue
		}
		key := element + number(page, element+4, 4)
		keySize, valueSize := number(page, element+8, 4), number(page, element+12, 4)
		values[string(part(page, key, keySize))] = part(page, key+keySize, valueSize)
	}
	return nil
}

// part returns a part of the data, or nil if the data doesn't have it.
func part(data []byte, offset, size int) []byte {
	if offset < 0 || size < 0 || size > len(data)-offset {
		return nil
	}
	return data[offset : offset+size]
}

// number returns a little-endian number of up to 8 bytes, or 0 if the data doesn't have it.
func number(data []byte, offset, size int) int {
	var padded [8]byte
	copy(padded[:], part(data, offset, size))
	return int(binary.LittleEndian.Uint64(padded[:])) //nolint:gosec // part rejects negative numbers
}
