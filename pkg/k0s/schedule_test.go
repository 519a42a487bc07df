package k0s

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/quick"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s/k0stest"
	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

func TestCheckInterval(t *testing.T) {
	for text, ok := range map[string]bool{
		"1h": true, "6h": true, "12h": true, "24h": true,
		"0s": false, "30m": false, "90m": false, "5h": false, "48h": false, "-6h": false,
	} {
		every, err := time.ParseDuration(text)
		if err != nil {
			t.Fatal(err)
		}
		if err := CheckInterval(every); (err == nil) != ok {
			t.Errorf("%s: got %v", text, err)
		}
	}
}

// TestOffsets adds controllers one after another.
func TestOffsets(t *testing.T) {
	for every, want := range map[time.Duration]string{
		12 * time.Hour: "00:00,12:00 06:00,18:00 03:00,15:00 09:00,21:00 01:30,13:30",
		24 * time.Hour: "00:00 12:00 06:00 18:00 03:00",
	} {
		var taken []time.Duration
		var times []string
		for range 5 {
			s := BackupSchedule{Every: every, Offset: NextOffset(every, taken)}
			taken = append(taken, s.Offset)
			times = append(times, strings.Join(s.Times(), ","))
		}
		if got := strings.Join(times, " "); got != want {
			t.Errorf("every %s: got %s, want %s", every, got, want)
		}
	}
	// After a removal, the gap is filled again.
	if got := NextOffset(6*time.Hour, []time.Duration{5 * time.Hour, time.Hour}); got != 3*time.Hour {
		t.Errorf("got %s", got)
	}
}

func TestEnvironmentIsReadBack(t *testing.T) {
	check := func(a, b string) bool {
		a, b = strings.ReplaceAll(a, "\x00", ""), strings.ReplaceAll(b, "\x00", "")
		got := parseEnvironment(string(environmentFile(map[string]string{"A": a, "B": b})))
		return got["A"] == a && got["B"] == b
	}
	if err := quick.Check(check, nil); err != nil {
		t.Error(err)
	}
	if !check("scp \"$BACKUP\" 'nas:x\\y'\nB=\"z\"", "`id`") {
		t.Error("special characters are changed")
	}
}

func TestScheduleIsReadBack(t *testing.T) {
	m := newShellMachine(t, "/etc/k0s", "/etc/systemd/system")
	n := &Instance{Conn: m}
	if s, err := n.BackupSchedule(t.Context()); s != nil || err != nil {
		t.Errorf("before: %v, %v", s, err)
	}
	want := BackupSchedule{Every: 12 * time.Hour, Offset: 90 * time.Minute, Keep: 5, Copy: `scp "$BACKUP" nas:`}
	if err := n.ScheduleBackups(t.Context(), want); err != nil {
		t.Fatal(err)
	}
	if s, err := n.BackupSchedule(t.Context()); err != nil || *s != want {
		t.Errorf("got %v, %v", s, err)
	}
	changed := want
	changed.Keep = 6
	for s, same := range map[BackupSchedule]bool{want: true, changed: false} {
		if got, err := n.HasBackupSchedule(t.Context(), s); err != nil || got != same {
			t.Errorf("%+v: got %v, %v", s, got, err)
		}
	}
	if info, err := os.Stat(m.root + schedulePath); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("got %v, %v", info, err)
	}
	golden.Compare(t, "units", m.read(scheduleUnit)+"\n"+m.read(scheduleTimer))
	if err := n.UnscheduleBackups(t.Context()); err != nil {
		t.Fatal(err)
	}
	if s, err := n.BackupSchedule(t.Context()); s != nil || err != nil {
		t.Errorf("after: %v, %v", s, err)
	}
	m.write(schedulePath, `EVERY="7h"`, 0o600)
	if _, err := n.BackupSchedule(t.Context()); err == nil || !strings.Contains(err.Error(), "correct or delete this file") {
		t.Errorf("got %v", err)
	}
}

// backupHost runs the script of the schedule in a temporary root folder. Its k0s logs the annotations.
type backupHost struct {
	t             *testing.T
	root, archive string
	shell         []string
}

