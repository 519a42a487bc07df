package controlplane

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/encryption"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// CheckFiles returns an error if the host lacks a file that a k0s.yaml names, except for those that it's about to get.
func (m *Controller) CheckFiles(ctx context.Context, object config.Object, planned []string) error {
	missing, err := m.missing(ctx, object.NeededFiles(), planned)
	for _, file := range missing {
		err = errors.Join(err, m.At(missingFileError(file)))
	}
	return err
}

// CheckCanStart returns an error if k0s runs, but wouldn't work after a restart.
func (m *Controller) CheckCanStart(ctx context.Context) error {
	return m.At(errors.Join(m.K0s.CheckAuthorities(ctx), m.CheckFiles(ctx, m.Config, nil)))
}

func (m *Controller) missing(ctx context.Context, needed []config.NeededFile,
	planned []string) ([]config.NeededFile, error) {
	var paths []string
	for _, file := range needed {
		if !slices.Contains(planned, file.Path) && !m.K0s.Creates(file.Path) {
			paths = append(paths, file.Path)
		}
	}
	missing, err := m.Missing(ctx, paths...)
	return machine.Filter(needed, func(file config.NeededFile) bool { return slices.Contains(missing, file.Path) }), err
}

func missingFileError(file config.NeededFile) error {
	return fmt.Errorf("%s doesn't exist, but %s names it: add it to the host's files in the cluster file", file.Path,
		file.Field)
}

// CheckFiles finds the files that new controllers need for their k0s.yaml. If all members have the same one, CopyFiles
// copies it. For the others, it returns an error.
func (cp *ControlPlane) CheckFiles(ctx context.Context) []error {
	members := machine.Filter(cp.Controllers(), (*Controller).complete)
	newcomers := machine.Filter(cp.Controllers(), func(m *Controller) bool { return !m.complete() })
	return machine.Problems(machine.Each(ctx, newcomers, cp.Parallel, func(ctx context.Context, m *Controller) error {
		err := m.findFiles(ctx, Machines(members), cp.sharedConfig().NeededFiles())
		if err != nil || len(members) == 0 {
			return err
		}
		return m.checkKeys(ctx, members[0])
	}))
}

// reference matches a path in a configuration file, such as a webhook's kubeconfig or its certificates.
var reference = regexp.MustCompile(`(?m)\w"?: *["']?(/[\w./-]+)["']?[ ,}]*$`)

// findFiles sets m.borrowed. It includes the files that the needed ones refer to.
func (m *Controller) findFiles(ctx context.Context, members []*machine.Machine, needed []config.NeededFile) error {
	m.borrowed = nil
	planned := m.PlannedFiles()
	queue, err := m.missing(ctx, needed, planned)
	errs := []error{err}
	for i := 0; i < len(queue); i++ {
		file, err := machine.CommonFile(ctx, members, queue[i].Path)
		if len(members) == 1 && queue[i].PerHost() {
			file = nil
		}
		switch {
		case err != nil:
			return err
		case file == nil && queue[i].Field != "" && len(m.Entry.Hooks.Before) == 0: // a hook may create it
			errs = append(errs, missingFileError(queue[i]))
		case file != nil:
			m.borrowed = append(m.borrowed, file)
			text, err := file.Text(ctx)
			if err != nil {
				return err
			}
			var more []config.NeededFile
			for _, match := range reference.FindAllStringSubmatch(text, -1) {
				same := func(f config.NeededFile) bool { return f.Path == match[1] }
				if !slices.ContainsFunc(slices.Concat(queue, more), same) {
					more = append(more, config.NeededFile{Path: match[1]})
				}
			}
			more, err = m.missing(ctx, more, planned)
			queue, errs = append(queue, more...), append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// Encryption returns the EncryptionConfiguration that a k0s.yaml names, once the host has got these files.
func (m *Controller) Encryption(ctx context.Context, object config.Object,
	changed []machine.Copy) (encryption.Config, error) {
	path := object.EncryptionConfig()
	if path == "" {
		return nil, nil
	}
	read := func() ([]byte, error) { return m.Conn.ReadFile(ctx, path) }
	if i := slices.Index(machine.Paths(changed), path); i >= 0 {
		read = changed[i].Content
	}
	var c encryption.Config
	text, err := read()
	if err == nil {
		c, err = encryption.Parse(text)
	}
	if err != nil {
		return nil, fmt.Errorf("checking the encryption configuration: %w: give the host a valid %s from a local "+
			"file, with files in the cluster file", err, path)
	}
	return c, nil
}

// checkKeys returns an error unless a new controller and a member can read each other's Secrets. The host may have an
// old key, or the cluster file one that isn't applied yet.
func (m *Controller) checkKeys(ctx context.Context, member *Controller) error {
	path := member.Config.EncryptionConfig()
	if path == "" {
		return nil
	}
	theirs, err := member.Encryption(ctx, member.Config, nil)
	if err != nil {
		return member.At(err)
	}
	changed, err := m.ChangedFiles(ctx, new(machine.Samples), false)
	if err != nil {
		return err
	}
	own, err := m.Encryption(ctx, member.Config, changed)
	if errors.Is(err, fs.ErrNotExist) { // it gets the member's
		return nil
	}
	_, cantRead := encryption.Unreadable(theirs, own)
	if _, cantWrite := encryption.Unreadable(own, theirs); err == nil && (cantRead || cantWrite) {
		err = fmt.Errorf("its %s would have other keys than %s has: apply the cluster file with "+
			"`kubectl ha-update -f FILE` first, or delete that file on the host", path, member.Name())
	}
	return err
}

// CopyFiles gives new controllers the files that CheckFiles has found on the members.
func CopyFiles(title string, cp *ControlPlane) step.Step {
	due := func() []*Controller {
		return machine.Filter(cp.Controllers(), func(m *Controller) bool { return len(m.borrowed) > 0 })
	}
	return step.Step{
		ID:    "copy-files",
		Title: title,
		Skip:  step.SkipIfNone(due, "none is missing"),
		Detail: func(context.Context) ([]string, error) {
			var lines []string
			for _, m := range due() {
				for _, file := range m.borrowed {
					lines = append(lines, m.Name()+": file "+file.Path)
				}
			}
			return lines, nil
		},
		Run: func(ctx context.Context) error {
			return machine.Each(ctx, due(), cp.Parallel, func(ctx context.Context, m *Controller) error {
				// After an interruption, a file only shows which others it needs while it's missing itself.
				for _, file := range slices.Backward(m.borrowed) {
					if err := m.PutShared(ctx, cp.Settings, file); err != nil {
						return err
					}
				}
				return nil
			})
		},
	}
}
