package k0s

import (
	"os"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

const (
	etcdDir  = DefaultDataDir + "/etcd"
	database = etcdDir + "/member/snap/db"
	wal      = etcdDir + "/member/wal/0.wal"
)

// newMember returns a host with etcd data.
func newMember(t *testing.T, folders ...string) (*shellMachine, *Instance) {
	t.Helper()
	m := newShellMachine(t, append(folders, path.Dir(database), path.Dir(wal), "/run/systemd/system")...)
	m.write(database, "data", 0o600)
	m.write(wal, "log", 0o600)
	return m, &Instance{Conn: m}
}

func (m *shellMachine) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// linkEtcd moves etcd's data to another disk.
func (m *shellMachine) linkEtcd() {
	m.must(os.Rename(m.root+etcdDir, m.root+"/disk"))
	m.must(os.Symlink(m.root+"/disk", m.root+etcdDir))
}

func TestCheckpointOnlyCountsWhileItMatches(t *testing.T) {
	for name, c := range map[string]struct {
		since            func(*shellMachine)
		cluster          string
		found, unchanged bool
	}{
		"nothing has happened": {func(*shellMachine) {}, "ours", true, true},
		"etcd has run":         {func(m *shellMachine) { m.write(wal, "LOG", 0o600) }, "ours", true, false},
		"reset":                {func(m *shellMachine) { m.must(os.RemoveAll(m.root + etcdDir)) }, "ours", false, false},
		"another cluster":      {func(*shellMachine) {}, "theirs", false, false},
	} {
		m, n := newMember(t)
		m.must(n.Halt(t.Context(), Checkpoint{Cluster: "ours", Index: 7}))
		c.since(m)
		checkpoint, err := n.Checkpoint(t.Context(), c.cluster)
		if err != nil || (checkpoint != nil) != c.found || c.found && (checkpoint.Unchanged != c.unchanged || checkpoint.Index != 7) {
			t.Errorf("%s: got %+v, %v", name, checkpoint, err)
		}
	}
}

func TestKeptDataIsNoLink(t *testing.T) {
	m, n := newMember(t)
	m.linkEtcd()
	copied, moved := KeptDataPath(time.Unix(0, 0)), KeptDataPath(time.Unix(1, 0))
	m.must(n.CopyEtcdData(t.Context(), copied))
	m.write(database, "newer", 0o600)
	m.must(n.MoveEtcdData(t.Context(), moved))
	if len(m.contents(database, wal)) > 0 || m.read(copied+"/member/snap/db") != "data" || m.read(moved+"/member/snap/db") != "newer" {
		t.Error("the data must be in both folders, and no longer in its old place")
	}
}

func TestIsolatedEtcdNeedsCertificates(t *testing.T) {
	m, n := newMember(t)
	m.write(DefaultDataDir+"/bin/etcd", "#!/bin/sh\necho \"$@\" >"+m.root+wal+"\n", 0o755)
	open, end, err := os.Pipe()
	m.must(err)
	defer end.Close()
	m.must(n.IsolateEtcd(t.Context(), "cp1", Checkpoint{}, open))
	if args := m.read(wal); strings.Contains(args, "http:") || strings.Count(args, "client-cert-auth") != 2 {
		t.Errorf("got %s", args)
	}
	if checkpoint, err := n.Checkpoint(t.Context(), ""); err != nil || checkpoint == nil || !checkpoint.Unchanged {
		t.Errorf("the checkpoint must match the data as etcd has left it: %+v, %v", checkpoint, err)
	}
}

func TestResetKeepsTheLinkToEtcd(t *testing.T) {
	m, n := newMember(t)
	m.linkEtcd()
	m.write(DefaultBinary, "#!/bin/sh\nrm -r "+m.root+DefaultDataDir+"\n", 0o755)
	m.must(n.Reset(t.Context()))
	if target, err := os.Readlink(m.root + etcdDir); target != m.root+"/disk" || len(m.contents(database)) > 0 {
		t.Errorf("the link must lead to an empty folder: %s, %v", target, err)
	}
}

// TestResetResolvesLinks has a k0s that deletes the folders in its arguments.
func TestResetResolvesLinks(t *testing.T) {
	m, n := newMember(t, "/var/lib/disk/pods")
	n.DataDir, n.KubeletRootDir = "/var/lib/data", "/var/lib/kubelet/"
	m.must(os.Symlink("k0s", m.root+n.DataDir))
	m.must(os.Symlink("disk", m.root+"/var/lib/kubelet"))
	m.write(DefaultBinary, "#!/bin/sh\n[ \"$2 $4\" = '--data-dir --kubelet-root-dir' ] && rm -r \"$3\" \"$5\"\n", 0o755)
	m.must(n.Reset(t.Context()))
	for _, link := range []string{n.DataDir, n.KubeletRootDir} {
		if left, err := os.ReadDir(m.root + link); err != nil || len(left) > 0 {
			t.Errorf("%s must lead to an empty folder: %v, %v", link, left, err)
		}
	}
}

func TestResetRefusesToDeleteBackupsThroughALink(t *testing.T) {
	m, n := newMember(t, keptDir, DefaultDataDir+"/backups")
	m.must(os.Symlink("../k0s/backups", m.root+BackupDir))
	if err := n.Reset(t.Context()); err == nil || m.read(database) != "data" {
		t.Errorf("got %v", err)
	}
}

func TestResetRefusesWhileK0sRuns(t *testing.T) {
	m, n := newMember(t, "/run/k0s")
	running := shell.Format("exec 7>/run/k0s/k0s.yaml.lock && flock 7\n%s", n.resetCommand(DefaultBinary))
	if _, err := n.withData(t.Context(), running, nil); err == nil || m.read(database) != "data" {
		t.Errorf("got %v", err)
	}
}

func TestResetScript(t *testing.T) {
	for _, all := range []bool{false, true} {
		m, n := newMember(t, "/etc/cni")
		_, err := m.Output(t.Context(), shell.Script(saveBackup, "gzip").With("name", "backup"), nil)
		m.must(err)
		m.write("/usr/local/bin/pgrep", "#!/bin/sh\n", 0o755) // this machine's containers aren't the test's
		_, err = m.Output(t.Context(), n.ResetScript(all), nil)
		m.must(err)
		for path, deleted := range map[string]bool{database: true, "/etc/cni": all, BackupDir + "/backup": all} {
			if _, err := os.Stat(m.root + path); (err != nil) != deleted {
				t.Errorf("all=%v: %s: %v", all, path, err)
			}
		}
	}
}

func TestFailedResetKeepsTheData(t *testing.T) {
	m, n := newMember(t)
	m.write(DefaultBinary, "#!/bin/sh\nexit 1\n", 0o755)
	if err := n.Reset(t.Context()); err == nil || m.read(database) != "data" {
		t.Errorf("got %v", err)
	}
}