func newBackupHost(t *testing.T, shell []string) *backupHost {
	t.Helper()
	h := &backupHost{t: t, root: t.TempDir(), shell: shell}
	for _, folder := range []string{"/etc/k0s", "/data/pki", "/bin"} {
		if err := os.MkdirAll(h.root+folder, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	h.archive = h.root + "/archive"
	h.write("/archive", string(k0stest.Backup(t, k0stest.BackupFiles())), 0o600)
	h.write(ConfigPath, "policy-file: "+h.root+"/bin/uname\n", 0o600)
	h.write("/bin/uname", "#!/bin/sh\necho CP1\n", 0o755)
	h.write("/bin/k0s", `#!/bin/sh
case $1 in
status) [ ! -e `+h.root+`/stopped ] ;;
backup) touch "$TMPDIR/k0s-backup" && cat `+h.archive+` ;;
kubectl) shift 4; echo "$*" >>`+h.root+`/annotations ;;
esac
`, 0o755)
	return h
}

func (h *backupHost) write(path, text string, mode os.FileMode) {
	h.t.Helper()
	if err := os.WriteFile(h.root+path, []byte(text), mode); err != nil {
		h.t.Fatal(err)
	}
}

// claim records that the host has written these names to its backup folder.
func (h *backupHost) claim(names ...string) {
	h.t.Helper()
	if err := os.MkdirAll(h.root+writtenDir, 0o700); err != nil {
		h.t.Fatal(err)
	}
	for _, name := range names {
		h.write(writtenDir+"/"+name, "", 0o600)
	}
}

// run runs the script and returns its output.
func (h *backupHost) run(s BackupSchedule) (string, error) {
	h.t.Helper()
	n := &Instance{Binary: h.root + "/bin/k0s", DataDir: h.root + "/data"}
	script := strings.NewReplacer("/etc/k0s", h.root+"/etc/k0s", "/var/lib/kubectl-ha", h.root+"/var").Replace(scheduleScript())
	h.write("/etc/k0s/kubectl-ha.schedule", n.scheduleFiles(s)[schedulePath], 0o600)
	h.write("/script", script, 0o600)
	command := exec.CommandContext(h.t.Context(), h.shell[0], append(h.shell[1:], h.root+"/script")...)
	command.Env = append(os.Environ(), "PATH="+h.root+"/bin:"+os.Getenv("PATH"), "PAUSE=0")
	out, err := command.CombinedOutput()
	return string(out), err
}

// backups lists the backups, the newest first.
func (h *backupHost) backups() []string {
	h.t.Helper()
	names, err := filepath.Glob(h.root + "/var/backups/*")
	if err != nil {
		h.t.Fatal(err)
	}
	for i, name := range names {
		names[i] = filepath.Base(name)
	}
	slices.Reverse(names)
	return names
}

// annotations returns the last annotations, without the time.
func (h *backupHost) annotations() string {
	data, err := os.ReadFile(h.root + "/annotations")
	if err != nil {
		return ""
	}
	lines := strings.Split(strings.TrimSpace(string(data)), "\n")
	text, _, _ := strings.Cut(lines[len(lines)-1], "last-backup=")
	return strings.TrimSpace(text)
}

// shells returns the shells of this machine that hosts use.
func shells() map[string][]string {
	all := map[string][]string{"sh": {"sh"}}
	if _, err := exec.LookPath("busybox"); err == nil {
		all["busybox"] = []string{"busybox", "sh"}
	}
	return all
}

func TestScheduledBackup(t *testing.T) {
	for name, shell := range shells() {
		t.Run(name, func(t *testing.T) { testScheduledBackup(t, shell) })
	}
}

func testScheduledBackup(t *testing.T, shell []string) {
	h := newBackupHost(t, shell)
	s := BackupSchedule{Cluster: "prod", Every: 12 * time.Hour, Keep: 3, Copy: `[ -z "$(ls -A)" ] && cp "$BACKUP" copy && mv copy ` + h.root}
	old := func(i int) string { return "k0s-backup-cp1-2026010" + strconv.Itoa(i) + "T000000Z.tar.gz" }
	if out, err := h.run(s); err != nil || !strings.Contains(out, "/k0s-backup-cp1-20") {
		t.Fatalf("%v\n%s", err, out)
	}
	first := h.backups()
	if len(first) != 1 || h.annotations() != "etcdmember cp1 --overwrite kubectl-ha.io/backup-interval=12h kubectl-ha.io/" {
		t.Errorf("got %s, %s", first, h.annotations())
	}
	for _, path := range []string{"/copy", "/var/backups/" + first[0]} {
		data, err := os.ReadFile(h.root + path)
		info, statErr := os.Stat(h.root + path)
		if b, err := ReadBackup(bytes.NewReader(data)); err != nil || b.Cluster != "prod" || len(b.ConfigFiles) != 1 {
			t.Errorf("%s: got %+v, %v", path, b.Description, err)
		}
		if want, _ := os.ReadFile(h.archive); err != nil || !bytes.HasSuffix(data, want) || statErr != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", path, err, statErr)
		}
	}
	if info, err := os.Stat(h.root + "/var/backups"); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("%v, %v", info, err)
	}

	// Five older ones, in a different order by name than by time. The first is from another host with the same name.
	h.claim(old(1), old(2), old(3), old(4))
	for i, age := range []time.Duration{5, 3, 1, 2, 4} {
		h.write("/var/backups/"+old(i), "", 0o600)
		at := time.Now().Add(-age * time.Hour)
		if err := os.Chtimes(h.root+"/var/backups/"+old(i), at, at); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Remove(h.root + "/var/backups/" + first[0]); err != nil {
		t.Fatal(err)
	}
	if out, err := h.run(s); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if got := h.backups(); len(got) != 4 || got[1] != old(3) || got[2] != old(2) || got[3] != old(0) {
		t.Errorf("kept %s", got)
	}
}

func TestFailedBackupsDeleteNothing(t *testing.T) {
	incomplete, damaged := k0stest.BackupFiles(), k0stest.BackupFiles()
	delete(incomplete, "pki/ca.key")
	damaged["etcd-snapshot.db"] = "x" + damaged["etcd-snapshot.db"][1:]
	whole := string(k0stest.Backup(t, k0stest.BackupFiles()))
	for name, c := range map[string]struct {
		change func(h *backupHost)
		copy   string
		says   string
		kept   int
	}{
		"k0s is stopped": {func(h *backupHost) { h.write("/stopped", "", 0o600) }, "", "k0s isn't running", 1},
		"no disk space":  {func(h *backupHost) { h.write("/bin/df", "#!/bin/sh\necho; echo disk 9 8 1000000 1% /\n", 0o755) }, "", "not enough free disk space", 1},
		"truncated":      {func(h *backupHost) { h.write("/archive", whole[:len(whole)-9], 0o600) }, "", "unexpected end of file", 1},
		"without keys":   {func(h *backupHost) { h.write("/archive", string(k0stest.Backup(t, incomplete)), 0o600) }, "", "pki/ca.key is missing", 1},
		"damaged":        {func(h *backupHost) { h.write("/archive", string(k0stest.Backup(t, damaged)), 0o600) }, "", "the checksum of etcd's snapshot doesn't match", 1},
		"key is missing": {func(h *backupHost) { h.write(ConfigPath, "encryption-provider-config: /none", 0o600) }, "", "lacks the encryption key /none", 2},
		"copying fails":  {func(*backupHost) {}, "exit 7", "the copy command failed for ", 1},
	} {
		t.Run(name, func(t *testing.T) {
			h := newBackupHost(t, []string{"sh"})
			if err := os.MkdirAll(h.root+"/var/backups/.part-1", 0o700); err != nil {
				t.Fatal(err)
			}
			h.write("/var/backups/.part-1/leftover", "", 0o600)
			h.write("/var/backups/k0s-backup-cp1-20260101T000000Z.tar.gz", "good", 0o600)
			h.claim(".part-1", "k0s-backup-cp1-20260101T000000Z.tar.gz")
			c.change(h)
			out, err := h.run(BackupSchedule{Every: time.Hour, Keep: 1, Copy: c.copy})
			if err == nil || !strings.Contains(out, c.says) {
				t.Errorf("got %v, want %s\n%s", err, c.says, out)
			}
			if got := h.backups(); len(got) != c.kept {
				t.Errorf("kept %s", got)
			}
			if got := h.annotations(); got != "etcdmember cp1 --overwrite kubectl-ha.io/backup-interval=1h" {
				t.Errorf("annotations: %s", got)
			}
			if left, err := os.ReadDir(h.root + "/var/backups"); err != nil || len(left) != c.kept {
				t.Errorf("left %v, %v", left, err)
			}
		})
	}
}
