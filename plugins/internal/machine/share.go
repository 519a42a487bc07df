package machine

import (
	"cmp"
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

// CommonFile returns a file that all of these hosts have, with the same content. Otherwise, it returns nil.
func CommonFile(ctx context.Context, hosts []*Machine, path string) (*config.UploadFile, error) {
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
	content, err := hosts[0].Conn.ReadFile(ctx, path)
	if err != nil {
		return nil, hosts[0].At(err)
	}
	return &config.UploadFile{
		Name: path, Data: cmp.Or(string(content), "\n"), Dst: path,
		Perm: fmt.Sprintf("%04o", all[0].mode.Perm()), User: all[0].user, Group: all[0].group,
	}, nil
}
