package etcd

import (
	"bytes"
	"math"
	"os"
	"testing"
)

// restoredLog returns the beginning of a log that `k0s restore` v1.36.3 has written.
func restoredLog(t testing.TB) []byte {
	log, err := os.ReadFile("testdata/restored.wal")
	if err != nil {
		t.Fatal(err)
	}
	return log
}

func TestWithClusterID(t *testing.T) {
	log := restoredLog(t)
	before, _ := parseLogStart(log)
	for _, id := range []uint64{1, 1 << 30, math.MaxUint64} {
		changed, err := withClusterID(log, id)
		if got, _ := parseLogStart(changed); err != nil || got.Cluster != id || got.ID != before.ID {
			t.Fatalf("%x: got %+v, %v", id, got, err)
		}
		if back, err := withClusterID(changed, before.Cluster); err != nil || !bytes.Equal(back, log) {
			t.Errorf("%x: changing it back doesn't give etcd's own bytes: %v", id, err)
		}
	}
	for size := range len(bytes.TrimRight(log, "\x00")) {
		if _, err := withClusterID(log[:size], 1); err == nil {
			t.Errorf("it accepts the first %d bytes", size)
		}
	}
	if _, err := withClusterID(bytes.Replace(log, []byte("2380"), []byte("2381"), 1), 1); err == nil {
		t.Error("it accepts a wrong checksum")
	}
}

func FuzzWithClusterID(f *testing.F) {
	f.Add(restoredLog(f))
	f.Fuzz(func(_ *testing.T, log []byte) { _, _ = withClusterID(log, 1) })
}
