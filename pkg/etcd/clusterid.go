package etcd

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
)

// RestoredLog is the write-ahead log of a member that hasn't run since its restore. LogStart returns all of its records.
type RestoredLog interface {
	Files
	// WriteLogStart replaces what LogStart returns.
	WriteLogStart(ctx context.Context, data []byte) error
}

// SetClusterID gives a restored member another cluster ID, which must not be 0. If there's an error, discard its data.
//
// `k0s restore` derives the IDs from the peer address, so two restores on one host get the same ones. Members from before the
// second restore could then return, and replace its data with theirs. k0s lacks etcdutl's --initial-cluster-token, which
// prevents that (k0s v1.36.3, pkg/backup).
func SetClusterID(ctx context.Context, files RestoredLog, id uint64) error {
	log, err := files.LogStart(ctx)
	if err == nil {
		log, err = withClusterID(log, id)
	}
	if err == nil {
		err = files.WriteLogStart(ctx, log)
	}
	if err != nil {
		return fmt.Errorf("changing the cluster ID in etcd's log: %w", err)
	}
	return nil
}

// withClusterID rewrites the record with the IDs and all later ones, because each checksum includes the earlier records.
func withClusterID(log []byte, id uint64) ([]byte, error) {
	ids, err := parseLogStart(log)
	if err != nil {
		return nil, err
	}
	_, rest := cutRecord(log)
	changed, table := slices.Clone(log[:len(log)-len(rest)]), crc32.MakeTable(crc32.Castagnoli)
	var oldSum, newSum uint32
	for number(rest, 0, lengthSize) != 0 {
		var r record
		r, rest = cutRecord(rest)
		if oldSum = crc32.Update(oldSum, table, r.content); uint64(oldSum) != r.checksum {
			return nil, errDamaged
		}
		if r.kind == metadataRecord {
			r.content = appendField(appendField(nil, number1, ids.ID), number2, id)
		}
		newSum = crc32.Update(newSum, table, r.content)
		r.checksum = uint64(newSum)
		changed = r.appendTo(changed)
	}
	if len(rest) < lengthSize { // there may be more records
		return nil, errDamaged
	}
	return append(changed, make([]byte, max(0, len(log)-len(changed)))...), nil
}

func (r record) appendTo(log []byte) []byte {
	message := appendField(appendField(nil, number1, r.kind), number2, r.checksum)
	message = append(appendField(message, bytes3, uint64(len(r.content))), r.content...)
	length := uint64(len(message))
	padding := -length % lengthSize
	if padding > 0 {
		length |= (0x80 | padding) << 56
	}
	return slices.Concat(binary.LittleEndian.AppendUint64(log, length), message, make([]byte, padding))
}

func appendField(message []byte, tag byte, value uint64) []byte {
	return binary.AppendUvarint(append(message, tag), value)
}
