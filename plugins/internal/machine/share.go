package machine

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Missing returns those of the files that don't exist on the host.
func (m *Machine) Missing(ctx context.Context, paths ...string) ([]string, error) {
	states, err := m.fileStates(ctx, paths...)
	var missing []string
	for i, s := range states {
		if s.fingerprint == "missing" {
			missing = append(missing, paths[i])
		}
	}
	return missing, err
}

// CheckOwners returns an error for each file whose user or group the host lacks, except for those that k0s creates.
func (m *Machine) CheckOwners(ctx context.Context, files []*config.UploadFile) error {
	const lookUp = `getent "$1" "$2" >/dev/null || grep -q "^$2:" "/etc/$1" || echo missing`
	var errs []error
	for _, f := range files {
		for _, owner := range []struct{ kind, database, name string }{{"user", "passwd", f.User}, {"group", "group", f.Group}} {
			if owner.name == "" || owner.name == "root" || k0s.IsSystemUser(owner.name) {
				continue
			}
			out, err := m.Conn.Output(ctx, shell.Script(lookUp, owner.database, owner.name), nil)
			if err == nil && out != "" {
				err = fmt.Errorf("%s belongs to the %s %s, which doesn't exist: create it", f.Dst, owner.kind, owner.name)
			}
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// SharedFile is a file on one host that other hosts get, with the same path, mode and owner. It can have any size.
type SharedFile struct {
	File
	state fileState
}

// maxText is the size in bytes above which a file isn't a configuration file, but a program or a bundle.
const maxText = 1 << 20

// Text returns the file's content, or an empty string if the file is larger than 1 MiB.
func (f *SharedFile) Text(ctx context.Context) (string, error) {
	if f.Size > maxText {
		return "", nil
	}
	content, err := f.on.ReadFile(ctx, f.Path)
	return string(content), err
}

// PutShared streams a file from another host to this one.
func (m *Machine) PutShared(ctx context.Context, s *Settings, f *SharedFile) error {
	owner := &config.UploadFile{User: f.state.user, Group: f.state.group}
	if err := m.createOwner(ctx, owner); err != nil {
		return err
	}
	return m.put(ctx, s, owner, f.File, f.Path, f.state.mode.Perm())
}

// CommonFile returns a file that all of these hosts have, with the same content. Otherwise, it returns nil.
func CommonFile(ctx context.Context, hosts []*Machine, path string) (*SharedFile, error) {
	var all []fileState
	for _, m := range hosts {
		states, err := m.fileStates(ctx, path)
		if err != nil {
			return nil, m.At(err)
		}
		all = append(all, states[0])
	}
	differs := func(s fileState) bool { return s.fingerprint == "missing" || s.fingerprint != all[0].fingerprint }
	if len(all) == 0 || slices.ContainsFunc(all, differs) {
		return nil, nil //nolint:nilnil // there's none
	}
	file, err := hosts[0].Measure(ctx, path)
	if err != nil {
		return nil, err
	}
	return &SharedFile{file, all[0]}, nil
}
