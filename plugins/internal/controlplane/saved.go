package controlplane

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// BackupSource returns the most up-to-date controller, or the reasons why there's none.
func (cp *ControlPlane) BackupSource(s *health.Snapshot) (*Controller, []error) {
	source, err := etcd.SnapshotSource(s.Etcd)
	switch {
	case len(s.Etcd.Views) == 0:
		return nil, cp.NoQuorum(s)
	case err != nil:
		return nil, []error{err}
	}
	controllers := cp.Inspected()
	runsIt := func(m *Controller) bool { return m.Seen.MemberID == source.ID }
	return controllers[slices.IndexFunc(controllers, runsIt)], nil
}

// SavedBackup is a backup on a controller.
type SavedBackup struct {
	k0s.SavedBackup
	Controller string      `json:"controller"`
	On         *Controller `json:"-"`
}

// SavedBackups returns the backups on the reachable controllers, the oldest first. With an error, it still returns
// those that it has found.
func (cp *ControlPlane) SavedBackups(ctx context.Context) ([]SavedBackup, error) {
	var mu sync.Mutex
	all := []SavedBackup{}
	err := machine.Each(ctx, cp.Inspected(), cp.Parallel, func(ctx context.Context, m *Controller) error {
		found, err := m.K0s.ListBackups(ctx)
		mu.Lock()
		defer mu.Unlock()
		for _, b := range found {
			all = append(all, SavedBackup{b, m.Name(), m})
		}
		return err
	})
	slices.SortFunc(all, func(a, b SavedBackup) int { return a.Taken.Compare(b.Taken) })
	return all, err
}

// Occasion is why a command takes a backup. The name of the backup begins with it.
type Occasion string

// The occasions for a backup.
const (
	BeforeUpgrade Occasion = "before-upgrade"
	BeforeRestore Occasion = "before-restore"
)

// SaveBackup takes a backup that stays on the controller. The schedule never deletes it.
func SaveBackup(title string, cp *ControlPlane, from *Controller, occasion Occasion) step.Step {
	return step.Step{
		ID:    "save-backup",
		Title: title,
		Detail: func(context.Context) ([]string, error) {
			return []string{from.Name() + ": write a backup to " + k0s.BackupDir}, nil
		},
		Run: func(ctx context.Context) error {
			name := fmt.Sprintf("%s-%s.tar.gz", occasion, time.Now().UTC().Format("20060102T150405Z"))
			line := cp.Report.Host(from.Name())
			line.Update("backing up")
			if err := from.K0s.SaveBackup(ctx, cp.File.Cluster.Name, name); err != nil {
				return from.At(err)
			}
			line.Done("wrote " + k0s.BackupDir + "/" + name)
			return nil
		},
	}
}

// RollbackHint says where the latest backup for an occasion is, and how to restore it. restore is the command without the
// backup. If there's no such backup from the last day, the result is empty.
func (cp *ControlPlane) RollbackHint(ctx context.Context, occasion Occasion, restore string) string {
	all, _ := cp.SavedBackups(ctx) // the backup is safe, even if it isn't named
	for _, b := range slices.Backward(all) {
		if strings.HasPrefix(b.Name, string(occasion)) && time.Since(b.Taken) < 24*time.Hour {
			return fmt.Sprintf("A backup from %s is in %s on %s. To go back to it, run:\n  %s --from-backup %s\n",
				b.Taken.Local().Format(time.DateTime), k0s.BackupDir, b.Controller, restore, b.Name)
		}
	}
	return ""
}
