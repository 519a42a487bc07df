package join

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"sync"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/encryption"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/k0sconfig"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Files are the files that new controllers need for their k0s.yaml, and get from the members.
type Files map[*controlplane.Controller][]*machine.SharedFile

// FindFiles finds the files that new controllers lack. It returns an error for each one, unless all members have the
// same.
func FindFiles(ctx context.Context, cp *controlplane.Scope) (Files, []error) {
	members := machine.Filter(cp.Controllers(), func(m *controlplane.Controller) bool { return cp.Observed(m).HasJoined() })
	newcomers := machine.Filter(cp.Controllers(), func(m *controlplane.Controller) bool { return !slices.Contains(members, m) })
	var mu sync.Mutex
	files := Files{}
	err := machine.Each(ctx, newcomers, cp.Parallel, func(ctx context.Context, m *controlplane.Controller) error {
		found, err := findFiles(ctx, m, controlplane.Machines(members), k0sconfig.Shared(cp).NeededFiles())
		mu.Lock()
		files[m] = found
		mu.Unlock()
		if err != nil || len(members) == 0 {
			return err
		}
		return checkKeys(ctx, m, members[0])
	})
	return files, machine.Problems(err)
}

// reference matches a path in a configuration file, such as a webhook's kubeconfig or its certificates.
var reference = regexp.MustCompile(`(?m)\w"?: *["']?(/[\w./-]+)["']?[ ,}]*$`)

// findFiles returns the files that a controller gets from the members. It includes those that the needed ones refer to.
func findFiles(ctx context.Context, m *controlplane.Controller, members []*machine.Machine,
	needed []config.NeededFile) (found []*machine.SharedFile, err error) {
	planned := m.PlannedFiles()
	queue, err := m.MissingFiles(ctx, needed, planned)
	errs := []error{err}
	for i := 0; i < len(queue); i++ {
		file, err := machine.CommonFile(ctx, members, queue[i].Path)
		if len(members) == 1 && queue[i].PerHost() {
			file = nil
		}
		switch {
		case err != nil:
			return nil, err
		case file == nil && queue[i].Field != "" && len(m.Entry.Hooks.Before) == 0: // a hook may create it
			errs = append(errs, controlplane.MissingFileError(queue[i]))
		case file != nil:
			found = append(found, file)
			text, err := file.Text(ctx)
			if err != nil {
				return nil, err
			}
			var more []config.NeededFile
			for _, match := range reference.FindAllStringSubmatch(text, -1) {
				same := func(f config.NeededFile) bool { return f.Path == match[1] }
				if !slices.ContainsFunc(slices.Concat(queue, more), same) {
					more = append(more, config.NeededFile{Path: match[1]})
				}
			}
			more, err = m.MissingFiles(ctx, more, planned)
			queue, errs = append(queue, more...), append(errs, err)
		}
	}
	return found, errors.Join(errs...)
}

// checkKeys returns an error unless a new controller and a member can read each other's Secrets. The host may have an
// old key, or the cluster file one that isn't applied yet.
func checkKeys(ctx context.Context, m, member *controlplane.Controller) error {
	path := member.Config.EncryptionConfig()
	if path == "" {
		return nil
	}
	theirs, err := member.Encryption(ctx, member.Config, nil)
	if err != nil {
		return member.At(err)
	}
	changed, err := m.ChangedFiles(ctx, new(machine.Samples))
	if err != nil {
		return err
	}
	own, err := m.Encryption(ctx, member.Config, changed)
	if errors.Is(err, fs.ErrNotExist) { // it gets the member's
		return nil
	}
	_, cantRead := encryption.Unreadable(theirs, own)
	if _, cantWrite := encryption.Unreadable(own, theirs); err == nil && (cantRead || cantWrite) {
		err = fmt.Errorf("its %s would have other keys than %s has: add the host only after "+
			"`kubectl ha apply -f FILE` has changed the keys, or delete that file on the host", path, member.Name())
	}
	return err
}

// CopyFiles gives new controllers the files that FindFiles has found on the members.
func CopyFiles(cp *controlplane.Scope, files Files) step.Step {
	due := func() []*controlplane.Controller {
		return machine.Filter(cp.Controllers(), func(m *controlplane.Controller) bool { return len(files[m]) > 0 })
	}
	return step.Step{
		Skip: step.SkipIfNone(due, "none is missing"),
		Detail: func(context.Context) ([]string, error) {
			var lines []string
			for _, m := range due() {
				for _, file := range files[m] {
					lines = append(lines, m.Name()+": file "+file.Path)
				}
			}
			return lines, nil
		},
		Run: func(ctx context.Context) error {
			return machine.Each(ctx, due(), cp.Parallel, func(ctx context.Context, m *controlplane.Controller) error {
				// After an interruption, a file only shows which others it needs while it's missing itself.
				for _, file := range slices.Backward(files[m]) {
					if err := m.PutShared(ctx, cp.Settings, file); err != nil {
						return err
					}
				}
				return nil
			})
		},
	}
}
