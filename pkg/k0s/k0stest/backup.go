// Package k0stest creates k0s's files for tests.
package k0stest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

// BackupTime is the time of the etcd snapshot in Backup.
var BackupTime = time.Date(2026, 7, 1, 12, 0, 0, 0, time.UTC) //nolint:gochecknoglobals // it never changes

// BackupFiles returns the names and contents of the files in a complete backup. The etcd snapshot has a valid checksum,
// but isn't a database.
func BackupFiles() map[string]string {
	database := strings.Repeat("database", 512)
	sum := sha256.Sum256([]byte(database))
	return map[string]string{
		"etcd-snapshot.db":       database + string(sum[:]),
		"pki/ca.crt":             "CA certificate\n",
		"pki/ca.key":             "CA key\n",
		"pki/sa.key":             "service account key\n",
		"pki/etcd/ca.crt":        "etcd's CA certificate\n",
		"pki/etcd/ca.key":        "etcd's CA key\n",
		"manifests/app/app.yaml": "kind: List\n",
		"k0s.yaml":               "spec: {api: {address: 10.10.0.2, externalAddress: 10.10.4.10}}\n",
	}
}

// Backup returns an archive in the format of `k0s backup`.
func Backup(t testing.TB, files map[string]string) []byte {
	t.Helper()
	var out bytes.Buffer
	zipped := gzip.NewWriter(&out)
	archive := tar.NewWriter(zipped)
	add := func(header *tar.Header, content string) {
		header.ModTime, header.Size = BackupTime, int64(len(content))
		if err := archive.WriteHeader(header); err != nil {
			t.Fatal(err)
		}
		if _, err := archive.Write([]byte(content)); err != nil {
			t.Fatal(err)
		}
	}
	add(&tar.Header{Typeflag: tar.TypeDir, Name: "pki", Mode: 0o755}, "")
	for _, name := range slices.Sorted(maps.Keys(files)) {
		add(&tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o600}, files[name])
	}
	if err := archive.Close(); err != nil {
		t.Fatal(err)
	}
	if err := zipped.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}
