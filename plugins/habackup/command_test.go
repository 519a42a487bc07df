package habackup

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s/k0stest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

// run runs a command line that fails before it connects to a host.
func run(args ...string) error {
	command := New(genericiooptions.NewTestIOStreamsDiscard())
	command.SetArgs(args)
	command.SetOut(io.Discard)
	command.SetErr(io.Discard)
	command.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return &cli.UsageError{Err: err} })
	return command.Execute()
}

func TestInvalidCommandLines(t *testing.T) {
	for want, args := range map[string][]string{
		`unexpected argument "prod.tar.gz"`: {"prod.tar.gz"},
		"--dry-run=server: must be none or": {"--dry-run=server"},
		"--every=5h0m0s: must be 1h, 2h":    {"schedule", "--every", "5h"},
		"--keep=0: must be at least 1":      {"schedule", "--keep", "0"},
		"put the command in single quotes":  {"schedule", "--copy-command", "scp  nas:"},
		"specify one backup":                {"verify"},
		"--output=yaml: want one of table":  {"list", "-o", "yaml"},
		"unknown shorthand flag: 'o'":       {"-o", "json"},
	} {
		if err := run(args...); cli.ExitCode(err) != cli.ExitUsage || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", args, err, want)
		}
	}
}

// TestOverwriting uses a cluster file without a load balancer.
func TestOverwriting(t *testing.T) {
	document, _, _ := strings.Cut(machinetest.ClusterFile, "---")
	file := filepath.Join(t.TempDir(), "cluster.yaml")
	if err := os.WriteFile(file, []byte(document), 0o600); err != nil {
		t.Fatal(err)
	}
	err := run("-f", file, "--output-file", file)
	if cli.ExitCode(err) != cli.ExitRefused || !strings.Contains(err.Error(), "rerun with --yes, or choose another file") {
		t.Errorf("got %v", err)
	}
}

// TestSave backs up a control plane whose leader is down.
func TestSave(t *testing.T) {
	archive := string(k0stest.Backup(t, k0stest.BackupFiles()))
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2", "10.10.1.2", "10.10.2.2")
	for address, h := range w.Hosts {
		answer := h.Answer
		h.Answer = func(command string) (string, error) {
			if strings.Contains(command, "/k0s backup --save-path -\n") {
				return archive, h.Log("backup of %s", address)
			}
			return answer(command)
		}
	}
	e := etcdtest.New(etcdtest.Member(1, "cp1", "10.10.0.2"), etcdtest.Member(2, "cp2", "10.10.1.2"), etcdtest.Member(3, "cp3", "10.10.2.2"))
	w.Settings.Timeout = time.Minute
	e.Unreachable[1], e.Leader, e.Err = true, 0, etcd.ErrUnsafe
	hosts := observetest.New(t, w, e, nil)
	path := filepath.Join(t.TempDir(), "backup.tar.gz")
	var output strings.Builder
	for _, to := range []string{path, standardOutput} {
		streams, _, stdout, stderr := genericiooptions.NewTestIOStreams()
		if err := newOptions(streams).save(t.Context(), hosts.Scope(), to); err != nil {
			t.Fatal(err)
		}
		if to == standardOutput && !strings.HasSuffix(stdout.String(), archive) {
			t.Errorf("%d bytes on standard output, want %d", stdout.Len(), len(archive))
		} else if to == path {
			output.WriteString(stdout.String())
		}
		output.WriteString(stderr.String())
	}
	text := regexp.MustCompile(`in \d+\.\ds`).ReplaceAllString(output.String(), "in 1.2s")
	golden.Compare(t, "save", strings.ReplaceAll(text, path, "backup.tar.gz"))
	if data, err := os.ReadFile(path); err != nil || !strings.HasSuffix(string(data), archive) {
		t.Errorf("the file has %d bytes, want %d: %v", len(data), len(archive), err)
	}
	if w.Hosts["10.10.1.2"].Did() == "" {
		t.Error("the backup isn't from cp2")
	}
}

func TestNoVoterIsReachable(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2")
	delete(w.Hosts, "10.10.1.2")
	err := newOptions(genericiooptions.NewTestIOStreamsDiscard()).save(t.Context(), observetest.New(t, w, etcdtest.New(), nil).Scope(), standardOutput)
	for _, want := range []string{"etcd doesn't work on cp1", "connecting to root@10.10.1.2:22: no route to host"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestNoBackupOfAnUnfinishedRestore(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2")
	cp := observetest.New(t, w, etcdtest.New(etcdtest.Member(1, "cp1", "10.10.0.2")), nil).Scope()
	first := &cp.State.Controllers[0]
	first.Unfinished.Checkpoint = &k0s.Checkpoint{Cluster: first.CA, Backup: []byte{1}, Restoring: true}
	err := newOptions(genericiooptions.NewTestIOStreamsDiscard()).save(t.Context(), cp, standardOutput)
	if err == nil || !strings.Contains(err.Error(), "--from-backup") {
		t.Errorf("got %v", err)
	}
}

func TestExistingScheduleIsKept(t *testing.T) {
	existing := &k0s.BackupSchedule{Every: 6 * time.Hour, Keep: 3, Copy: `cp "$BACKUP" /mnt`, Offset: time.Hour}
	for flag, c := range map[string]struct {
		existing *k0s.BackupSchedule
		want     k0s.BackupSchedule
	}{
		"":             {existing, k0s.BackupSchedule{Every: 6 * time.Hour, Keep: 3, Copy: existing.Copy}},
		"every":        {existing, k0s.BackupSchedule{Every: time.Hour, Keep: 3, Copy: existing.Copy}},
		"keep":         {existing, k0s.BackupSchedule{Every: 6 * time.Hour, Keep: 9, Copy: existing.Copy}},
		"copy-command": {existing, k0s.BackupSchedule{Every: 6 * time.Hour, Keep: 3}},
		"none yet":     {nil, k0s.BackupSchedule{Every: time.Hour, Keep: 9}},
	} {
		o := &scheduleOptions{Every: time.Hour, Keep: 9, changed: func(name string) bool { return name == flag }}
		if got := o.schedule(c.existing); got != c.want {
			t.Errorf("%s: got %+v", flag, got)
		}
	}
}
