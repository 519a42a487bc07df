package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Source returns the most up-to-date controller, or the reasons why there's none.
func Source(cp *controlplane.Scope) (*controlplane.Controller, []error) {
	s := cp.State
	if findings := health.UnfinishedRestore(s); len(findings) > 0 {
		return nil, findings.Errors()
	}
	source, err := plan.BackupSource(s)
	switch {
	case len(s.Etcd.Views) == 0:
		return nil, plan.CheckSeed(s)
	case err != nil:
		return nil, []error{err}
	}
	return cp.Find(source.ID), nil
}

// Saved is a backup on a controller.
type Saved struct {
	k0s.SavedBackup
	Controller string                   `json:"controller"`
	On         *controlplane.Controller `json:"-"`
}

// ListSaved returns the backups on the reachable controllers, the oldest first. With an error, it still returns
// those that it has found.
func ListSaved(ctx context.Context, cp *controlplane.Scope) ([]Saved, error) {
	var mu sync.Mutex
	all := []Saved{}
	err := machine.Each(ctx, cp.Inspected(), cp.Parallel, func(ctx context.Context, m *controlplane.Controller) error {
		found, err := m.K0s.ListBackups(ctx)
		mu.Lock()
		defer mu.Unlock()
		for _, b := range found {
			all = append(all, Saved{b, m.Name(), m})
		}
		return err
	})
	slices.SortFunc(all, func(a, b Saved) int { return a.Taken.Compare(b.Taken) })
	return all, err
}

// Occasion is why a command takes a backup. The name of the backup begins with it.
type Occasion string

// The occasions for a backup.
const (
	BeforeUpgrade  Occasion = "before-upgrade"
	BeforeRestore  Occasion = "before-restore"
	BeforeRotation Occasion = "before-rotation"
	AfterRotation  Occasion = "after-rotation"
)

// Save takes a backup that stays on the controller. The schedule never deletes it.
func Save(cp *controlplane.Scope, from *controlplane.Controller, occasion Occasion) step.Step {
	return step.Step{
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
func RollbackHint(ctx context.Context, cp *controlplane.Scope, occasion Occasion, restore string) string {
	all, _ := ListSaved(ctx, cp) // the backup is safe, even if it isn't named
	for _, b := range slices.Backward(all) {
		if strings.HasPrefix(b.Name, string(occasion)) && time.Since(b.Taken) < 24*time.Hour {
			return fmt.Sprintf("A backup from %s is in %s on %s. To go back to it, run:\n  %s --from-backup %s\n",
				b.Taken.Local().Format(time.DateTime), k0s.BackupDir, b.Controller, restore, b.Name)
		}
	}
	return ""
}
