package controlplane

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/encryption"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// This file reads and writes a controller's k0s.yaml. Package k0sconfig decides what's in it.

// ReadConfig reads the host's k0s.yaml into m.Config. k0s keeps running if the file is invalid, so that isn't an error.
func (m *Controller) ReadConfig(ctx context.Context) (invalid *health.Cause, err error) {
	data, err := m.Conn.ReadFile(ctx, k0s.ConfigPath)
	if errors.Is(err, fs.ErrNotExist) {
		m.Config = nil
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	object, err := config.ParseObject(data)
	m.Config, m.Overlaps = WithoutOverlap(object)
	return machine.CauseOf(err), nil
}

// DetailConfig describes what happens on the host, and shows how its k0s.yaml changes.
func (m *Controller) DetailConfig(ctx context.Context, object config.Object, what string) ([]string, error) {
	diff, err := m.DiffConfig(ctx, object)
	return append([]string{m.Name() + ": " + what}, diff...), err
}

// DiffConfig shows how the host's k0s.yaml changes, without secrets.
func (m *Controller) DiffConfig(ctx context.Context, object config.Object) ([]string, error) {
	text, err := m.Conn.ReadFile(ctx, k0s.ConfigPath)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, m.At(err)
	}
	var before []byte
	if current, err := config.ParseObject(text); err == nil && len(current) > 0 { // an invalid file is replaced
		current, _ = WithoutOverlap(current)
		if before, err = m.wanted.Show(current).YAML(); err != nil {
			return nil, err
		}
	}
	after, err := m.wanted.Show(object).YAML()
	if err != nil {
		return nil, err
	}
	return cli.Diff(k0s.ConfigPath, before, after), nil
}

// WriteConfig writes k0s.yaml, and keeps a backup of the user's original.
func (m *Controller) WriteConfig(ctx context.Context, object config.Object) error {
	var text []byte
	object, err := m.withOverlap(ctx, object)
	if err == nil {
		text, err = object.YAML()
	}
	if err != nil {
		return fmt.Errorf("writing %s: %w", k0s.ConfigPath, err)
	}
	old, err := m.Conn.ReadFile(ctx, k0s.ConfigPath)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return err
	case string(old) == string(text):
		return nil
	default:
		// Don't replace an existing backup, because it's closer to what the user wrote.
		backUp := shell.Format("[ -e %[2]s ] || cp -p %[1]s %[2]s", k0s.ConfigPath, k0s.ConfigBackupPath)
		if _, err := m.Conn.Output(ctx, backUp, nil); err != nil {
			return fmt.Errorf("backing up %s: %w", k0s.ConfigPath, err)
		}
	}
	if _, err := m.Conn.Output(ctx, shell.Script("mkdir -p /etc/k0s"), nil); err != nil {
		return fmt.Errorf("writing %s: %w", k0s.ConfigPath, err)
	}
	if err := m.Conn.WriteFile(ctx, k0s.ConfigPath, text, 0o600); err != nil {
		return fmt.Errorf("writing %s: %w", k0s.ConfigPath, err)
	}
	return nil
}

// ChangeConfig returns a rollout.Change.Write that only replaces k0s.yaml.
func (m *Controller) ChangeConfig(object config.Object) step.Step {
	write := func(object config.Object) func(context.Context) error {
		return func(ctx context.Context) error {
			m.Config = object
			return m.At(m.WriteConfig(ctx, object))
		}
	}
	return step.Step{Title: "changing its settings", Run: write(object), Undo: write(m.Config)}
}

// CheckFiles returns an error if the host lacks a file that a k0s.yaml names, except for those that it's about to get.
func (m *Controller) CheckFiles(ctx context.Context, object config.Object, planned []string) error {
	missing, err := m.MissingFiles(ctx, object.NeededFiles(), planned)
	for _, file := range missing {
		err = errors.Join(err, m.At(MissingFileError(file)))
	}
	return err
}

// CheckCanStart returns an error if k0s runs, but wouldn't work after a restart.
func (m *Controller) CheckCanStart(ctx context.Context) error {
	return m.At(errors.Join(m.K0s.CheckAuthorities(ctx), m.CheckFiles(ctx, m.Config, nil)))
}

// MissingFiles returns the needed files that the host lacks, except for the planned ones and those that k0s creates.
func (m *Controller) MissingFiles(ctx context.Context, needed []config.NeededFile,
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

// MissingFileError returns the error for a file that a k0s.yaml names, but that the host lacks.
func MissingFileError(file config.NeededFile) error {
	return fmt.Errorf("%s doesn't exist, but %s names it: add it to the host's files in the cluster file", file.Path,
		file.Field)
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
