package execute

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// hostFiles are the configuration files that a controller gets from the backup.
type hostFiles struct {
	*controlplane.Controller
	files       []*config.UploadFile
	overwritten []string // paths of those that it already has
}

// planFiles returns the files for each controller, or an error if one would lack a file that it needs to start.
func planFiles(ctx context.Context, cp *controlplane.Scope, file *backup.File) ([]hostFiles, error) {
	var all []hostFiles
	var errs []error
	for _, m := range cp.Controllers() {
		h, err := planFilesOf(ctx, m, file)
		all, errs = append(all, h), append(errs, m.At(err))
	}
	return all, errors.Join(errs...)
}

// PreferBackupFiles removes the files from the controllers' entries that a restore takes from the backup instead.
// Call it before the restore is planned.
func PreferBackupFiles(controllers []*config.HostEntry, file *backup.File) error {
	var problems []error
	for _, h := range controllers {
		_, shared := savedFiles(h, file)
		var err error
		h.Files, err = machine.WithoutFiles(h.Files, shared)
		problems = append(problems, machine.Problems(machine.At(h.Conn, err))...)
	}
	return cli.Preflight(problems)
}

// savedFiles returns the paths of the backup's files that k0s doesn't create on a controller. The shared ones have to be
// the same on all controllers, like an encryption key.
func savedFiles(h *config.HostEntry, file *backup.File) (paths, shared []string) {
	instance := k0s.Instance{DataDir: h.DataDirOrDefault()}
	paths = slices.DeleteFunc(slices.Sorted(maps.Keys(file.ConfigFiles)), instance.Creates)
	return paths, machine.Filter(paths, func(path string) bool {
		return slices.ContainsFunc(file.Settings.NeededFiles(), func(needed config.NeededFile) bool {
			return needed.Path == path && !needed.PerHost()
		})
	})
}

// planFilesOf chooses the files that a controller gets from the backup. A shared file replaces the one on the host.
// Other files, like a server's private key, are only restored if the host would otherwise lack them.
func planFilesOf(ctx context.Context, m *controlplane.Controller, file *backup.File) (hostFiles, error) {
	h := hostFiles{Controller: m}
	paths, shared := savedFiles(m.Entry, file)
	missing, err := m.Missing(ctx, paths...)
	if err != nil {
		return h, err
	}
	var planned []string
	if m.New { // others don't get the files from the cluster file
		planned = m.PlannedFiles()
	}
	for _, path := range paths {
		saved, exists := file.ConfigFiles[path], !slices.Contains(missing, path)
		if !slices.Contains(shared, path) && (exists || slices.Contains(planned, path)) {
			continue
		}
		h.files = append(h.files, &config.UploadFile{
			Name: path, Dst: path, Data: cmp.Or(string(saved.Content), "\n"),
			Perm: fmt.Sprintf("%04o", saved.Mode), User: saved.User, Group: saved.Group,
		})
		if exists {
			h.overwritten = append(h.overwritten, path)
		}
	}
	if len(m.Entry.Hooks.Before) > 0 && m.New { // a hook may create the other files, and users
		return h, nil
	}
	return h, errors.Join(m.CheckFiles(ctx, file.Settings, append(planned, paths...)), m.CheckOwners(ctx, h.files))
}

// describeFiles returns a line for each file, with the controllers that get it.
func describeFiles(all []hostFiles) []string {
	hosts := map[string][]string{}
	for _, h := range all {
		for _, f := range h.files {
			hosts[f.Dst] = append(hosts[f.Dst], h.Name())
		}
	}
	var lines []string
	for _, path := range slices.Sorted(maps.Keys(hosts)) {
		lines = append(lines, fmt.Sprintf("%s: write %s from the backup", strings.Join(hosts[path], ", "), path))
	}
	return lines
}

func restoreFiles(s *machine.Settings, all []hostFiles) step.Step {
	return step.Step{
		Skip:   step.SkipIfNone(func() []string { return describeFiles(all) }, "there are none"),
		Detail: func(context.Context) ([]string, error) { return describeFiles(all), nil },
		Run: func(ctx context.Context) error {
			return machine.Each(ctx, all, s.Parallel, func(ctx context.Context, h hostFiles) error {
				for _, f := range h.files {
					if err := h.PutFile(ctx, s, f); err != nil {
						return err
					}
				}
				return nil
			})
		},
	}
}
