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
			m := newShellMachine(t, "/etc/k0s")
			m.write(ConfigPath, "", 0o600)
			m.write("/etc/archive", c.archive, 0o600)
			m.write("/usr/local/bin/k0s", "#!/bin/sh\n"+
				`[ "$*" = "backup --save-path - --data-dir /data" ] || exit 2`+"\n"+
				`touch "$TMPDIR/etcd-snapshot.db"`+"\n"+strings.ReplaceAll(c.script, "/etc/", m.root+"/etc/"), 0o755)
			var out bytes.Buffer
			b, err := (&Instance{Conn: m, DataDir: "/data"}).Backup(t.Context(), "prod", &out)
			if c.want != "" && (err == nil || err.Error() != c.want) {
				t.Errorf("got %v, want %s", err, c.want)
			}
			if c.want == "" && (err != nil || b.Cluster != "prod" || !strings.HasSuffix(out.String(), whole)) {
				t.Errorf("got %+v, %v, and %d of %d bytes", b, err, out.Len(), len(whole))
			}
			if left, err := filepath.Glob(m.root + "/tmp.*"); err != nil || len(left) > 0 {
				t.Errorf("left %v behind, %v", left, err)
			}
		})
	}
}

// TestSavedBackupHasTheFilesThatTheAPIServerNeeds runs the scripts that save and list a backup.
func TestSavedBackupHasTheFilesThatTheAPIServerNeeds(t *testing.T) {
	m := newShellMachine(t, "/etc/k0s", DefaultDataDir+"/etcd/member/snap")
	folder := m.root + "/etc/k0s/"
	files := map[string]string{
		"my keys.yaml": "secret\x00\n", "empty.yaml": "", "client.crt": "certificate",
		"webhook.yaml": "client-certificate: " + folder + "client.crt\nitself: '" + folder + "webhook.yaml'\n",
	}
	for name, content := range files {
		m.write("/etc/k0s/"+name, content, 0o640)
	}
	m.write("/etc/k0s/other", "not needed", 0o600)
	m.write(ConfigPath, strings.ReplaceAll(`spec:
  api:
    extraArgs: {encryption-provider-config: "@my keys.yaml", audit-log-path: @other, log-file: @other}
    rawArgs:
    - --audit-webhook-config-file=@webhook.yaml # a comment
    # - --oidc-ca-file=@other
  scheduler:
    extraArgs:
      config: @empty.yaml
      tls-cert-file: @missing
`, "@", folder), 0o600)
	m.write("/etc/archive", string(k0stest.Backup(t, k0stest.BackupFiles())), 0o600)
	m.write("/usr/local/bin/k0s", "#!/bin/sh\n[ $1 = status ] && echo 'Version: v1.36.3+k0s.0' || cat "+m.root+"/etc/archive", 0o755)
	m.write(DefaultDataDir+"/bin/etcd", "#!/bin/sh\necho 'etcd Version: 3.6.14'", 0o755)
	n := &Instance{Conn: m}

	var archive bytes.Buffer
	if err := errors.Join(n.SaveBackup(t.Context(), "prod", "a.tar.gz"), n.CopyBackup(t.Context(), "a.tar.gz", &archive)); err != nil {
		t.Fatal(err)
	}
	list, err := n.ListBackups(t.Context())
	if err != nil || len(list) != 1 || list[0].Name != "a.tar.gz" || list[0].K0s != "v1.36.3+k0s.0" || list[0].Size != int64(archive.Len()) {
		t.Errorf("listed %+v, %v", list, err)
	}
	b, err := ReadBackup(&archive)
	if err != nil || b.Cluster != "prod" || b.K0s != "v1.36.3+k0s.0" || b.Etcd != "3.6.14" || len(b.ConfigFiles) != len(files) {
		t.Fatalf("got %+v, %v", b.Description, err)
	}
	for name, content := range files {
		if got := b.ConfigFiles[folder+name]; string(got.Content) != content || got.Mode != 0o640 {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

func FuzzParseDescription(f *testing.F) {
	f.Add("cluster prod\nk0s v1.36.3+k0s.0\netcd 3.6.14\nfile 4600 root root YQ== /etc/../a\n")
	f.Fuzz(func(t *testing.T, text string) {
		for path, file := range parseDescription(text).ConfigFiles {
			if !filepath.IsAbs(path) || path != filepath.Clean(path) || file.Mode != file.Mode.Perm() {
				t.Errorf("accepted %q with mode %v", path, file.Mode)
			}
		}
	})
}
