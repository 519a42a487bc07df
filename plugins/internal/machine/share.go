package machine

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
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
