package k0s

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// TestSharedStorage links the folder for backups and etcd data to storage that has the files of another host.
func TestSharedStorage(t *testing.T) {
	m, n := newMember(t, "/share/backups/.part", "/share/etcd-19700101T000000Z")
	m.must(os.Symlink(m.root+"/share", m.root+keptDir))
	taken, free := KeptDataPath(time.Unix(0, 0)), KeptDataPath(time.Unix(1, 0))
	theirs := []string{BackupDir + "/theirs.tar.gz", BackupDir + "/.part/new", taken + "/db"}
	for _, path := range theirs {
		m.write(path, "theirs", 0o600)
	}
	save := func(name string) error {
		_, err := m.Output(t.Context(), shell.Script(saveBackup, "gzip").With("name", name), nil)
		return err
	}
	if save("theirs.tar.gz") == nil || n.CopyEtcdData(t.Context(), taken) == nil || n.KeepSettings(t.Context(), taken) == nil {
		t.Error("a name that another host has written must be an error")
	}
	m.must(save("ours.tar.gz"))
	m.must(n.MoveEtcdData(t.Context(), free))
	ours := []string{m.root + BackupDir + "/ours.tar.gz", m.root + free}
	if got, err := n.Copies(t.Context()); err != nil || !slices.Equal(got, ours) {
		t.Errorf("got %q, %v", got, err)
	}

	m.must(n.DeleteBackups(t.Context()))
	if got, err := n.Copies(t.Context()); err != nil || !slices.Equal(got, ours[1:]) {
		t.Errorf("after deleting the backups: got %q, %v", got, err)
	}
	m.must(n.DeleteCopies(t.Context()))
	for _, path := range append(ours, m.root+writtenDir) {
		if _, err := os.Stat(path); err == nil {
			t.Errorf("%s is left", path)
		}
	}
	for _, path := range theirs {
		if m.read(path) != "theirs" {
			t.Errorf("%s has changed", path)
		}
	}
}
