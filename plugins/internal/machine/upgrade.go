package machine

import (
	"cmp"
	"context"
	"fmt"
	"net/http"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// UpgradeTo returns a release for the running hosts that get another binary. If the cluster file has no version, only
// the binaries in k0sBinaryPath count. For wrong, see WrongBinaries.
func UpgradeTo(web *http.Client, hosts, wrong []*Machine, donors []Donor, wants config.K0s) (*Release, []error) {
	r := &Release{
		donors: donors, wrong: wrong, web: web, version: wants.Version, pinned: wants.SHA256, files: map[string]File{},
	}
	var problems []error
	for _, m := range hosts {
		problems = append(problems, Problems(r.measure(m))...)
	}
	return r, problems
}

// FindUpgrade returns the version or local binary that the host should run instead of the running version. It's empty
// if k0s can stay as it is. wrong means that the host's binary has the wanted version, but not the pinned checksum.
func (m *Machine) FindUpgrade(ctx context.Context, local *Samples, running string,
	wants config.K0s) (to string, wrong bool, err error) {
	if wrong, err = m.hasWrongBinary(ctx, wants); err != nil {
		return "", false, err
	}
	if file := m.Entry.K0sBinaryPath; originOf(m.Entry, m.Facts.K0sVersion, wants.Version, false) == originFile {
		sum, err := local.of(file)
		if err != nil {
			return "", false, fmt.Errorf("reading k0sBinaryPath: %w", err)
		}
		if have, err := m.fileStates(ctx, m.K0s.Binary); err != nil || have[0].fingerprint != sum || wrong {
			return file, wrong, err
		}
	}
	for _, version := range []string{wants.Version, m.Facts.K0sVersion} {
		if version != "" && (wrong || !k0s.SameVersion(running, version)) {
			return cmp.Or(wants.Version, version), wrong, nil
		}
	}
	return "", false, nil
}

// NewBinary returns the path of a k0s binary that the host doesn't use yet.
func (m *Machine) NewBinary() string { return m.K0s.Binary + ".new" }

// Stage copies the new k0s binary to a running host, next to the old one. It returns the version of the new binary.
func (r *Release) Stage(ctx context.Context, s *Settings, m *Machine) (k0s.Version, error) {
	if r.originOf(m) == originHost { // someone has already replaced it
		if _, err := m.Conn.Output(ctx, shell.Exec("cp", "-p", m.K0s.Binary, m.NewBinary()), nil); err != nil {
			return k0s.Version{}, err
		}
	} else if err := r.fetch(ctx, s, m, m.NewBinary()); err != nil {
		return k0s.Version{}, err
	}
	staged := k0s.Instance{Conn: m.Conn, Binary: m.NewBinary()}
	text, err := staged.Version(ctx)
	if err != nil {
		return k0s.Version{}, fmt.Errorf("the new k0s binary doesn't start: %w", err)
	}
	if r.version != "" && !k0s.SameVersion(text, r.version) {
		return k0s.Version{}, fmt.Errorf("its k0s binary is %s, but spec.k0s.version is %s: correct one of them", text,
			r.version)
	}
	return k0s.ParseVersion(text)
}

// UseNewBinary replaces the host's k0s binary. k0s uses it after its next start.
func (m *Machine) UseNewBinary(ctx context.Context) error {
	if _, err := m.Conn.Output(ctx, shell.Exec("mv", "-f", m.NewBinary(), m.K0s.Binary), nil); err != nil {
		return fmt.Errorf("replacing the k0s binary: %w", err)
	}
	return nil
}

// DropNewBinary deletes a binary from Stage. If that fails, the file only wastes space.
func (m *Machine) DropNewBinary(ctx context.Context) {
	_, _ = m.Conn.Output(ctx, shell.Exec("rm", "-f", m.NewBinary()), nil)
}
