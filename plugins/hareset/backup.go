package hareset

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// lastBackup is the backup that the user has after the run.
type lastBackup struct {
	path   string                   // empty if there's none
	from   *controlplane.Controller // nil unless this run takes it
	reason string                   // why this run doesn't take it
}

// step takes the backup.
func (b lastBackup) step(title, cluster string, s *machine.Settings) step.Step {
	download := &backup.Download{Cluster: cluster, From: b.from, Path: b.path}
	taking := download.Step(title, s)
	take := taking.Run
	taking.Run = func(ctx context.Context) error {
		if err := take(ctx); err != nil {
			return fmt.Errorf("%w\nNothing was deleted. If you don't need a backup, use --skip-backup", err)
		}
		return nil
	}
	return taking.SkipIf(func() string { return b.reason })
}

// earlierBackup is a backup from an earlier run.
type earlierBackup struct {
	path  string // empty if there's none
	ca    string // fingerprint
	taken time.Time
}

// backupState is everything that decides whether a run takes a backup.
type backupState struct {
	next    string // path for a new backup; no file has it
	earlier earlierBackup
	source  *controlplane.Controller // nil if no controller can provide a backup
	working bool                     // etcd has a quorum, and no controller is stopping
	data    bool                     // a reachable controller has a cluster's data, or copies of it
	unknown bool                     // a controller is unreachable
	repair  string                   // command that shows how to repair the cluster
}

// resumeWithin is how long the backup of an interrupted run counts. Later, the cluster may have been used again, or
// restored from that backup.
const resumeWithin = time.Hour

// choose decides which backup the user gets. It returns an error if the run would delete data without one.
func (s backupState) choose(skip bool, now time.Time) (lastBackup, error) {
	recent := now.Sub(s.earlier.taken).Abs() < resumeWithin
	switch {
	case skip:
		return lastBackup{reason: "disabled by --skip-backup"}, nil
	case s.earlier.path != "" && !s.working && (recent || !s.data):
		return lastBackup{path: s.earlier.path, reason: "an earlier run has taken it"}, nil
	case s.source != nil:
		return lastBackup{path: s.next, from: s.source}, nil
	case !s.data && !s.unknown:
		return lastBackup{reason: "the hosts have no data"}, nil
	case s.earlier.path != "":
		return lastBackup{}, fmt.Errorf("can't take a backup, because etcd isn't running, and %s is from %s: if that's "+
			"recent enough, rerun with --skip-backup. Otherwise, start the cluster first: see `%s`", s.earlier.path,
			s.earlier.taken.Local().Format(time.DateTime), s.repair)
	}
	return lastBackup{}, fmt.Errorf("can't take a backup, because etcd works on no reachable controller: to repair that, "+
		"see `%s`. To delete the data and the backups on the hosts for good, rerun with --skip-backup", s.repair)
}

// observeBackups finds out which backups exist, and whether a new one can be taken.
func observeBackups(ctx context.Context, op *operation.Operation, r *reset) (backupState, error) {
	cp := op.ControlPlane
	stopping := func(m *machine.Machine) bool { return m.Facts.Services[m.ServiceName()] == "deactivating" }
	s := backupState{
		working: op.Snapshot.Etcd.HasQuorum() && !slices.ContainsFunc(r.controllers, stopping),
		unknown: len(cp.Unreachable()) > 0, repair: op.Options.WithClusterFlags("kubectl ha-status"),
	}
	s.source, _ = cp.BackupSource(op.Snapshot) // choose explains what to do without one
	var data atomic.Bool
	err := machine.Each(ctx, cp.Controllers(), cp.Parallel, func(ctx context.Context, m *controlplane.Controller) error {
		copies, err := m.K0s.Copies(ctx)
		if m.EtcdData || m.BelongsToCluster() || len(copies) > 0 { // with kine, the data isn't in etcd
			data.Store(true)
		}
		return err
	})
	s.data = data.Load()

	entries, readErr := os.ReadDir(".")
	var files []string
	for _, entry := range entries {
		files = append(files, entry.Name())
	}
	var earlier []string
	earlier, s.next = backupNames(r.name, files)
	s.earlier = findEarlier(ctx, cp, earlier)
	directory, _ := os.Getwd() // without one, ReadDir has failed
	hostname, _ := os.Hostname()
	return s, errors.Join(err, readErr, checkDirectory(directory, hostname, r.hosts()))
}

// checkDirectory returns an error if the run would delete the directory for the backup, because this machine is one of
// the hosts.
func checkDirectory(directory, hostname string, hosts []*machine.Machine) error {
	for _, m := range hosts {
		for _, deleted := range []string{m.Entry.DataDirOrDefault(), path.Dir(k0s.BackupDir)} {
			if m.Facts.Hostname == hostname && strings.HasPrefix(resolved(directory)+"/", resolved(deleted)+"/") {
				return fmt.Errorf("this command deletes %s, and so it would delete its last backup: run it in another "+
					"directory", deleted)
			}
		}
	}
	return nil
}

// resolved returns a path on this machine without links. A path that doesn't exist stays the same.
func resolved(file string) string {
	target, _ := filepath.EvalSymlinks(file)
	return cmp.Or(target, file)
}

// backupNames returns the files that earlier runs have written, the newest first, and the name for a new one. The names
// have numbers, so that the next run uses the same one if this one is interrupted. It then deletes the partial file.
func backupNames(cluster string, files []string) (earlier []string, next string) {
	prefix, suffix := "k0s-backup-"+strings.ReplaceAll(cluster, "/", "-")+"-before-reset-", ".tar.gz"
	name := func(number int) string { return prefix + strconv.Itoa(number) + suffix }
	numbers := []int{0}
	for _, file := range files {
		number, _ := strconv.Atoi(strings.TrimSuffix(strings.TrimPrefix(file, prefix), suffix))
		if number > 0 && file == name(number) {
			numbers = append(numbers, number)
		}
	}
	slices.Sort(numbers)
	for _, number := range slices.Backward(numbers[1:]) {
		earlier = append(earlier, name(number))
	}
	return earlier, name(slices.Max(numbers) + 1)
}

// findEarlier returns the first of the files that's an intact backup of this cluster.
func findEarlier(ctx context.Context, cp *controlplane.ControlPlane, files []string) earlierBackup {
	for _, name := range files {
		file, err := backup.Open(ctx, name, nil, cp)
		if err != nil {
			cp.Report.Warn(fmt.Sprintf("ignoring an earlier backup: %v", err))
			continue
		}
		file.Close()
		if !cp.Existed() || cp.HasCA(file.Fingerprint) {
			return earlierBackup{path: name, ca: file.Fingerprint, taken: file.Taken}
		}
	}
	return earlierBackup{}
}
