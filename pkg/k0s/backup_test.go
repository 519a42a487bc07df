package k0s

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s/k0stest"
)

func TestReadBackup(t *testing.T) {
	files := k0stest.BackupFiles()
	b, err := ReadBackup(bytes.NewReader(k0stest.Backup(t, files)))
	if err != nil {
		t.Fatal(err)
	}
	if !b.Taken.Equal(k0stest.BackupTime) || string(b.Config) != files["k0s.yaml"] || string(b.CA) != files["pki/ca.crt"] ||
		b.Snapshot.Size != int64(len(files["etcd-snapshot.db"])) || !slices.Equal(b.Files, slices.Sorted(maps.Keys(files))) {
		t.Errorf("got %+v", b)
	}
}

func TestReadBackupFindsDamage(t *testing.T) {
	whole := k0stest.Backup(t, k0stest.BackupFiles())
	changed := func(change func(files map[string]string)) []byte {
		files := k0stest.BackupFiles()
		change(files)
		return k0stest.Backup(t, files)
	}
	flipped := bytes.Clone(whole)
	flipped[len(flipped)-5]++ // in gzip's checksum
	for name, c := range map[string]struct {
		archive []byte
		want    string
	}{
		"empty":            {nil, "EOF"},
		"encrypted":        {[]byte("age-encryption.org/v1\n-> X25519"), "it isn't a tar.gz archive: if it's encrypted, decrypt it first"},
		"truncated":        {whole[:len(whole)-20], "unexpected EOF"},
		"wrong checksum":   {flipped, "gzip: invalid checksum"},
		"damaged snapshot": {changed(func(f map[string]string) { f["etcd-snapshot.db"] = "x" + f["etcd-snapshot.db"][1:] }), "etcd-snapshot.db: the checksum doesn't match"},
		"without keys": {
			changed(func(f map[string]string) { delete(f, "pki/ca.key"); f["pki/etcd/ca.key"] = "" }),
			"it's incomplete, because these files are missing: pki/ca.key, pki/etcd/ca.key",
		},
		"without k0s.yaml": {changed(func(f map[string]string) { delete(f, "k0s.yaml") }), "it's incomplete, because these files are missing: k0s.yaml"},
		"huge k0s.yaml":    {changed(func(f map[string]string) { f["k0s.yaml"] = strings.Repeat("#", maxBackupText+1) }), "k0s.yaml: it's too large (1048577 bytes)"},
	} {
		if _, err := ReadBackup(bytes.NewReader(c.archive)); err == nil || err.Error() != "reading the backup: "+c.want {
			t.Errorf("%s: got %v, want %s", name, err, c.want)
		}
	}
}

func TestReadBackupRefusesHiddenFiles(t *testing.T) {
	for want, header := range map[string]tar.Header{
		`"/pki/ca.crt" is outside`:         {Typeflag: tar.TypeReg, Name: "/pki/ca.crt"},
		`"pki/../../x" is outside`:         {Typeflag: tar.TypeDir, Name: "pki/../../x"},
		`"manifests" isn't a regular file`: {Typeflag: tar.TypeSymlink, Name: "manifests", Linkname: "/etc"},
		`"pki/ca.crt" occurs twice`:        {Typeflag: tar.TypeReg, Name: "./pki/ca.crt"},
	} {
		var data bytes.Buffer
		zipped := gzip.NewWriter(&data)
		if err := errors.Join(tar.NewWriter(zipped).WriteHeader(&header), zipped.Close()); err != nil {
			t.Fatal(err)
		}
		data.Write(k0stest.Backup(t, k0stest.BackupFiles())) // gzip joins both parts
		if _, err := ReadBackup(&data); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func FuzzReadBackup(f *testing.F) {
	whole := k0stest.Backup(f, k0stest.BackupFiles())
	f.Add(whole)
	f.Add(whole[:len(whole)/2])
	f.Fuzz(func(t *testing.T, data []byte) {
		if b, err := ReadBackup(bytes.NewReader(data)); err == nil && (len(b.Config) == 0 || len(b.CA) == 0 || b.Snapshot.Size == 0) {
			t.Errorf("accepted an incomplete backup: %+v", b)
		}
	})
}

func TestBackup(t *testing.T) {
	whole := string(k0stest.Backup(t, k0stest.BackupFiles()))
	for name, c := range map[string]struct {
		archive, script string
		want            string
	}{
		"complete":      {whole, "cat /etc/archive", ""},
		"k0s fails":     {whole[:100], "cat /etc/archive; exit 1", "backing up k0s: exit status 1"},
		"ends too soon": {whole[:100], "cat /etc/archive", "backing up k0s: reading the backup: unexpected EOF"},
		"no archive":    {"", "echo ready", "backing up k0s: reading the backup: unexpected EOF"},
	} {
		t.Run(name, func(t *testing.T) {
			m := newShellMachine(t)
			m.write("/etc/archive", c.archive, 0o600)
			m.write("/usr/local/bin/k0s", "#!/bin/sh\n"+
				`[ "$*" = "backup --save-path - --data-dir /data" ] || exit 2`+"\n"+
				`touch "$TMPDIR/etcd-snapshot.db"`+"\n"+strings.ReplaceAll(c.script, "/etc/", m.root+"/etc/"), 0o755)
			var out bytes.Buffer
			b, err := (&Instance{Conn: m, DataDir: "/data"}).Backup(t.Context(), &out)
			if c.want != "" && (err == nil || err.Error() != c.want) {
				t.Errorf("got %v, want %s", err, c.want)
			}
			if c.want == "" && (err != nil || len(b.Files) == 0 || out.String() != whole) {
				t.Errorf("got %+v, %v, and %d of %d bytes", b, err, out.Len(), len(whole))
			}
			if left, err := filepath.Glob(m.root + "/tmp.*"); err != nil || len(left) > 0 {
				t.Errorf("left %v behind, %v", left, err)
			}
		})
	}
}
