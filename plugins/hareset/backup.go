package hareset

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// findBackups finds out which backups exist on the controllers, and in the current directory.
func findBackups(ctx context.Context, cp *controlplane.Scope) (plan.Backups, error) {
	var onHosts atomic.Bool
	err := machine.Each(ctx, cp.Controllers(), cp.Parallel, func(ctx context.Context, m *controlplane.Controller) error {
		copies, err := m.K0s.Copies(ctx)
		if len(copies) > 0 {
			onHosts.Store(true)
		}
		return err
	})
	entries, readErr := os.ReadDir(".")
	var files []string
	for _, entry := range entries {
		files = append(files, entry.Name())
	}
	earlier, next := backupNames(cp.File.Cluster.Name, files)
	return plan.Backups{Next: next, Earlier: findEarlier(ctx, cp, earlier), OnHosts: onHosts.Load()},
		errors.Join(err, readErr)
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
func findEarlier(ctx context.Context, cp *controlplane.Scope, files []string) plan.EarlierBackup {
	for _, name := range files {
		file, err := backup.Open(ctx, name, nil, cp)
		if err != nil {
			cp.Report.Warn(fmt.Sprintf("ignoring an earlier backup: %v", err))
			continue
		}
		file.Close()
		if id := cp.State.Identity(); !id.Exists() || id.HasCA(file.Fingerprint) {
			return plan.EarlierBackup{Path: name, CA: file.Fingerprint, Taken: file.Taken}
		}
	}
	return plan.EarlierBackup{}
}
